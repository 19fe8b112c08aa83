"""What a new process inherits from the one that starts it."""

import os
import resource
import signal
import sys
import tempfile
from pathlib import Path

_LIMITS = [number for name, number in vars(resource).items() if name.startswith("RLIMIT_")]


def surroundings() -> dict[str, object]:
    """Processes that were started in equal surroundings begin alike."""
    return {
        "python": (sys.executable, [*map(str, sys.path)]),
        "variables": dict(os.environb),
        "temporary folder": tempfile.gettempdir(),
        **settings(),
    }


def settings() -> dict[str, object]:
    """The part of the surroundings that the kernel keeps."""
    return {
        "folder": _current_folder(),
        "umask": _umask(),
        "limits": [*map(resource.getrlimit, _LIMITS)],
        "user": (os.getuid(), os.geteuid(), os.getgid(), os.getegid(), os.getgroups()),
        "priority": os.getpriority(os.PRIO_PROCESS, 0),
        "cpus": os.sched_getaffinity(0) if hasattr(os, "sched_getaffinity") else None,
        "ignored": [one for one in signal.Signals if signal.getsignal(one) is signal.SIG_IGN],
    }


def _current_folder() -> object:
    """A folder may be deleted and made again under the same name."""
    try:
        status = Path().stat()
        return str(Path.cwd()), status.st_dev, status.st_ino
    except OSError:
        return object()  # equal to nothing


def _umask() -> int:
    """Without Linux's file it can be read only by setting it, which other threads would notice."""
    try:
        return int(Path("/proc/self/status").read_bytes().partition(b"Umask:")[2].split()[0], 8)
    except (OSError, IndexError):
        mask = os.umask(0o077)
        os.umask(mask)
        return mask
