"""Decides which inputs of a cluster job are on this machine, and lists their files."""

import functools
import glob
import logging
import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from dynamo.errors import RequestError
from dynamo.store import Store
from mapreduce.data.inputs import lake_tables, overlooked
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.inputs.sources import InputFile
from mapreduce.data.inputs.store import StoreSource, paths_of
from mapreduce.data.locations import KEYS, RANGE, is_open_file, is_scan, is_url
from mapreduce.errors import InputMissing

log = logging.getLogger(__name__)


class Group(NamedTuple):
    """The local files of one input."""

    folder: str | None
    """The name of the local folder; None for a single file."""
    files: dict[str, Path]
    """The files by their names in the folder, in the order in which a job reads them."""
    listed: dict[str, InputFile]
    """The metadata of each file, under the same names as in `files`."""


def among(store: Store, given: Iterable[str]) -> list[str]:
    """Return the inputs that are on this machine rather than in the store.

    Raises `InputMissing` if an input is in neither place, and `RequestError` if it is in both.
    """
    has_files = functools.cache(lambda prefix: any(store.list(prefix, limit=1)))

    def is_in_store(text: str) -> bool:
        return has_files(_literal_folder(text)) and _is_in(store, text)

    return [text for text in given if _is_local(text, is_in_store)]


def _is_local(given: str, is_in_store: Callable[[str], bool]) -> bool:
    """Return True for local files, and False for store paths, keys, ranges and URLs."""
    if is_url(given) or is_scan(given) or given.startswith((KEYS, RANGE)):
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


def groups(given: Iterable[str]) -> dict[str, Group]:
    """Return the files of each input, and warn about hidden files, which are not uploaded."""
    with overlooked.collected() as hidden:
        found = {text: group(text) for text in given}
    for text in hidden.warnings(str(file) for one in found.values() for file in one.files.values()):
        log.warning("%s", text)
    return found


def group(given: str) -> Group:
    """Return the files that a job reads if its input is this file, folder or glob."""
    found = lake_tables.find(LocalSource(), "local", given, 1, is_parquet=True)
    # Warn here: tasks can't recognize a table format, because only its data files are uploaded.
    if found and found[0].table_format:
        log.warning("%s: %s", given, lake_tables.warning(found[0].table_format))
    listed = {file.name or Path(given).name: file for file in found}
    files = {name: Path(file.path) for name, file in listed.items()}
    if Path(given).is_file():
        return Group(None, files, listed)
    folder, _ = split_glob(given, os.path.lexists)
    name = Path(os.path.abspath(folder)).name  # noqa: PTH100  # a link keeps its name
    return Group(name, files, listed)
