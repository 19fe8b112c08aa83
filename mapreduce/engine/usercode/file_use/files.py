"""The versions of the files that tasks read besides their input."""

import errno
import hashlib
import os
import stat
from collections.abc import Iterable
from pathlib import Path

from dynamo.system import lookup
from mapreduce.data.held_files import open_safely, read_safely
from mapreduce.engine.usercode.shipping.ownership import is_own_file

MISSING = "missing"
COMPARED_BYTES = 16 << 20
"""The size up to which files are compared by content. Larger files are compared by `stamp`."""
LOGS = ("-wal", ".wal")
"""The suffixes of the write-ahead logs in which SQLite and DuckDB keep their latest changes."""
_NO_DATA = ("/dev/", "/proc/", "/sys/")
_OUT_OF_REACH = (errno.EACCES, errno.EPERM, errno.ENAMETOOLONG)
"""The errors that a task would also receive, each time that it used the path."""


def is_data(path: str) -> bool:
    """Return whether an absolute path is outside system folders and installed packages."""
    is_of_system = f"{path}/".startswith(_NO_DATA) and not path.startswith("/dev/shm/")
    return not is_of_system and is_own_file.__wrapped__(path)


def visible_status(path: str | Path, *, follow_links: bool = True) -> os.stat_result | None:
    """Return a path's status, or None if the path is missing or no task could open it either.

    Raises:
        OSError: The answer is unknown, for example because a disk has failed.
    """
    try:
        return lookup.status(path, follow_links=follow_links)
    except OSError as error:
        if error.errno not in _OUT_OF_REACH:
            raise
        return None


def is_visible_file(path: str | Path) -> bool:
    status = visible_status(path)
    return status is not None and stat.S_ISREG(status.st_mode)


def is_visible_folder(path: str | Path) -> bool:
    status = visible_status(path)
    return status is not None and stat.S_ISDIR(status.st_mode)


def unknown_version() -> str:
    """Return a version that equals no other, for a file that could not be examined."""
    return f"unknown-{os.urandom(8).hex()}"


def stamp(path: str) -> str:
    """Return a string of file metadata that changes with every write.

    Copies of the file on other machines have different stamps.
    """
    try:
        status = lookup.status(path)
    except OSError as error:
        return f"error-{error.errno}" if error.errno in _OUT_OF_REACH else unknown_version()
    if status is None:
        return MISSING
    return f"{status.st_size}:{status.st_mtime_ns}:{status.st_ino}:{status.st_ctime_ns}"


def version(path: str) -> str:
    """Return the digest of a file's content or of a folder's listing.

    A large or private file gets its `stamp` instead. Other users may read the cache, and
    could use a private file's digest to confirm a guessed secret.
    """
    try:
        status = Path(path).stat()
        if stat.S_ISDIR(status.st_mode):
            content = ascii(sorted(os.listdir(path))).encode()  # noqa: PTH208
        elif _is_compared(status):
            content = read_safely(path)
        else:
            return stamp(path)
    except (OSError, ValueError):
        return stamp(path)
    return hashlib.sha256(content).hexdigest()[:32]


def _is_compared(status: os.stat_result) -> bool:
    is_public = bool(status.st_mode & stat.S_IROTH)
    return stat.S_ISREG(status.st_mode) and is_public and status.st_size <= COMPARED_BYTES


def digest_of_code(places: Iterable[str | Path]) -> str:
    """Return one digest of these files, and of the source files in these folders."""
    digest = hashlib.sha256()
    for place in map(Path, places):
        is_file = lookup.is_file(place)
        sources = [place] if is_file else [*place.rglob("*.py"), *place.rglob("*.pyx")]
        for file in sorted(sources):
            digest.update(f"{file.relative_to(place)} {file_digest(file)}".encode())
    return digest.hexdigest()[:32]


def file_digest(path: str | Path) -> str:
    """Return a file's SHA-256 digest in hexadecimal."""
    with open_safely(path) as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def has_changed_since(path: str, time_ns: int) -> bool:
    """Return whether a file was written or replaced after `time_ns`, or can no longer be found."""
    try:
        return Path(path).stat().st_ctime_ns > time_ns
    except OSError:
        return True


def with_logs(file: str) -> list[str]:
    """Return a file's path, and the paths of its write-ahead logs if it is a database."""
    return [file, *(file + log for log in LOGS if has_content(file + log))]


def has_content(path: str) -> bool:
    """Return whether a file exists and is not empty."""
    status = visible_status(path)
    return status is not None and status.st_size > 0


def is_within(path: str, folder: str) -> bool:
    """Return whether `path` is `folder` or lies inside it. Both must be absolute.

    >>> is_within("/a/b", "/a"), is_within("/a", "/a"), is_within("/ab", "/a")
    (True, True, False)
    """
    return f"{path}/".startswith(folder.rstrip("/") + "/")


def absolute(path: str) -> str:
    # Symbolic links are not resolved, because their targets may change between runs.
    return os.path.abspath(path)  # noqa: PTH100


def normalized(path: str) -> str:
    """Remove redundant parts of a path, but keep "..", which may follow a symbolic link."""
    return str(Path(path)) if ".." in path else os.path.normpath(path)


def has_py_suffix(path: str) -> bool:
    return path.endswith(".py")


def is_printable(path: str) -> bool:
    """Return whether a path is valid UTF-8, so that it can be sent in a message."""
    return path == path.encode(errors="replace").decode()
