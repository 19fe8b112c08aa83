"""Opens, copies, moves and removes files. Each call checks all its paths before changing any."""

import glob
import io
import logging
import os
import posixpath
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO

from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.implementations.local import LocalFileSystem
from fsspec.spec import AbstractBufferedFile

from dynamo import addresses, files, keyfiles
from dynamo.errors import FileMissing, IsAFolder, RequestError
from dynamo.file_system.clients import (
    address_in,
    client_of_config,
    client_of_nodes,
    config_path,
    key_for,
)
from dynamo.file_system.downloads import download, manifests_of
from dynamo.file_system.selection import Pair, Selector
from dynamo.file_system.tree import FileTree
from dynamo.files import mixing, outputs, paths
from dynamo.files.catalog import calls, moves
from dynamo.files.catalog.folders import check as check_rules
from dynamo.files.catalog.folders import rules_left_behind
from dynamo.files.catalog.spool import Spool
from dynamo.files.publishing import Markers, outputs_of, successes_last
from dynamo.files.streams import CompressedWriter, FileReader, FileWriter, TextWriter
from dynamo.net.client import Client
from dynamo.store import Reading, Store
from dynamo.system import lookup

log = logging.getLogger("dynamo.file_system")


class DynamoFileSystem(FileTree):
    """An fsspec file system for the files in the store, with the protocol `dynamo://`.

    Create it with `fsspec.filesystem("dynamo", ...)`, or pass its arguments to pandas and Dask as
    `storage_options`.

    A missing file raises `FileNotFoundError`. A path that is already in use raises
    `FileExistsError`, `IsADirectoryError` or `NotADirectoryError`. Cluster failures raise the
    errors in `dynamo.errors`.

    A pickled file system, such as Dask sends to its workers, remembers the absolute paths of its
    cluster.ini and key file. A machine that lacks these files uses its own.

    These rules apply to `copy`, `mv`, `put` and `rm`:

    - All paths are checked first, so a refused call changes nothing. No two files may have the
      same target, and no target may also be a source.
    - A job's output can't be copied to a folder with parts that the source lacks. This also
      applies to `get`.
    - A name that exists is never a pattern: `rm("/page[2].txt")` removes this file. If it does not
      exist, the call removes /page2.txt.
    - If the target is a folder or ends with /, the source is placed inside it. A source that
      ends with / means the contents of that folder.

    Args:
        address: The "host:port" of one node or of several. A URL such as
            `dynamo://10.0.0.5:7401/path` sets it too.
        config: The cluster's configuration file, used if there is no `address`. Defaults to the
            environment variable DYNAMO_CONFIG, and then to cluster.ini in the current folder.
            Without either, the node addresses come from the key file.
        key: The path of a key file. Defaults to the environment variable DYNAMO_KEY.
        listings_expiry_time: Seconds for which listings are cached. By default they are always
            read from the store, and only the size and time of each listed file are cached, for
            a second or until this program writes or removes a file.
        strict_listings: Raise `BeingPublished` if a job is still publishing its output in a
            listed folder after a wait of two seconds. With False, the listing then returns the
            files that are there.
        **options: The options of `fsspec.AbstractFileSystem`. Its other methods work too, as do
            fsspec's caches, such as `blockcache::dynamo:///a.parquet`.
    """

    protocol = "dynamo"
    blocksize = files.CHUNK_BYTES * files.WINDOW_CHUNKS

    def __init__(
        self,
        *,
        address: str | Iterable[str] = (),
        config: str | os.PathLike[str] | None = None,
        key: str | os.PathLike[str] | None = None,
        listings_expiry_time: float = 0,
        strict_listings: bool = True,
        **options: Any,
    ) -> None:
        super().__init__(
            use_listings_cache=listings_expiry_time > 0,
            listings_expiry_time=listings_expiry_time,
            **options,
        )
        self._addresses = addresses.check_all(address) if address else ()
        self._is_strict = strict_listings
        self._config = config
        self._key = key

    @property
    def store(self) -> Store:
        """The cluster's client, which is shared with this process's other file systems for it."""
        if self._addresses:
            return client_of_nodes(self._addresses, self._key)
        return client_of_config(config_path(self._config), self._key)

    @property
    def person(self) -> str:
        """The user name in the key file that `store` uses, or "" without a key file."""
        if self._addresses:
            return keyfiles.person(self._key)
        return keyfiles.person(key_for(config_path(self._config), self._key))

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpickled, (type(self), self.storage_options, self._local_files())

    def _local_files(self) -> dict[str, Path]:
        """Return the absolute paths of this process's `config` and `key` files, by option name."""
        key = {"key": Path(self._key).absolute()} if self._key else {}
        return key if self._addresses else {"config": config_path(self._config), **key}

    # Paths ---------------------------------------------------------------------------------------

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(item) for item in path]
        path = os.fspath(path)
        if path.startswith("dynamo://"):
            path = path.removeprefix("dynamo://").removeprefix(address_in(path))
        return "/" + path.strip("/")

    @staticmethod
    def _get_kwargs_from_urls(url: str) -> dict[str, str]:
        address = address_in(url)
        return {"address": address} if address else {}

    def unstrip_protocol(self, name: str) -> str:
        """Return the URL of a path, with a node's address if this file system was given one."""
        address = self._addresses[0] if self._addresses else ""
        return name if name.startswith("dynamo://") else f"dynamo://{address}{name}"

    def expand_path(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, **options: Any
    ) -> list[str]:
        """Expand a path, a glob pattern or a list of them into a sorted list of paths."""
        selector = Selector(self, recursive, maxdepth, missing_ok=True)
        if recursive:
            return list(selector.select(path))
        # Missing paths are included, because `cat` reports an error for each of them.
        expanded: set[str] = set()
        for name in selector.paths(path):
            pattern = selector.pattern(name)
            expanded.update(self.glob(pattern, maxdepth=maxdepth) if pattern else [name])
        if not expanded:
            raise FileMissing(path)
        return sorted(expanded)

    # Contents ------------------------------------------------------------------------------------

    def open(
        self,
        path: Any,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: Any = None,
        compression: str | None = None,
        **options: Any,
    ) -> Any:
        """Open a file in mode "r", "w", "x" or "a", as text or (with "b") as bytes.

        `options` are `encoding`, `errors`, `newline` and the other options of fsspec's `open`.

        - A file appears when it is closed, and replaces an older one completely. A file that is
          still open after the program's `atexit` handlers is not written, with a warning.
        - If an error leaves the `with` block, nothing is written. `sys.exit(0)` and closing a
          generator don't count as errors. `close()` always writes the file, also in an `except` or
          `finally` block. The garbage collector closes files too, so a `to_parquet` that fails can
          leave an empty file. Inside `with fs.transaction:`, any exception discards all files.
        - A file that is being written can't `seek`. Appending copies the file.
        - With "x" and "a", `close` raises `FileExistsError` if another writer was faster. Like
          `mode="create"` of `pipe_file` and `put_file`, they use a compare-and-set: at most one
          writer wins, and a majority of the path's owners must be up. After `Unreachable` the file
          may still appear.
        """
        codec = get_compression(self._strip_protocol(path), compression)
        if "r" in mode:
            return super().open(path, mode, block_size, cache_options, codec, **options)
        text = {name: options.pop(name, None) for name in ("encoding", "errors", "newline")}
        writer = super().open(path, mode.replace("t", "").replace("b", "") + "b", **options)
        try:
            file = CompressedWriter(compr[codec](writer, mode=mode[0]), writer) if codec else writer
            return file if "b" in mode else TextWriter(file, writer, **text)
        except BaseException:
            # For example, the encoding is unknown. Discard the empty file, or the writer's
            # finalizer would publish it.
            writer.discard()
            raise

    def _open(
        self,
        path: str,
        mode: str = "rb",
        block_size: int | None = None,
        autocommit: bool = True,
        **options: Any,
    ) -> "FileReader | FileWriter | _BlockReader":
        if mode == "rb" and "size" in options:  # fsspec's `blockcache::` passes `size`
            return _BlockReader(self, path, self._manifest(path), block_size)
        if mode == "rb":
            return FileReader(self.store, self._manifest(path))
        self._check_not_made(path)
        published = partial(self._note_stored, self.store, [path])
        return FileWriter(self.store, path, mode, autocommit=autocommit, published=published)

    def pipe_file(self, path: str, value: Any, mode: str = "overwrite", **options: Any) -> None:
        """Write the bytes `value` as a file. `mode="create"` refuses to replace one."""
        path = self._strip_protocol(path)
        if mode == "create" or options or self._intrans:
            with self.open(path, "xb" if mode == "create" else "wb", **options) as file:
                file.write(value)
        else:  # faster than `open`, which checks the path both on opening and on closing
            self._write(path, io.BytesIO(files.as_bytes(value)))

    def put_file(
        self,
        lpath: str,
        rpath: str,
        callback: Callback = DEFAULT_CALLBACK,
        mode: str = "overwrite",
        **options: Any,
    ) -> None:
        """Upload one local file. `mode="create"` refuses to replace a file."""
        # fsspec's own "create" is not atomic: it checks for the file and then overwrites it.
        if mode == "create" and not lookup.is_dir(Path(lpath)):
            with Path(lpath).open("rb") as source, self.open(rpath, "xb", **options) as file:
                callback.set_size(os.fstat(source.fileno()).st_size)
                while block := source.read(self.blocksize):
                    callback.relative_update(file.write(block))
            return
        if mode == "create" or options or self._intrans or not lookup.is_file(Path(lpath)):
            super().put_file(lpath, rpath, callback, mode, **options)
            return
        # Unlike an open file, `files.write` can start over if the upload's lease expires.
        with Path(lpath).open("rb") as source:
            callback.set_size(os.fstat(source.fileno()).st_size)
            self._write(self._strip_protocol(rpath), source, callback.relative_update)

    def _write(self, path: str, source: BinaryIO, progress: files.Progress | None = None) -> None:
        self._check_not_made(path)
        files.write(self.store, path, source, progress=progress)
        self._note_stored(self.store, [path])

    def _manifest(self, path: str) -> files.Manifest:
        try:
            return files.stat(self.store, path)
        except FileMissing:
            if self.isdir(path):
                raise IsAFolder(f"{path!r} is a folder: open a file in it") from None
            raise

    def _check_not_made(self, path: str) -> None:
        """Raise `IsAFolder` if this process has created a folder at `path`."""
        if path in self._made and self.isdir(path):
            raise IsAFolder(f"{path!r} is a folder: name a file in it, or remove it")

    # Copying, moving and removing ----------------------------------------------------------------

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        """Download files, and with `recursive` folders, from `rpath` to the local `lpath`.

        A file appears only when it is complete. Symbolic links are followed, and the permissions
        of existing files are preserved. Some targets can't be replaced by a rename, and are
        written in place: pipes, devices, and files that have hard links, belong to another owner
        or group, or are in a read-only folder.
        """
        selector = Selector(self, recursive, maxdepth, missing_ok=recursive)
        with self._whole_outputs(selector, rpath) as planned:
            planned += selector.plan(rpath, lpath, LocalFileSystem())
            manifests = manifests_of(self.store, planned)
        mixing.check_local(_targets_if_several(planned))
        download(self.store, planned, manifests, callback)

    def put(
        self,
        lpath: Any,
        rpath: Any,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        """Upload files, and with `recursive` folders, from the local `lpath` to `rpath`.

        An access key is left out with a warning, unless it is the only source.
        """
        selector = Selector(LocalFileSystem(), recursive, maxdepth)
        pairs = selector.plan(lpath, rpath, self)
        for key in [pair for pair in pairs if keyfiles.is_key_file(Path(pair.source))]:
            if selector.paths(lpath) != [key.source]:
                self._warn(f"skipped {key.source}, {keyfiles.NOT_STORED}")
                pairs.remove(key)
        self._check_targets(pairs)
        # Delete old `_SUCCESS` files first, except in a transaction, which may be discarded,
        # and in the mode "create", which replaces nothing.
        if not self._intrans and options.get("mode") != "create":
            file_targets = (pair.target for pair in pairs if not pair.is_folder)
            outputs.remove_outdated(self.store, file_targets)
            self.invalidate_cache()
        others, successes = successes_last(pairs, lambda pair: pair.target)
        pairs = sorted(others, key=lambda pair: not pair.is_folder) + successes
        sources = [pair.source for pair in pairs]
        targets = [pair.target for pair in pairs]
        super().put(sources, targets, callback=callback, **options)

    def copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        callback: Callback = DEFAULT_CALLBACK,
        **options: Any,
    ) -> None:
        """Copy files or folders within the store.

        Only manifests are written, so the copies share their contents with the originals.
        `options` are ignored.
        """
        missing_ok = recursive if on_error is None else on_error != "raise"
        selector = Selector(self, recursive, maxdepth, missing_ok)
        with self._whole_outputs(selector, path1) as pairs:
            pairs += self._plan(selector, path1, path2)
            copies = _Copies(self, moves.copies_of(self.store, _sources_by_target(pairs)), callback)
        self._copy_made_folders(pairs)
        if self._intrans:
            self.transaction.files.append(copies)
        else:
            copies.commit()

    def cp_file(self, path1: str, path2: str, **options: Any) -> None:
        """Copy one file within the store."""
        self.copy([path1], [path2])

    def mv(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        maxdepth: int | None = None,
        callback: Callback = DEFAULT_CALLBACK,
        **options: Any,
    ) -> None:
        """Move files or folders within the store.

        Only manifests are written, and after a failure each file is in at least one place.
        A folder can't be moved into itself. Moving a folder fails if it would replace a file,
        unless the folder is written with a trailing slash in `path1`.
        A move to the same place does nothing. A transaction does not delay or undo a move.
        `options` are ignored.
        """
        source = os.fspath(path1) if isinstance(path1, os.PathLike) else path1
        selector = Selector(self, recursive, maxdepth)
        selected = selector.select(source)
        if selector.paths(source) == selector.paths(path2):
            return
        if not recursive:
            _refuse_folders(selected)
        with self._whole_outputs(selector, source, selected) as pairs:
            pairs += self._plan(selector, source, path2)
            self._check_moved(pairs, source)
            self._check_merged(pairs, selector, source, selected)
            links = moves.moves_of(self.store, _sources_by_target(pairs))
        folders = {pair.source: pair.target for pair in pairs if pair.is_folder}
        self._copy_made_folders(pairs)
        callback.set_size(len(links))
        try:
            outputs.move(self.store, links, callback.relative_update)
        finally:
            self._forget(folders.keys() - folders.values())
        self._note_stored(self.store, links)
        self._note_removed(_source_files(pairs))
        for warning in rules_left_behind(self.store, folders):
            self._warn(warning)

    def _warn(self, text: str) -> None:
        log.warning("%s", text)

    @contextmanager
    def _whole_outputs(
        self, selector: Selector, source: Any, selected: Collection[str] | None = None
    ) -> Iterator[list[Pair]]:
        """Raise `BeingPublished` if a job commits to a source folder around the `with` block.

        The block must add its (source, target) pairs to the yielded list. `selected` is
        the expansion of `source`, if already known. Files named individually are not checked.
        """
        named = set(selector.paths(source))
        if selected is None and (selector.recursive or any(map(glob.has_magic, named))):
            with suppress(FileNotFoundError):  # `Selector.plan` decides if that is an error
                selected = selector.select(source)
        before = Markers(self.store, outputs_of(set(selected or ()) - named))
        before.check()
        planned: list[Pair] = []
        yield planned
        before.check_unchanged(self.store, outputs_of(set(_source_files(planned)) - named))

    def _check_moved(self, pairs: Sequence[Pair], source: Any) -> None:
        """Raise if a folder would be moved into itself or onto an existing path.

        A source with a trailing slash may be merged into an existing folder.
        """
        is_whole = isinstance(source, str) and not source.endswith("/")
        for folder, target, _ in (pair for pair in pairs if pair.is_folder):
            if paths.is_below(target, folder):
                raise RequestError(
                    f"{folder!r} can't be moved into itself, to {target!r}: name a target outside"
                )
            if is_whole and folder == self._strip_protocol(source) and self.exists(target):
                raise FileExistsError(
                    f"{target!r} exists already: remove it, or move the contents, {folder + '/'!r}"
                )

    def _check_merged(
        self, pairs: Sequence[Pair], selector: Selector, source: Any, selected: Collection[str]
    ) -> None:
        """Raise if moving a folder would replace a file, unless its name has a trailing slash.

        The target folder itself may exist, so that an interrupted move can be repeated.
        """
        names = map(os.fspath, [source] if isinstance(source, str) else source)
        merged = set(selector.paths(name for name in names if name.endswith("/")))
        sources = {
            target: file
            for target, file in _sources_by_target(pairs).items()
            if posixpath.dirname(file) in selected
            and merged.isdisjoint(["/", *paths.parents(file)])
        }
        for target, reading in calls.read_all(self.store, sources):
            # An interrupted move can leave the same file at both paths.
            if files.newest(target, reading) != files.stat(self.store, sources[target]):
                raise FileExistsError(
                    f"{target!r} exists already: remove it, or move the folder that contains "
                    f"{sources[target]!r} alone, without a pattern and with a trailing slash"
                )

    def _plan(self, selector: Selector, source: Any, target: Any) -> list[Pair]:
        """Return the validated (source, target) pairs of a copy or move within the store.

        Pairs whose source equals their target are left out.
        """
        pairs = selector.plan(source, target, self)
        sources = set(_source_files(pairs))
        pairs = [pair for pair in pairs if pair.source != pair.target]
        for pair in pairs:
            if pair.target in sources:
                raise RequestError(
                    f"{pair.source!r} would replace {pair.target!r}, which is a source too: "
                    "use two calls"
                )
        self._check_targets(pairs)
        return pairs

    def _check_targets(self, pairs: Sequence[Pair]) -> None:
        targets = [pair.target for pair in pairs if not pair.is_folder]
        for target in targets:
            self._check_not_made(target)
        folders = {pair.target for pair in pairs if pair.is_folder} - {"/"}
        check_rules(self.store, targets)
        paths.check_writable(self.store, targets, folders)
        mixing.check_in_store(self.store, _targets_if_several(pairs))

    def _copy_made_folders(self, pairs: Sequence[Pair]) -> None:
        for source, target, is_folder in pairs:
            # A folder created by `makedirs` may be empty, so no copied file would create it.
            if is_folder and (source in self._made or source in self._filled):
                self.makedirs(target)

    def rm_file(self, path: str) -> None:
        """Delete one file. `path` is never a pattern."""
        path = self._strip_protocol(path)
        files.remove(self.store, path)
        self._note_removed([path])

    def rm(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, purge: bool = False
    ) -> None:
        """Delete files, and folders too if `recursive` is true.

        `dynamo undelete` can restore deleted and replaced files. With `purge`, the files are
        deleted permanently, to free their space at once.
        """
        with self._listing_to_delete():
            selected = Selector(self, recursive, maxdepth, missing_ok=recursive).select(path)
        if not recursive:
            _refuse_folders(selected)
        # A recursive delete skips keys that look like paths but whose values are not files.
        names = [name for name, kind in selected.items() if kind == "file" or not recursive]
        check_rules(self.store, names, adding=False)
        try:
            readings = Spool(calls.read_all(self.store, names))
            if readings and "directory" in selected.values():
                self._log_deletion(selected, readings, purge)
            folders = (name for name, kind in selected.items() if kind == "directory")
            whole_folders = () if maxdepth else folders
            outputs.remove(self.store, readings, purge=purge, folders=whole_folders)
        finally:
            self._forget(selected)
        self._note_removed(selected)

    def _log_deletion(self, paths: Iterable[str], readings: Spool[Reading], purge: bool) -> None:
        folder = posixpath.commonpath(list(paths))
        size_bytes = sum(
            files.newest(path, reading).size_bytes for path, reading in readings.items()
        )
        store = self.store
        if isinstance(store, Client) and not store._log_deletion(
            folder, len(readings), size_bytes, purge
        ):
            log.warning("no node has logged the delete of %r", folder)


