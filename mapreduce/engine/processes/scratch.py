"""Scratch folders: creates them, and deletes them, whatever user code has put into them.

A process that is killed can't delete its folders. So each folder is locked while its process
lives, and later processes delete unlocked folders. NFS and Lustre may not show a lock to
other hosts, so a folder's name identifies its host, and each host deletes only its own
folders.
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
"""The age from which an empty folder may be abandoned. A newer folder may be about to be locked."""
_FORCED_REMOVAL = 'chmod -R u+rwX -- "$0"; rm -rf -- "$0"'


def provide_root(root: str) -> str:
    """Return `root`, or the system's temporary folder for "", creating it if necessary.

    The folder may be gone, because /tmp cleaners delete what a worker has not used for days.
    """
    root = root or tempfile.gettempdir()
    Path(root).mkdir(0o700, parents=True, exist_ok=True)
    return root


def create(root: str) -> tuple[str, int]:
    """Create a scratch folder in `root`, or in the system's temporary folder for "".

    Returns the path and a file descriptor that holds the folder's lock. Close the descriptor
    after removing the folder.
    """
    folder = tempfile.mkdtemp(prefix=_own_prefix(), dir=provide_root(root))
    return folder, locked(folder)


def _own_prefix() -> str:
    """Return this host's folder prefix. The host name is hashed to keep socket paths short."""
    return f"{PREFIX}{zlib.crc32(os.fsencode(os.uname().nodename)):08x}-"


def locked(folder: str) -> int:
    """Lock a new scratch folder, and return the file descriptor that holds the lock."""
    lock = os.open(folder, os.O_RDONLY)
    # If the file system has no locks, `remove_abandoned` can't lock the folder and skips it.
    with contextlib.suppress(OSError):
        fcntl.flock(lock, fcntl.LOCK_EX)
    return lock


def remove_abandoned(root: str) -> None:
    """Delete the folders of this host's processes that were killed."""
    for folder in Path(root or tempfile.gettempdir()).glob(f"{_own_prefix()}*"):
        with contextlib.suppress(OSError):  # the folder is locked, already deleted, or not ours
            if folder.stat().st_mtime > time.time() - FRESH_S and not any(folder.iterdir()):
                continue
            lock = os.open(folder, os.O_RDONLY)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                remove(str(folder))
            finally:
                os.close(lock)


def remove(folder: str) -> None:
    """Delete a folder tree, even if it lacks permissions or is too deep for `rmtree`."""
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
