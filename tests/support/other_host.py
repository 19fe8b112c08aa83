"""Runs a command as if on another host: as the user nobody, and with its own temporary folders.

    unshare --mount python other_host.py FOLDER... -- COMMAND...

Each FOLDER is replaced by an empty one. Python and the checkout stay readable, even if they are in
such a folder or in a private home folder. All mounts exist only in the command's own namespace.
"""

import os
import pwd
import stat
import subprocess
import sys
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
"""`tests.support.paths` is not imported, because this file runs as a script."""


def isolate(hidden: list[Path]) -> None:
    installations = (sys.base_prefix, sys.prefix, os.environ.get("JAVA_HOME", "/usr"))
    needed = {Path(path).resolve() for path in (*installations, *CHECKOUT.iterdir())}
    descriptors = {path: os.open(path, os.O_PATH) for path in needed if path.is_dir()}
    private = {above for path in descriptors for above in path.parents if _is_private(above)}
    for folder in sorted({*hidden, *private}):
        folder.mkdir(parents=True, exist_ok=True)
        _mount("--types", "tmpfs", "tmpfs", folder)
    for path, descriptor in sorted(descriptors.items()):
        if not path.exists():
            path.mkdir(parents=True)
            _mount("--no-canonicalize", "--bind", f"/proc/{os.getpid()}/fd/{descriptor}", path)


def _is_private(folder: Path) -> bool:
    return not folder.stat().st_mode & stat.S_IXOTH


def _mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)


def become_nobody() -> None:
    nobody = pwd.getpwnam("nobody")
    os.setgroups([])
    os.setgid(nobody.pw_gid)
    os.setuid(nobody.pw_uid)


if __name__ == "__main__":
    if Path("/proc/self/ns/mnt").readlink() == Path(f"/proc/{os.getppid()}/ns/mnt").readlink():
        sys.exit("start this script with `unshare --mount`")
    separator = sys.argv.index("--")
    os.umask(0o022)
    isolate([Path(folder).resolve() for folder in sys.argv[1:separator]])
    become_nobody()
    os.chdir("/tmp")
    os.execv(sys.argv[separator + 1], sys.argv[separator + 1 :])
