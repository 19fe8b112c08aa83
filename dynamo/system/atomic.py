"""Atomic writes of local files: each is written under a temporary name, and then renamed.

If a file must survive a power failure, sync it in the `with` block, and then call `sync_folder`.
"""

# The helpers use strings as paths, because pathlib would take longer than writing a small file.
# ruff: noqa: PTH105, PTH108, PTH116, PTH120, PTH123

import errno
import io
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from dynamo.system import lookup

_DESCRIPTORS = ("/dev/stdout", "/dev/stderr", "/dev/fd/", "/proc/self/fd/")


@contextmanager
def replacing(path: Path, partial: Path | None = None) -> Iterator[Path]:
    """Yield a temporary path for the block to create, and then rename that file to `path`.

    The temporary file is `partial`, which must be on the same file system, or by default a
    hidden file next to `path`. It is deleted after an error, but is left behind if the process
    is killed. A symbolic link at `path` is replaced, not followed.
    """
    partial = partial or Path(_hidden_name(path))
    with _renaming(str(partial), path):
        yield partial


def write(path: Path, data: bytes, mode: int = 0o666) -> None:
    """Replace `path` atomically with a new file, created with `mode` minus the umask."""
    with _renaming(_hidden_name(path), path) as partial, _open_new(partial, mode) as file:
        file.write(data)


def sync_folder(folder: Path) -> None:
    """Sync `folder`, so that new, renamed and deleted files in it survive a power failure."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_if_supported(path: Path) -> None:
    """Sync a file or folder, unless its file system can't, like some shares and FUSE mounts."""
    try:
        sync_folder(path)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):
            raise


@contextmanager
def _renaming(partial: str, path: Path) -> Iterator[str]:
    try:
        yield partial
        os.replace(partial, path)
    except BaseException as error:
        with suppress(OSError):
            os.unlink(partial)
        if isinstance(error, OSError) and error.filename == partial:
            error.filename = str(path)  # the name that the user knows
        raise


def _hidden_name(path: Path) -> str:
    folder, slash, name = str(path).rpartition("/")
    # The name is truncated so that the result fits the limit of 255 bytes for file names.
    return f"{folder}{slash}.{name[:50]}.{os.urandom(6).hex()}"


def _open_new(path: str, mode: int) -> BinaryIO:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    return open(descriptor, "wb", io.DEFAULT_BUFFER_SIZE)  # an explicit size saves a system call


# Paths that users name ---------------------------------------------------------------------------


def create(path: Path) -> AbstractContextManager[BinaryIO]:
    """Open a new file that will replace the file or link at `path`, as `mv` would.

    Pipes and devices are written in place.
    """
    old = _status(path)
    return open(path, "wb") if old and _is_stream(path, old) else _open_replacement(path)


def overwrite(path: Path) -> AbstractContextManager[BinaryIO]:
    """Open a file to replace its contents as `cp` would, following links and keeping permissions.

    The write is atomic, unless a rename would change more than the contents, such as the
    owner or hard links. In that case the file is written in place.
    """
    old = _status(path)
    if old and stat.S_ISLNK(old.st_mode):
        if lookup.exists(path) and _is_stream(path, path.stat()):
            return open(path, "wb")
        path = Path(os.path.realpath(path))
        old = _status(path)
    if old and not _is_replaceable(path, old):
        return open(path, "wb")
    return _open_replacement(path, old)


@contextmanager
def _open_replacement(path: Path, old: os.stat_result | None = None) -> Iterator[BinaryIO]:
    mode = 0o600 if old else 0o666
    with _renaming(_hidden_name(path), path) as partial, _open_new(partial, mode) as file:
        if old:
            with suppress(OSError):  # some file systems don't support permissions
                _copy_permissions(path, old, file.fileno())
        yield file


def _copy_permissions(path: Path, old: os.stat_result, descriptor: int) -> None:
    os.fchown(descriptor, -1, old.st_gid)
    os.fchmod(descriptor, old.st_mode & 0o777)
    if sys.platform == "linux":
        for name in os.listxattr(path):  # such as an access control list
            with suppress(PermissionError):
                os.setxattr(descriptor, name, os.getxattr(path, name))


def _status(path: Path) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except FileNotFoundError:
        return None


def _is_stream(path: Path, status: os.stat_result) -> bool:
    kind = stat.S_IFMT(status.st_mode)
    return kind in (stat.S_IFIFO, stat.S_IFCHR) or str(path).startswith(_DESCRIPTORS)


def _is_replaceable(path: Path, old: os.stat_result) -> bool:
    """Return whether a rename can replace the file while changing nothing but its contents."""
    folder = os.path.dirname(path) or "."
    return (
        stat.S_ISREG(old.st_mode)
        and bool(old.st_mode & stat.S_IWUSR)
        and old.st_nlink == 1
        and old.st_uid == os.geteuid()
        and (old.st_gid == os.getegid() or old.st_gid in os.getgroups())
        and old.st_dev == os.stat(folder).st_dev  # containers mount single files
        and os.access(folder, os.W_OK)
    )
