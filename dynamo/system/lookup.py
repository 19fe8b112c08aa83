"""Looks up local paths, and never mistakes an error for a missing file.

`os.path.exists` and its siblings return False after any error, such as a refused permission or
the failure of a network disk. Since Python 3.14, the methods of `Path` do so too. `glob` and
`os.walk` skip the folders that they can't list.

Use this module wherever the answer decides what is read, kept or deleted. Its functions raise
`OSError` unless the answer is certain. "Missing" means what it does in Python 3.11's pathlib.
"""

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

AnyPath = str | os.PathLike[str]

_MISSING = frozenset([errno.ENOENT, errno.ENOTDIR, errno.EBADF, errno.ELOOP])


def status(path: AnyPath, *, follow_links: bool = True) -> os.stat_result | None:
    """Return the result of `stat` for a path, or None if the path is missing."""
    try:
        return os.stat(path, follow_symlinks=follow_links)  # noqa: PTH116 - twice as fast
    except OSError as error:
        if error.errno not in _MISSING:
            raise
    except ValueError:  # no file can have this name, for example because it contains a null byte
        pass
    return None


def exists(path: AnyPath) -> bool:
    """Return whether a path exists. A broken symbolic link does not."""
    return status(path) is not None


def lexists(path: AnyPath) -> bool:
    """Return whether a path exists, even if only as a broken symbolic link."""
    return status(path, follow_links=False) is not None


def is_visible(path: AnyPath) -> bool:
    """Return `lexists(path)`, or False if this user may not look the path up.

    Use this only for a path that need not be local, or for an optional file.
    """
    try:
        return lexists(path)
    except PermissionError:
        return False


def is_file(path: AnyPath) -> bool:
    return stat.S_ISREG(_mode(path))


def is_dir(path: AnyPath) -> bool:
    return stat.S_ISDIR(_mode(path))


def is_fifo(path: AnyPath) -> bool:
    return stat.S_ISFIFO(_mode(path))


def is_symlink(path: AnyPath) -> bool:
    return stat.S_ISLNK(_mode(path, follow_links=False))


def real_path(path: AnyPath) -> str:
    """Return the absolute path with all symbolic links resolved. The path need not exist."""
    try:
        return os.path.realpath(path, strict=True)
    except OSError as error:
        if error.errno not in _MISSING:
            raise
        return os.path.realpath(path)


def entries(folder: AnyPath) -> list[Path]:
    """Return the sorted paths in a folder; none if it is missing or is not a folder."""
    try:
        return sorted(Path(folder).iterdir())
    except OSError as error:
        if error.errno not in _MISSING:
            raise
        return []


def tree(folder: AnyPath) -> Iterator[Path]:
    """Yield all paths below a folder, in sorted order, without following symbolic links."""
    for path in entries(folder):
        yield path
        if stat.S_ISDIR(_mode(path, follow_links=False)):
            yield from tree(path)


def _mode(path: AnyPath, *, follow_links: bool = True) -> int:
    found = status(path, follow_links=follow_links)
    return found.st_mode if found else 0