class _Copies:
    """Pending file copies, which an fsspec transaction can commit or discard."""

    def __init__(self, fs: FileTree, links: Spool[moves.Link], callback: Callback) -> None:
        self._fs = fs
        self._links = links
        self._callback = callback

    def commit(self) -> None:
        self._callback.set_size(len(self._links))
        try:
            outputs.copy(self._fs.store, self._links, self._callback.relative_update)
        finally:
            self._fs.invalidate_cache()
        self._fs._note_stored(self._fs.store, self._links)

    def discard(self) -> None:
        """Do nothing, because nothing is written before `commit`."""


class _BlockReader(AbstractBufferedFile):  # type: ignore[misc]
    """A reader for fsspec's `blockcache::`, which replaces the reader's `cache` attribute."""

    def __init__(
        self, fs: FileTree, path: str, manifest: files.Manifest, block_size: int | None
    ) -> None:
        super().__init__(fs, path, block_size=block_size, size=manifest.size_bytes)
        self._manifest = manifest

    def _fetch_range(self, start: int, end: int) -> bytes:
        return b"".join(files.read_range(self.fs.store, self._manifest, start, end))


def _source_files(pairs: Iterable[Pair]) -> list[str]:
    return [pair.source for pair in pairs if not pair.is_folder]


def _targets_if_several(pairs: Sequence[Pair]) -> list[str]:
    """Return the target files, or none for a single file: a lone `_SUCCESS` is not an output."""
    return [pair.target for pair in pairs if not pair.is_folder] if len(pairs) > 1 else []


def _sources_by_target(pairs: Iterable[Pair]) -> dict[str, str]:
    return {pair.target: pair.source for pair in pairs if not pair.is_folder}


def _refuse_folders(types: dict[str, str]) -> None:
    for name, kind in types.items():
        if kind == "directory":
            raise IsAFolder(f"{name!r} is a folder: pass recursive=True")


def _unpickled(
    kind: type[DynamoFileSystem], options: dict[str, Any], local_files: dict[str, Path]
) -> DynamoFileSystem:
    """Recreate a pickled file system, using the same cluster.ini and key file if possible.

    `local_files` contains their absolute paths. A machine that lacks them uses its own files.
    """
    own = kind(**options)._local_files()
    for option, path in local_files.items():
        if path != own[option] and os.access(path, os.R_OK):
            options = {**options, option: str(path)}
    return kind(**options)
