"""The inputs of `mapreduce submit` and `Cluster.submit`, and the copies of local ones in the store.

The path of a copy follows from its name and contents (`mapreduce.data.inputs.uploads`). So a copy
never changes: unchanged files are uploaded once, changed files get a new path, and jobs that run,
or run again, keep the input that they were given.

Each argument stays one input, and its files keep their names. So the job has the same splits and
random numbers as with `mapreduce run`. A file that several inputs name has one copy, so a step that
would read the file once reads the copy once.
"""

import contextlib
import functools
import glob
import hashlib
import io
import os
import posixpath
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec

from dynamo import files
from dynamo.errors import FileMissing, RequestError
from dynamo.store import Store
from mapreduce.cluster.records import may_read
from mapreduce.data.inputs import uploads
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.local_walk import real_path
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.inputs.store import paths_of
from mapreduce.data.locations import KEYS, RANGE, is_open_file, is_url
from mapreduce.errors import InputMissing
from mapreduce.runners.cluster import transfers

DIGEST_DIGITS = 16

Version = tuple[int, int, int]
"""The size of a local file, and the times of its last changes."""


class Copy(transfers.Upload, frozen=True):
    """A local file and its path in the store. `version` changes when the local file does."""

    version: Version


class Inputs(NamedTuple):
    """The inputs of a job as paths for the cluster, and the copies and lists that they name."""

    paths: tuple[str, ...]
    copies: tuple[Copy, ...]
    lists: dict[str, bytes]
    """The contents, by path."""


class _Group(NamedTuple):
    """The local files of one input."""

    folder: str | None
    """The name of the local folder; None for a single file."""
    files: dict[str, Path]
    """The files by their names in the folder, in the order in which a job reads them."""


def find(store: Store, given: Iterable[str], shown: bool = True) -> Inputs:
    """Find the inputs, and read the local ones to name their copies, with a progress bar if
    `shown`. There is one path for each input. Uploads nothing."""
    found = _found(store, given)
    local = [file for one in found if isinstance(one, _Group) for file in one.files.values()]
    versions = {file: _version(file) for file in local}
    digests = _digests(versions, shown)
    paths: list[str] = []
    copies: dict[str, Copy] = {}
    lists: dict[str, bytes] = {}
    equals: Counter[str] = Counter()
    for one in found:
        if isinstance(one, str):
            paths.append(one)
            continue
        named = {}
        for name, file in one.files.items():
            if (real := real_path(file)) not in copies:
                path = _path_of_copy(one.folder or "", name, digests[file], equals)
                copies[real] = Copy(file, path, versions[file][0], versions[file])
            named[name] = copies[real].path
        if one.folder is None:
            paths += named.values()
        else:
            listing = msgspec.json.encode(named)
            paths.append(f"{uploads.LISTS}/{_digest(listing)}/{one.folder}".rstrip("/"))
            lists[paths[-1]] = listing
    return Inputs(tuple(paths), tuple(copies.values()), lists)


def upload(store: Store, *inputs: Inputs, shown: bool = True) -> list[Copy]:
    """Upload the files that are not in the store yet, and return them. Their paths name their
    contents, so a file that is there is the same."""
    copies = {copy.path: copy for one in inputs for copy in one.copies}
    lists = {path: listing for one in inputs for path, listing in one.lists.items()}
    uploaded = [copies[path] for path in _absent(store, {p: copies[p].size_bytes for p in copies})]
    if uploaded:
        transfers.upload(store, uploaded, shown)
    changed = [one for one in uploaded if _version(one.source) != one.version]
    for one in changed:
        files.remove(store, one.path, purge=True)
    if changed:
        raise RequestError(f"{changed[0].source} changed while it was uploaded; submit it again")
    for path in _absent(store, {path: len(listing) for path, listing in lists.items()}):
        files.write(store, path, io.BytesIO(lists[path]))
    return uploaded


def are_stored(store: Store, *inputs: Inputs) -> bool:
    """True if the store has all copies of local files."""
    return not _absent(store, {c.path: c.size_bytes for one in inputs for c in one.copies})


def _absent(store: Store, wanted: Mapping[str, int]) -> list[str]:
    """The paths that have no file of the wanted size."""
    sizes = {
        path: files.manifests_in(path, reading)[0].size_bytes
        for path, reading in store.multi_get(wanted).items()
        if reading.values
    }
    return [path for path in wanted if sizes.get(path) != wanted[path]]


