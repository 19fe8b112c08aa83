"""Reads one committed state of an output folder, while other jobs may replace the output.

A reader lists the folder and pins its files in one call of `committed`. Afterwards it receives the
pinned contents or an error, but never the bytes of a later commit. Appending to the folder changes
no existing file, so it does not disturb the reader (`appends`).
"""

import contextlib
import functools
from collections.abc import Callable, Iterable, Iterator
from operator import call
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import mapreduce.data.outputs.appends as appends
from dynamo.errors import DynamoError, FileMissing
from dynamo.markers import PUBLISHING, refusal
from dynamo.store import Store
from mapreduce.data.inputs.publishing import InCommit, between_commits, check_same
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs.contract import Output
from mapreduce.data.outputs.parts import tag_in
from mapreduce.data.outputs.tree import TreeOutput
from mapreduce.data.parallel import in_parallel

if TYPE_CHECKING:
    from dynamo.files.downloads import Retry

Listing = TypeVar("Listing")
Success = dict[str, Any] | None
"""The contents of a folder's `_SUCCESS`, or of `_PUBLISHING` while an append commits."""
ReadPart = Callable[[str], Iterable[bytes]]
"""A function that returns the blocks of an output file, given its name."""


def committed(folder: Output, look: Callable[[Success], Listing]) -> Listing:
    """Return the result of a call of `look` that no commit but appends has overlapped.

    `sizes_in` gives `look` a listing without partial appends. Raises `JobError` if another commit
    does not end soon.
    """

    def look_once() -> Listing:
        before = _success(folder)
        try:
            return look(before)
        finally:
            if not appends.are_only_appends(before, _success(folder)):
                raise InCommit(refusal(str(folder)))

    return between_commits(look_once)


def sizes_in(folder: Output) -> dict[str, int]:
    """Return `folder.files()` without the files of the appends that overlap the listing.

    Call this only within `committed`, which detects all other commits.
    """
    path = str(folder)
    later = appends.Appends(functools.partial(_content, folder))
    if not later.watch(path) and appends.log_in(_success(folder)):  # the state has just changed
        raise InCommit(refusal(path))
    sizes = folder.files()
    names = later.committed(path, sizes)
    if later.tables or any(map(tag_in, names)):  # an update may have been rolled back
        check_same(path, names, later.committed(path, folder.names()))
    return {name: sizes[name] for name in names if name in sizes}


def _success(folder: Output) -> Success:
    try:
        success = folder.summary()
    except (FileMissing, FileNotFoundError):  # a commit has just removed the file
        success = None
    if success is None and (marker := _content(folder, f"{folder}/{PUBLISHING}")) is not None:
        success = appends.in_progress(str(folder), marker, functools.partial(_content, folder))
        if success is None:
            raise InCommit(refusal(str(folder)))
    return success


def _content(folder: Output, path: str) -> bytes | None:
    name = path.removeprefix(f"{folder}/")
    with contextlib.suppress(FileMissing, FileNotFoundError):  # a commit has just removed the file
        if folder.exists(name):
            return b"".join(folder.read(name))
    return None


def pin(
    folder: Output, store: Store | None, names: Iterable[str], retry: "Retry" = call
) -> ReadPart:
    """Return a function that reads the present contents of the files `names`, or raises.

    A file that is missing now causes an error only when it is read.
    """
    path = str(folder)
    if isinstance(folder, TreeOutput):
        return (_UrlFiles if is_url(path) else _LocalFiles)(folder, names).read
    if path.startswith(KEYS):
        return folder.read  # raises an error that explains how to read the keys
    from dynamo.files import downloads, newest  # only a cluster needs these modules
    from dynamo.files.catalog import calls

    assert store is not None
    # The store keeps the chunks of replaced files for a while, so their manifests remain usable.
    readings = dict(calls.read_all(store, (f"{path}/{name}" for name in names)))

    def read(name: str) -> Iterator[bytes]:
        file = f"{path}/{name}"
        if file not in readings:
            raise FileMissing(file)
        try:
            manifest = newest(file, readings[file])
            yield from downloads.read_blocks(store, manifest, lambda _: None, retry)
        except DynamoError as error:
            if store.get(file).values != readings[file].values:
                raise _replaced(folder) from error
            raise

    return read


class _LocalFiles:
    """The pinned files of a local folder."""

    def __init__(self, folder: Output, names: Iterable[str]) -> None:
        self._folder = folder
        self._versions = {name: self._version(name) for name in names}

    def read(self, name: str) -> Iterator[bytes]:
        blocks = self._folder.read(name)
        try:
            first = next(blocks, b"")
        finally:  # One check is enough, because renaming does not affect an open file.
            if self._version(name) != self._versions[name]:
                raise _replaced(self._folder)
        if first:
            yield first
        yield from blocks

    def _version(self, name: str) -> object:
        with contextlib.suppress(FileNotFoundError):
            status = Path(str(self._folder), name).stat()
            return status.st_ino, status.st_size, status.st_mtime_ns
        return None


class _UrlFiles:
    """The pinned files at a URL. Each block is a separate request, so each is checked."""

    def __init__(self, folder: Output, names: Iterable[str]) -> None:
        from mapreduce.data import remote  # slow to import

        self._folder = folder
        self._fs, self._root = remote.opened(str(folder))
        self._versions: dict[str, str] = {}
        if lookups := [functools.partial(self._pin, name) for name in names]:
            in_parallel(*lookups)

    def read(self, name: str) -> Iterator[bytes]:
        blocks = self._folder.read(name)
        while True:
            try:
                block = next(blocks, None)
            finally:
                if self._version(name) != self._versions[name]:
                    raise _replaced(self._folder)
            if block is None:
                return
            yield block

    def _pin(self, name: str) -> None:
        self._versions[name] = self._version(name)

    def _version(self, name: str) -> str:
        from mapreduce.data.remote import job_errors, versions

        self._fs.invalidate_cache()
        with job_errors(str(self._folder), "read"), contextlib.suppress(FileNotFoundError):
            return versions.version_of(self._fs.info(f"{self._root}/{name}"))
        return ""


def _replaced(folder: Output) -> DynamoError:
    return DynamoError(
        f"the output {folder} was replaced or deleted while it was read, so the records so far are "
        "incomplete: read it again"
    )
