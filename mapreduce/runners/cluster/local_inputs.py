"""Decides which inputs of a cluster job are on this machine, and lists their files."""

import functools
import glob
import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from dynamo.errors import RequestError
from dynamo.store import MemoryStore, Store
from dynamo.system import lookup
from mapreduce.data.formats import hive
from mapreduce.data.inputs import find, lake_tables
from mapreduce.data.inputs.hidden_files import Overlooked
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.naming import for_fnmatch, split_glob
from mapreduce.data.inputs.own_outputs import marked
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.inputs.sources import InputFile, partitioned
from mapreduce.data.inputs.store import StoreSource, paths_of
from mapreduce.data.locations import is_open_file, is_scan, source_of, with_home
from mapreduce.data.slices import InputSpec, Slice
from mapreduce.errors import InputMissing, JobError


class Group(NamedTuple):
    """The local files of one input."""

    folder: str | None
    """The name of the local folder; None for a single file."""
    files: dict[str, Path]
    """The files by their names in the folder, in the order in which a job reads them."""
    listed: dict[str, InputFile]
    """The metadata of each file, under the same names as in `files`."""
    partitions: tuple[str, ...]
    """The partition folders in the input's path above the folder or file, such as year=2024."""


def select_local(store: Store, paths: Iterable[str]) -> list[str]:
    """Return the inputs that are on this machine rather than in the store.

    Raises `InputMissing` if an input is in neither place, and `RequestError` if it is in both.
    """
    has_files = functools.cache(lambda prefix: any(store.list(prefix, limit=1)))

    def is_in_store(path: str) -> bool:
        return has_files(_literal_folder(path)) and _is_in(store, path)

    return [path for path in paths if _is_local(path, is_in_store)]


def _is_local(path: str, is_in_store: Callable[[str], bool]) -> bool:
    """Return True for local files, and False for store paths, keys, ranges and URLs."""
    if source_of("store", path) in ("url", "key", "range") or is_scan(path):
        return False
    if is_open_file(path):
        raise RequestError(
            f"{path!r} can be read only once: store it first, as in `dynamo put - /input.txt`"
        )
    is_there = path.startswith("/") and is_in_store(path)
    local = with_home(path)
    exists = lookup.is_visible if is_there else lookup.lexists
    is_here = exists(local) or any(glob.iglob(for_fnmatch(local), recursive=True))  # noqa: PTH207
    if is_here and is_there:
        raise RequestError(
            f"{path!r} is on this machine and in the store: write {os.path.relpath(path)!r} for "
            f"the local path, or --input {path} for the path in the store"
        )
    if not is_here and not is_there:
        places = "there is no such local file or folder"
        rest = "none in the store" if path.startswith("/") else "paths in the store begin with /"
        raise InputMissing(path, f"{places}, and {rest}")
    return is_here


def _literal_folder(path: str) -> str:
    """Return the deepest folder of a path that contains no wildcard.

    >>> _literal_folder("/books/emma.txt"), _literal_folder("/logs/*/may.txt")
    ('/books/', '/logs/')
    """
    return re.split(r"[*?\[]", path, maxsplit=1)[0].rpartition("/")[0] + "/"


def _is_in(store: Store, path: str) -> bool:
    try:
        return bool(paths_of(store, path))
    except InputMissing:
        return lake_tables.empty_table(StoreSource(store), "store", path) is not None


def groups(paths: Iterable[str]) -> dict[str, Group]:
    """Return the files of each input. Raises `JobError` if hidden data would not be uploaded."""
    overlooked = Overlooked()
    by_input = {path: group(path, overlooked) for path in paths}
    overlooked.check(file for entry in by_input.values() for file in entry.listed.values())
    return by_input


def group(path: str, overlooked: Overlooked | None = None) -> Group:
    """Return the files that a job reads if its input is this file, folder or glob."""
    path = with_home(path)
    # The format is unknown here, and "parquet" looks for a table around files with any name.
    spec = InputSpec(path, "parquet")
    inputs = (overlooked or Overlooked()).listed(
        path, lambda: find("local", spec, MemoryStore(), 1, task_per_file=False)
    )
    slices = (Slice(file.path, 0, file.size_bytes, source="local") for file in inputs)
    listed = {
        file.name or Path(path).name: file._replace(is_output=part.is_output)
        for file, part in zip(inputs, marked(slices, [spec], Sources(MemoryStore())), strict=True)
    }
    files = {name: Path(file.path) for name, file in listed.items()}
    top, _ = split_glob(path, lookup.lexists)
    partitions = tuple(name for name in Path(top).parent.parts if hive.columns_in(f"{name}/"))
    if lookup.is_file(path):
        return Group(None, files, listed, partitions)
    name = Path(os.path.abspath(top)).name  # noqa: PTH100  # a link keeps its name
    return Group(name, files, listed, partitions)


def check_partition_links(spec: InputSpec) -> None:
    """Raise `JobError` if an input's partition filter chooses a file only through a link.

    A file is uploaded under one name, so the cluster would find no such partition.
    """
    try:
        files = list(LocalSource().find(with_home(spec.path), 1))
    except InputMissing:  # the input is in the store, or is a table without data files
        return
    is_chosen = hive.chooser(spec.partitions, partitioned(spec, files))
    for file in files:
        if (alias := file.chosen_alias(is_chosen)) and not is_chosen(file.path):
            raise JobError(
                f"`partitions` chooses {str(Path(alias.path).parent)!r}, but links are not "
                f"uploaded: choose the values of its target, {str(Path(file.path).parent)!r}"
            )
