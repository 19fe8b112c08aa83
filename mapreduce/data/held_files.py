"""Reads a user's file without releasing the locks that this process holds on it.

Closing any descriptor of a file releases all of the process's POSIX locks on that file. If the
program has an SQLite database open, other processes would then take it for unused, and committed
rows could be lost.
"""

import contextlib
import errno
import fcntl
import io
import os
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

_DESCRIPTORS = "/proc/self/fd" if sys.platform == "linux" else "/dev/fd"


def open_safely(path: str | Path) -> io.BufferedReader:
    """Open a file for reading. If this process has it open already, open a temporary copy."""
    if not _is_held(path):
        return Path(path).open("rb")
    with tempfile.TemporaryFile() as copy:
        command = ["cat", str(Path(path).absolute())]
        child = subprocess.run(command, stdout=copy, stderr=subprocess.PIPE, check=False)
        if child.returncode:
            raise OSError(errno.EIO, child.stderr.decode(errors="replace").strip(), str(path))
        os.lseek(copy.fileno(), 0, os.SEEK_SET)
        return open(os.dup(copy.fileno()), "rb")  # noqa: PTH123


def read_safely(path: str | Path) -> bytes:
    with open_safely(path) as file:
        return file.read()


def written_files() -> tuple[str, ...]:
    """Return the `identity` of each file that this process has open only for writing."""
    identities = set()
    with contextlib.suppress(OSError):
        for descriptor in map(int, os.listdir(_DESCRIPTORS)):  # noqa: PTH208
            with contextlib.suppress(OSError):  # it was closed meanwhile
                status = os.fstat(descriptor)
                access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
                if stat.S_ISREG(status.st_mode) and access == os.O_WRONLY:
                    identities.add(identity(status))
    return tuple(sorted(identities))


def identity(status: os.stat_result) -> str:
    """Return a string that distinguishes a file from the other files of this machine."""
    return f"{status.st_dev}:{status.st_ino}"


def _is_held(path: str | Path) -> bool:
    status = Path(path).stat()
    try:
        descriptors = os.listdir(_DESCRIPTORS)  # noqa: PTH208
    except OSError:  # when in doubt, the copy is safe
        return True
    for descriptor in descriptors:
        with contextlib.suppress(OSError):  # it was closed meanwhile, like that of the listing
            if os.path.samestat(os.fstat(int(descriptor)), status):
                return True
    return False