def delete_unused(store: Store, inputs: Iterable[str]) -> int:
    """Delete all copies that are not among the `inputs` of jobs. Returns the number of files."""
    inputs = [path for path in inputs if may_read(path, uploads.FOLDER)]
    lists = set(filter(uploads.is_list, inputs))
    used = set(lists)
    for path in lists:
        with contextlib.suppress(FileMissing, InputMissing):
            used.update(uploads.read_list(store, path).values())
    others = set(inputs) - lists
    unused = [
        path
        for path in files.paths_under(store, uploads.FOLDER)
        if path not in used and not any(may_read(one, _digest_folder(path)) for one in others)
    ]
    transfers.for_each(lambda path: files.remove(store, path, purge=True), unused)
    return sum(not uploads.is_list(path) for path in unused)


def _digest_folder(path: str) -> str:
    """
    >>> _digest_folder("/uploads/5f2d/books/emma.txt")
    '/uploads/5f2d'
    """
    return "/".join(path.split("/")[:3])


# Local files -------------------------------------------------------------------------------------


def _found(store: Store, given: Iterable[str]) -> list[str | _Group]:
    """The inputs in their order: paths for the cluster, and groups of local files."""
    has_files = functools.cache(lambda prefix: any(store.list(prefix)))

    def is_in_store(text: str) -> bool:
        return has_files(_literal_folder(text)) and _is_in(store, text)

    return [_group(text) if _is_local(text, is_in_store) else text for text in given]


def _is_local(given: str, is_in_store: Callable[[str], bool]) -> bool:
    """True for local files; False for a path or keys in the store, and for a URL."""
    if is_url(given) or given.startswith((KEYS, RANGE)):
        return False
    if is_open_file(given):
        raise RequestError(
            f"{given!r} can be read only once: store it first, as in `dynamo put - /input.txt`"
        )
    is_here = os.path.lexists(given) or any(glob.iglob(given, recursive=True))  # noqa: PTH207
    is_there = given.startswith("/") and is_in_store(given)
    if is_here and is_there:
        raise RequestError(
            f"{given!r} is on this machine and in the store: name the local one "
            f"{os.path.relpath(given)!r}, or the one in the store --input {given}"
        )
    if not is_here and not is_there:
        places = "there is no such local file or folder"
        rest = "none in the store" if given.startswith("/") else "paths in the store begin with /"
        raise InputMissing(given, f"{places}, and {rest}")
    return is_here


def _literal_folder(path: str) -> str:
    """
    >>> _literal_folder("/books/emma.txt"), _literal_folder("/logs/*/may.txt")
    ('/books/', '/logs/')
    """
    return re.split(r"[*?\[]", path, maxsplit=1)[0].rpartition("/")[0] + "/"


def _is_in(store: Store, path: str) -> bool:
    try:
        return bool(paths_of(store, path))
    except InputMissing:
        return False


def _group(given: str) -> _Group:
    """The files that a job reads if its input is this file, folder or glob."""
    found = LocalSource().find(given, 1)
    files = {file.name or Path(given).name: Path(file.path) for file in found}
    if Path(given).is_file():
        return _Group(None, files)
    folder, _ = split_glob(given, os.path.lexists)
    return _Group(Path(os.path.abspath(folder)).name, files)  # noqa: PTH100  # a link keeps its name


def _version(file: Path) -> Version:
    status = file.stat()
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns


# The names of copies -----------------------------------------------------------------------------


def _path_of_copy(folder: str, name: str, digest: str, equals: Counter[str]) -> str:
    """`equals` counts the files of the same name and contents so far. Each gets a path of its own,
    as a job would read a shared copy once."""
    identity = f"{folder}\0{digest} {name}"
    unique = identity + "\0" * equals[identity]
    equals[identity] += 1
    return posixpath.join(uploads.FOLDER, _digest(os.fsencode(unique)), folder, name)


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:DIGEST_DIGITS]


def _digests(sizes: Mapping[Path, Version], shown: bool) -> dict[Path, str]:
    digests: dict[Path, str] = {}

    def read(path: Path, report: files.Progress) -> None:
        digests[path] = transfers.digest(path, report)

    total_bytes = sum(size for size, *_ in sizes.values())
    transfers.transfer("comparing input", total_bytes, read, sizes, shown)
    return digests
