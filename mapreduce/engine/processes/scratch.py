"""Scratch folders: creates them, and deletes them, whatever user code has put into them.

A process that is killed at a bad moment can't delete its folders. Each has a lock as long as its
process lives, so that a later process finds the abandoned ones. NFS and Lustre may not show a lock
to other hosts, so a folder's name stands for its host, and each host deletes only its own.
"""

import contextlib
import fcntl
import os
import shutil
import subprocess
import tempfile
import time
import zlib
from pathlib import Path

PREFIX = "mapreduce-scratch-"
FRESH_S = 60.0
"""Younger folders are not taken for abandoned: their process may be about to lock them."""
_FORCED_REMOVAL = 'chmod -R u+rwX -- "$0"; rm -rf -- "$0"'


def provide_root(root: str) -> str:
    """`root`, or the system's temporary folder for "". It is made again if it is gone: cleaners of
    /tmp delete what a worker has not used for days."""
    root = root or tempfile.gettempdir()
    Path(root).mkdir(0o700, parents=True, exist_ok=True)
    return root


def create(root: str) -> tuple[str, int]:
    """A new folder in `root`, or in the system's temporary folder for "". Also returns a file
    descriptor with its lock, to be closed when the folder has been removed."""
    folder = tempfile.mkdtemp(prefix=_own_prefix(), dir=provide_root(root))
    return folder, locked(folder)


def _own_prefix() -> str:
    """It has a checksum of the host's name, because paths of sockets must be short."""
    return f"{PREFIX}{zlib.crc32(os.fsencode(os.uname().nodename)):08x}-"


def locked(folder: str) -> int:
    """A file descriptor with the lock of a new folder."""
    lock = os.open(folder, os.O_RDONLY)
    with contextlib.suppress(OSError):  # a file system without locks: `remove_abandoned` skips it
        fcntl.flock(lock, fcntl.LOCK_EX)
    return lock


def remove_abandoned(root: str) -> None:
    """Delete the folders of this host's processes that were killed."""
    for folder in Path(root or tempfile.gettempdir()).glob(f"{_own_prefix()}*"):
        with contextlib.suppress(OSError):  # it is in use, has just been deleted, or is not ours
            if folder.stat().st_mtime > time.time() - FRESH_S:
                continue
            lock = os.open(folder, os.O_RDONLY)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                remove(str(folder))
            finally:
                os.close(lock)


def remove(folder: str) -> None:
    """Delete a folder with all its content, also if that has no permissions or is nested deeper
    than a path or Python's recursion allows."""
    with contextlib.suppress(RecursionError):
        shutil.rmtree(folder, ignore_errors=True)
    if os.path.lexists(folder):
        subprocess.run(
            ["/bin/sh", "-c", _FORCED_REMOVAL, folder],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            check=False,
        )
