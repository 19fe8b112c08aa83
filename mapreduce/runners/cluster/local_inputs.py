"""Tells the local inputs of a job for a cluster from the others, and finds their files."""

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
    """By the same names."""


def among(store: Store, given: Iterable[str]) -> list[str]:
    """The inputs that are local. Raises `RequestError` if one is missing, or in both places."""
    has_files = functools.cache(lambda prefix: any(store.list(prefix, limit=1)))

    def is_in_store(text: str) -> bool:
        return has_files(_literal_folder(text)) and _is_in(store, text)

    return [text for text in given if _is_local(text, is_in_store)]


def _is_local(given: str, is_in_store: Callable[[str], bool]) -> bool:
    """True for local files; False for a path or keys in the store, and for a URL."""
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
    """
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
    """The `group` of each input. Warns of hidden files, which the cluster will never see."""
    with overlooked.collected() as hidden:
        found = {text: group(text) for text in given}
    for text in hidden.warnings(str(file) for one in found.values() for file in one.files.values()):
        log.warning("%s", text)
    return found


def group(given: str) -> Group:
    """The files that a job reads if its input is this file, folder or glob."""
    found = lake_tables.find(LocalSource(), "local", given, 1, is_parquet=True)
    if found and found[0].table_format:  # the tasks can't tell, as only these files are uploaded
        log.warning("%s: %s", given, lake_tables.warning(found[0].table_format))
    listed = {file.name or Path(given).name: file for file in found}
    files = {name: Path(file.path) for name, file in listed.items()}
    if Path(given).is_file():
        return Group(None, files, listed)
    folder, _ = split_glob(given, os.path.lexists)
    name = Path(os.path.abspath(folder)).name  # noqa: PTH100  # a link keeps its name
    return Group(name, files, listed)
