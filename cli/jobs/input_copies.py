"""The inputs of `mapreduce submit`, and the copies of local ones in the store.

The copy of books/emma.txt is /uploads/DIGEST/emma.txt, that of the folder books is
/uploads/DIGEST/books. DIGEST is computed from the names and contents of the files. So a copy never
changes: unchanged files are uploaded once, changed files get a new path, and jobs that run, or run
again, keep the input that they were given.

Each argument stays one input, and its files keep their names. So the job has the same splits and
random numbers as with `mapreduce run`.
"""

import functools
import glob
import hashlib
import itertools
import os
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import click

from dynamo import files
from dynamo.cli.store import file_transfer
from dynamo.cli.store.file_transfer import Upload
from dynamo.cli.views import show
from dynamo.errors import RequestError
from dynamo.store import Store
from mapreduce.cluster.records import may_read
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.local_walk import real_path
from mapreduce.data.inputs.naming import is_hidden, split_glob
from mapreduce.data.inputs.store import paths_of
from mapreduce.data.locations import KEYS, RANGE, is_open_file, is_url
from mapreduce.errors import InputMissing

FOLDER = "/uploads"
DIGEST_DIGITS = 16


class Copy(Upload, frozen=True):
    """A local file and its path in the store. `version` changes when the local file does."""

    version: tuple[int, int]


class Inputs(NamedTuple):
    """The inputs of a job as paths for the cluster, and the copies that they name."""

    paths: tuple[str, ...]
    copies: tuple[Copy, ...]


class _Group(NamedTuple):
    """The local files of one input. They are copied into one folder."""

    name: str
    """The name of the local folder; "" for a single file."""
    files: dict[str, Path]
    """The files by their names in the folder, in the order in which a job reads them."""
    selection: str = ""
    """What the input names in the folder: a file or a glob; "" for the folder itself."""


def find(store: Store, given: Iterable[str]) -> Inputs:
    """Find the inputs, and read the local ones to name their copies. Uploads nothing."""
    found = _found(store, given)
    local = [file for one in found if isinstance(one, _Group) for file in one.files.values()]
    versions = {file: _version(file) for file in local}
    digests = _digests(versions)
    paths: list[str] = []
    copies: dict[str, Copy] = {}
    equals: Counter[str] = Counter()
    for one in found:
        if isinstance(one, str):
            paths.append(one)
            continue
        first = _copy_of(one, digests)
        folder = _copy_of(one, digests, equals[first])
        equals[first] += 1
        for name, file in one.files.items():
            path = f"{folder}/{name}"
            copies[path] = Copy(file, path, versions[file][0], versions[file])
        paths.append(f"{folder}/{one.selection}" if one.selection else folder)
    return Inputs(tuple(paths), tuple(copies.values()))


def upload(store: Store, copies: Sequence[Copy]) -> None:
    """Upload the files that are not in the store yet. Their paths name their contents, so a file
    that is there is the same."""
    uploaded = absent(store, copies)
    if uploaded:
        file_transfer.upload(store, uploaded)
    changed = [one for one in uploaded if _version(one.source) != one.version]
    for one in changed:
        files.remove(store, one.path, purge=True)
    if changed:
        raise RequestError(f"{changed[0].source} changed while it was uploaded; submit it again")
    if copies:
        click.echo(_summary(uploaded, len(copies) - len(uploaded)), err=True)


def absent(store: Store, copies: Sequence[Copy]) -> list[Copy]:
    """Those whose path has no file of their size in the store."""
    readings = store.multi_get([copy.path for copy in copies])
    sizes = {
        path: files.manifests_in(path, reading)[0].size_bytes
        for path, reading in readings.items()
        if reading.values
    }
    return [copy for copy in copies if sizes.get(copy.path) != copy.size_bytes]


def delete_unused(store: Store, inputs: Iterable[str]) -> int:
    """Delete all copies that are not among the `inputs` of jobs. Returns the number of files."""
    inputs = [path for path in inputs if may_read(path, FOLDER)]
    unused = [
        path
        for folder, paths in itertools.groupby(files.paths_under(store, FOLDER), _digest_folder)
        if not any(may_read(path, folder) for path in inputs)
        for path in paths
    ]
    file_transfer.for_each(lambda path: files.remove(store, path, purge=True), unused)
    return len(unused)


def _digest_folder(path: str) -> str:
    """
    >>> _digest_folder("/uploads/5f2d/books/emma.txt")
    '/uploads/5f2d'
    """
    return "/".join(path.split("/")[:3])


def _summary(uploaded: Sequence[Copy], there: int) -> str:
    """
    >>> _summary([Copy(Path("a"), "/uploads/1/a", 812, (812, 0))], 2)
    'uploaded 1 file of the input, 812 B; 2 files were in the store already'
    """
    parts = []
    if uploaded:
        size_bytes = sum(copy.size_bytes for copy in uploaded)
        number = show.number_of(len(uploaded), "file")
        parts.append(f"uploaded {number} of the input, {show.size(size_bytes)}")
    if there:
        were = "was" if there == 1 else "were"
        parts.append(f"{show.number_of(there, 'file')} {were} in the store already")
    return "; ".join(parts)


# Local files -------------------------------------------------------------------------------------


def _found(store: Store, given: Iterable[str]) -> list[str | _Group]:
    """The inputs in their order: paths for the cluster, and groups of local files."""
    has_files = functools.cache(lambda prefix: any(store.list(prefix)))
    found: list[str | _Group] = []
    seen: set[str] = set()
    for text in given:
        if not _is_local(
            text, lambda text: has_files(_literal_folder(text)) and _is_in(store, text)
        ):
            found.append(text)
        elif (group := _group(text, seen)).files:
            found.append(group)
            seen.update(map(real_path, group.files.values()))
    return found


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


def _group(given: str, seen: set[str]) -> _Group:
    """The files that a job reads if its input is this file, folder or glob, without those that it
    has `seen` in earlier inputs."""
    found = LocalSource().find(given, 1)
    new = (file for file in found if file.real_path not in seen)
    files = {file.name or Path(given).name: Path(file.path) for file in new}
    if Path(given).is_file():
        return _Group("", files, Path(given).name)
    folder, pattern = split_glob(given, os.path.lexists)
    name = Path(os.path.abspath(folder)).name  # noqa: PTH100  # a link keeps its own name
    return _Group(name, files, pattern if any(map(is_hidden, files)) else "")


def _version(file: Path) -> tuple[int, int]:
    status = file.stat()
    return status.st_size, status.st_mtime_ns


# The names of copies -----------------------------------------------------------------------------


def _copy_of(group: _Group, digests: Mapping[Path, str], equals: int = 0) -> str:
    """The folder in the store for the copies of a group. It holds no other group. `equals` counts
    the earlier groups with the same names and contents: a job would read a shared copy once."""
    lines = [group.name, *(f"{digests[file]} {name}" for name, file in group.files.items())]
    listing = "\0".join(lines) + "\0" * equals
    digest = hashlib.sha256(os.fsencode(listing)).hexdigest()[:DIGEST_DIGITS]
    return f"{FOLDER}/{digest}/{group.name}".rstrip("/")


def _digests(sizes: Mapping[Path, tuple[int, int]]) -> dict[Path, str]:
    digests: dict[Path, str] = {}

    def read(path: Path, report: files.Progress) -> None:
        digests[path] = file_transfer.digest(path, report)

    total_bytes = sum(size for size, _ in sizes.values())
    file_transfer.transfer("comparing input", total_bytes, read, sizes)
    return digests
