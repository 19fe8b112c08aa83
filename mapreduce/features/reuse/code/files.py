"""The versions of the files that tasks read besides their input."""

import hashlib
import os
import stat
from pathlib import Path

from mapreduce.engine.usercode.shipping.ownership import is_own_file

MISSING = "missing"
COMPARED_BYTES = 16 << 20
"""A larger file is not read for its version."""
_NO_DATA = ("/dev/", "/proc/", "/sys/")


def is_data(path: str) -> bool:
    """False for an absolute path of a device, or in an installed package."""
    is_of_system = f"{path}/".startswith(_NO_DATA) and not path.startswith("/dev/shm/")
    return not is_of_system and is_own_file.__wrapped__(path)


def stamp(path: str) -> str:
    """Changes with each write. Copies on other machines have other stamps."""
    try:
        status = Path(path).stat()
    except (OSError, ValueError):
        return MISSING
    return f"{status.st_size}:{status.st_mtime_ns}:{status.st_ino}:{status.st_ctime_ns}"


def version(path: str) -> str:
    """The digest of a folder's names or of a file's content. It is the stamp if the file is large,
    or private: others may read the cache, and could confirm a guess of a secret."""
    try:
        status = Path(path).stat()
        if stat.S_ISDIR(status.st_mode):
            content = ascii(sorted(os.listdir(path))).encode()  # noqa: PTH208
        elif _is_compared(status):
            content = Path(path).read_bytes()
        else:
            return stamp(path)
    except (OSError, ValueError):
        return stamp(path)
    return hashlib.sha256(content).hexdigest()[:32]


def _is_compared(status: os.stat_result) -> bool:
    is_public = bool(status.st_mode & stat.S_IROTH)
    return stat.S_ISREG(status.st_mode) and is_public and status.st_size <= COMPARED_BYTES


def is_within(path: str, folder: str) -> bool:
    """True also for the folder itself. Both are absolute.

    >>> is_within("/a/b", "/a"), is_within("/a", "/a"), is_within("/ab", "/a")
    (True, True, False)
    """
    return f"{path}/".startswith(folder.rstrip("/") + "/")


def absolute(path: str) -> str:
    return os.path.abspath(path)  # noqa: PTH100 - links stay, as they may be changed


def is_printable(path: str) -> bool:
    """False for a name that is not UTF-8, which messages can't carry."""
    return path == path.encode(errors="replace").decode()
