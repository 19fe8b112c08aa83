"""Folders of small files, on each kind of storage. A file appears complete or not at all."""

import contextlib
import errno
import io
import os
from pathlib import Path
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from dynamo import files
from dynamo.files.manifest import SMALL_BYTES, of_small_file
from dynamo.files.paths import check_folders
from dynamo.files.targets import check_target
from dynamo.store import Store
from dynamo.system import atomic, lookup


class Folder(Protocol):
    """A folder whose methods raise the errors of its storage."""

    def read(self, name: str) -> bytes | None:
        """Return a file's content, or None if the file is certainly missing."""

    def prepare(self, name: str) -> None:
        """Create the folders that a file needs, and raise if writing it is known to fail."""

    def write(self, name: str, content: bytes) -> None:
        """Create or replace a prepared file, and return when it is durable."""


class LocalFolder:
    def __init__(self, path: str) -> None:
        self._path = path

    def read(self, name: str) -> bytes | None:
        try:
            return Path(self._path, name).read_bytes()
        except FileNotFoundError:
            return None

    def prepare(self, name: str) -> None:
        make_durably(folder := Path(self._path, name).parent)
        if not os.access(folder, os.W_OK):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(folder))

    def write(self, name: str, content: bytes) -> None:
        path = Path(self._path, name)
        with atomic.replacing(path) as partial, partial.open("xb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        atomic.sync_if_supported(path.parent)


def make_durably(folder: Path) -> None:
    """Create a local folder and its parents, so that they survive a power failure."""
    if not lookup.is_dir(folder):
        make_durably(folder.parent)
        folder.mkdir(exist_ok=True)
        atomic.sync_if_supported(folder.parent)


_checked_folders: WeakKeyDictionary[Store, set[str]] = WeakKeyDictionary()
"""The folders of each store that are known not to be hidden by a file of the same name."""


class StoreFolder:
    def __init__(self, store: Store, path: str) -> None:
        self._store = store
        self._path = path

    def read(self, name: str) -> bytes | None:
        try:
            manifest = files.stat(self._store, f"{self._path}/{name}")
        except files.FileMissing:
            return None
        return b"".join(files.read_range(self._store, manifest, 0, manifest.size_bytes))

    def prepare(self, name: str) -> None:
        check_target(self._store, f"{self._path}/{name}")
        checked = _checked_folders.setdefault(self._store, set())
        if self._path not in checked:
            check_folders(self._store, [self._path])
            checked.add(self._path)

    def write(self, name: str, content: bytes) -> None:
        path = f"{self._path}/{name}"
        if len(content) <= SMALL_BYTES:
            # Only the answer of an overlapping call can be at this path, and it needs no trash.
            files.publish_new(self._store, {path: of_small_file(content, self._store.person)})
        else:
            files.write(self._store, path, io.BytesIO(content))


def at_url(url: str) -> Folder:
    from mapreduce.data import remote  # slow to import

    fs, path = remote.opened(url)
    if fs.protocol == "dynamo":
        return StoreFolder(fs.store, path)
    return _RemoteFolder(fs, path, has_buckets=remote.has_buckets(fs))


class _RemoteFolder:
    def __init__(self, fs: Any, path: str, *, has_buckets: bool) -> None:
        self._fs = fs
        self._path = path
        self._has_buckets = has_buckets
        self._is_writable = False

    def read(self, name: str) -> bytes | None:
        try:
            return bytes(self._fs.cat_file(f"{self._path}/{name}"))
        except FileNotFoundError:
            return None

    def prepare(self, name: str) -> None:
        if not self._has_buckets:
            self._fs.makedirs(f"{self._path}/{name}".rpartition("/")[0], exist_ok=True)
        if not self._is_writable:  # a lookup does not notice a missing or read-only bucket
            self._fs.pipe_file(probe := self._temporary(name), b"")
            self._is_writable = True
            self._discard(probe)

    def write(self, name: str, content: bytes) -> None:
        path = f"{self._path}/{name}"
        if self._has_buckets:  # an object appears only when it is complete
            self._fs.pipe_file(path, content)
            return
        partial = self._temporary(name)
        try:
            self._fs.pipe_file(partial, content)
            self._fs.mv(partial, path)
        except Exception:
            self._discard(partial)
            raise

    def _temporary(self, name: str) -> str:
        return f"{self._path}/{name}.{os.urandom(6).hex()}"

    def _discard(self, path: str) -> None:
        with contextlib.suppress(Exception):  # a leftover file does no harm
            self._fs.rm_file(path)
