"""The files that a process has open."""

import contextlib
from pathlib import Path


def open_files(pid: int) -> set[str]:
    """Their paths; on Linux also those of devices. Empty if the process has ended."""
    paths = set()
    if Path("/proc/self/fd").exists():
        with contextlib.suppress(OSError):
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(OSError):  # it was closed meanwhile
                    paths.add(str(link.readlink()))
    else:
        import psutil

        with contextlib.suppress(psutil.Error):
            paths = {one.path for one in psutil.Process(pid).open_files()}
    return {path for path in paths if path.startswith("/")}
