"""The paths of a store as a tree of files and folders.

In the store, a folder exists only while it contains files. Programs expect to list a new, empty
folder or to move files into it, so each process remembers the folders that it has created. Once the
process has stored a file in such a folder, the store decides whether the folder exists, because
another process may delete the folder.
"""

import errno
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import Any
from weakref import WeakKeyDictionary

from fsspec.spec import AbstractFileSystem

from dynamo import files
from dynamo.errors import FileMissing
from dynamo.files import listing, paths, publishing
from dynamo.markers import enclosing_outputs
from dynamo.store import Reading, Store

Info = dict[str, Any]
"""fsspec's description of a file or folder, with its name, size, type and other metadata."""

LISTED_S = 1.0
"""How long `info` reuses the file metadata from the latest listing.

Libraries often list a folder and then call `info` up to four times for each file.
"""

_made_folders: WeakKeyDictionary[Store, set[str]] = WeakKeyDictionary()
_filled_folders: WeakKeyDictionary[Store, set[str]] = WeakKeyDictionary()
_is_deleting = ContextVar("is_deleting", default=False)


class FileTree(AbstractFileSystem):  # type: ignore[misc]
    """The methods of a file system that don't touch the contents of files."""

    root_marker = "/"
    _is_strict = True
    _listed: tuple[float, Mapping[str, Info]] = 0.0, {}
    """The start time of the latest listing, and the metadata of its files by path."""

    @property
    def store(self) -> Store:
        raise NotImplementedError

    # Folders -------------------------------------------------------------------------------------

    @property
    def _made(self) -> set[str]:
        """The folders that this process has made, with their parents. Threads share the set."""
        return _made_folders.setdefault(self.store, set())

    @property
    def _filled(self) -> set[str]:
        """The folders that have left `_made`, because this process has stored files in them."""
        return _filled_folders.setdefault(self.store, set())

    def _was_made(self, path: str) -> bool:
        """Return whether `path` is a filled folder, even if another process has emptied it."""
        return path in self._filled and not self.isfile(path)

    def mkdir(self, path: str, create_parents: bool = True, **options: Any) -> None:
        """Create a folder and its parents, like `makedirs`. `create_parents` is ignored."""
        self.makedirs(path)

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        """Create a folder and its parents. It is never an error if they already exist.

        In the store, a folder exists only while it contains files, so an empty folder is visible
        only to the process that created it. `fsspec.open` and pandas call this method for the
        folder of each file that they write.
        """
        path = self._strip_protocol(path)
        if path != "/" and path not in self._made:
            if path not in self._filled:
                paths.check_writable(self.store, [], folders=[path])
            self._made.update([path, *paths.parents(path)])
            self.invalidate_cache()

    def rmdir(self, path: str) -> None:
        """Remove an empty folder. It is no error if the folder has vanished with its last file."""
        path = self._strip_protocol(path)
        if self.isfile(path) or self._children(path):
            raise OSError(errno.ENOTEMPTY, "not an empty folder; use rm(recursive=True)", path)
        self._forget([path])

    def _note_stored(self, store: Store, names: Iterable[str]) -> None:
        """Record that this process has stored the files `names`.

        `store` may differ from `self.store`, if the current folder changed while a file was open.
        """
        if made := _made_folders.get(store):
            filled = made & _parents_of(names)
            _filled_folders.setdefault(store, set()).update(filled)
            made -= filled
        self.invalidate_cache()

    def _note_removed(self, names: Iterable[str]) -> None:
        """Keep the folders that this process has made, and has emptied by removing `names`."""
        for folder in self._filled & _parents_of(names):
            if not any(self.store.list(folder + "/", limit=1)):
                self._made.add(folder)
        self.invalidate_cache()

    def _forget(self, folders: Collection[str]) -> None:
        """Forget that this process created `folders`, except for parents of remaining folders."""
        self._filled.difference_update(folders)
        if gone := self._made.intersection(folders):
            kept = _parents_of(self._made - gone)
            self._made.difference_update(gone - kept)
        self.invalidate_cache()

    # Listings ------------------------------------------------------------------------------------

    def info(self, path: str, **options: Any) -> Info:
        """Return the "name", "type" and "size" of a file or folder, and a file's "mtime"."""
        path = self._strip_protocol(path)
        if listed := self._just_listed(path):
            return dict(listed)
        reading = self.store.get(path)
        if reading.values:
            return _file_info(path, reading)
        if path == "/" or path in self._made or any(self.store.list(path + "/", limit=1)):
            return _folder_info(path)
        raise FileMissing(path)

    def _just_listed(self, path: str) -> Info | None:
        """Return a file's metadata from the latest listing, or None.

        The listing is not used after `LISTED_S`, or after this process has changed any file.
        """
        listed_at, infos = self._listed
        is_new = listed_at > max(files.Changes.latest_at, time.monotonic() - LISTED_S)
        return infos.get(path) if is_new else None

    def exists(self, path: str, **options: Any) -> bool:
        """Return whether `path` is a file or a folder. An unreachable cluster raises an error."""
        return self._type(path) != ""

    def isfile(self, path: str) -> bool:
        """Return whether `path` is a file."""
        return self._type(path) == "file"

    def isdir(self, path: str) -> bool:
        """Return whether `path` is a folder."""
        return self._type(path) == "directory"

    def _type(self, path: str) -> str:
        """Return the fsspec type of `path`, or "" if it does not exist.

        Unlike fsspec's own `exists`, this does not mistake an unreachable cluster for a
        missing file.
        """
        try:
            return str(self.info(path)["type"])
        except FileNotFoundError:
            return ""

    def ls(
        self,
        path: str,
        detail: bool = True,
        refresh: bool = False,
        *,
        _in_commit: bool = False,  # set by a job's commit, which must not wait for itself
        **options: Any,
    ) -> Any:
        """List a folder, returning the `info` of each entry, or only its path without `detail`.

        `refresh` bypasses cached listings.
        """
        path = self._strip_protocol(path)
        infos = None if refresh else self.dircache.get(path)
        if infos is None:
            infos = self._children(path, _in_commit)
            if not infos and (info := self.info(path))["type"] != "directory":
                infos = [info]
            self.dircache[path] = infos
        return list(infos) if detail else [info["name"] for info in infos]

    def _children(self, path: str, at_once: bool = True) -> list[Info]:
        read = self._listing if at_once else self._settled_listing
        infos, groups = read(path.rstrip("/") + "/", delimiter="/")
        folders = {name[:-1] for name in groups if paths.is_path(name[:-1])}
        folders |= {made for made in self._made.copy() if self._parent(made) == path} - infos.keys()
        children = [*infos.values(), *map(_folder_info, folders)]
        return sorted(children, key=lambda info: str(info["name"]))

    def find(
        self,
        path: str,
        maxdepth: int | None = None,
        withdirs: bool = False,
        detail: bool = False,
        **options: Any,
    ) -> Any:
        """Return the sorted paths of all files below `path`.

        `withdirs` includes folders. With `detail`, return a dict from each path to its `info`.
        """
        if maxdepth is not None:
            return super().find(path, maxdepth, withdirs, detail, **options)
        path = self._strip_protocol(path)
        infos = self._file_infos([path]) if path != "/" else {}
        below, _ = self._settled_listing(path.rstrip("/") + "/")
        infos = infos | below
        if withdirs:
            folders = {"/", *self._made, *filter(paths.is_path, _parents_of(infos))}
            inside = (
                folder for folder in folders if folder == path or paths.is_below(folder, path)
            )
            infos = {name: _folder_info(name) for name in inside} | infos
        return dict(sorted(infos.items())) if detail else sorted(infos)

    def _settled_listing(
        self, prefix: str, delimiter: str = ""
    ) -> tuple[dict[str, Info], list[str]]:
        """List like `_listing`, but wait briefly if a job is publishing its output there."""
        return publishing.listed(
            self.store,
            lambda: self._listing(prefix, delimiter),
            lambda result: result[0],
            enclosing_outputs(prefix[:-1]),
            is_strict=self._is_strict and not _is_deleting.get(),
        )

    @contextmanager
    def _listing_to_delete(self) -> Iterator[None]:
        """Let this thread list partly published outputs, so that a dead commit can be deleted."""
        token = _is_deleting.set(True)
        try:
            yield
        finally:
            _is_deleting.reset(token)
            self.dircache.clear()  # readers must not find these listings

    def _listing(self, prefix: str, delimiter: str = "") -> tuple[dict[str, Info], list[str]]:
        """List `prefix`, and return the files' metadata by path and the subfolders' names."""
        began_at = time.monotonic()
        listed = dict(listing.described(self.store, prefix, "version", delimiter))
        infos = {path: _info(path, summary) for path, summary in listed.items() if summary}
        self._listed = began_at, infos
        return infos, [name for name in listed if name not in infos]

    def _file_infos(self, names: Iterable[str]) -> dict[str, Info]:
        """Return the `info` of those of `names` that are files, in few round trips."""
        began_at = time.monotonic()
        readings = self.store.multi_get(names)
        infos = {
            path: _file_info(path, reading) for path, reading in readings.items() if reading.values
        }
        self._listed = began_at, infos
        return infos

    def du(
        self,
        path: str,
        total: bool = True,
        maxdepth: int | None = None,
        withdirs: bool = False,
        **options: Any,
    ) -> Any:
        """Return the total size of the files below `path`, or without `total` a dict of sizes."""
        infos = self.find(path, maxdepth, withdirs, detail=True)
        sizes = {name: info["size"] for name, info in infos.items()}
        return sum(sizes.values()) if total else sizes

    def modified(self, path: str) -> datetime:
        """Return when the file was written, in UTC."""
        return datetime.fromtimestamp(self.info(path)["mtime"], UTC)

    def invalidate_cache(self, path: str | None = None) -> None:
        """Forget all cached listings."""
        self.dircache.clear()
        super().invalidate_cache(path)


def _parents_of(names: Iterable[str]) -> set[str]:
    return {folder for name in names for folder in paths.parents(name)}


def _file_info(path: str, reading: Reading) -> Info:
    return _info(path, listing.summary_of(path, reading.values[0], "version"))


def _info(path: str, summary: listing.Summary) -> Info:
    if summary.modified_at is None:  # the key looks like a path, but its value is not a manifest
        return {"name": path, "size": summary.size_bytes, "type": "other"}
    return {
        "name": path,
        "size": summary.size_bytes,
        "type": "file",
        "mtime": summary.modified_at,
        "etag": summary.tag,
    }


def _folder_info(path: str) -> Info:
    return {"name": path, "size": 0, "type": "directory"}
