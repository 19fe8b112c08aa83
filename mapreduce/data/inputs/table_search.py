"""Finds the Delta tables that an input's files belong to.

A table is a folder with a `_delta_log`. We look in every folder between the input's folder and a
data file. Above the input, we climb only through `name=value` folders, so any other subfolder
of a table is read as plain files if it is the input. For a local symbolic link, we also climb
from the link's target.

All folder paths end with a slash.
"""

import functools
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import PurePath
from typing import TYPE_CHECKING, cast

import mapreduce.data.inputs.delta_log as delta_log
import mapreduce.data.inputs.probes as probes
from dynamo.system import lookup
from mapreduce.data.inputs.delta_log import LOG, SIDECARS
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.sources import FolderSource, InputFile
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice, Source
from mapreduce.errors import InputMissing, JobError

if TYPE_CHECKING:
    from mapreduce.data.inputs.store import StoreSource

_UNCUT_BYTES = 1 << 62
"""A split size for `find` that exceeds every file's size."""
_LAST_FOLDER = re.compile(r"(?<=[^/]/)[^/]+/\Z")

Tables = dict[str, delta_log.Current]
"""Maps the folder of each Delta table to the table's current version."""


def above(folder: str) -> Iterator[str]:
    """Yield the parent of `folder`, and so on, for as long as the child is a partition folder.

    >>> list(above("s3://lake/sales/year=2024/town=Rome/"))
    ['s3://lake/sales/year=2024/', 's3://lake/sales/']
    """
    while probes.is_partition(folder) and (last := _LAST_FOLDER.search(folder)):
        yield (folder := folder[: last.start()])


def without_partitions(folder: str) -> str:
    return [folder, *above(folder)][-1]


def search_around(source: FolderSource, kind: Source, file: InputFile) -> "Search":
    """Return the search for an input, given any file below the input's folder."""
    if isinstance(source, LocalSource):
        return _LocalSearch(source.joined(file.path.removesuffix(file.name)))
    named = file.path.rsplit("/", file.name.count("/") + 1)[0] + "/"
    if file.real_path:  # a file:// URL
        return _LocalSearch(named.partition("://")[2])
    return Search(source, kind, named)


class Search:
    """A search for tables around the folder that an input names, or in which its glob begins."""

    def __init__(self, source: FolderSource, kind: Source, input_folder: str) -> None:
        self.input_folder = input_folder
        self._source = source
        self._kind = kind

    def path_of(self, file: InputFile) -> str:
        """Return the path of one of the input's files, spelled as `input_folder` is."""
        return file.path

    def folder_of(self, file: InputFile) -> str:
        return self.path_of(file).rpartition("/")[0] + "/"

    def spellings(self, path: str) -> list[str]:
        """Return the forms of a path below the input that can be compared with a table's files."""
        return [file_name(path)]

    def roots(self) -> list[str]:
        """Return the folders that the input covers, in the form of `spellings`."""
        return self.spellings(self.input_folder)

    def tables(self, data: Iterable[InputFile], with_logs: Iterable[str]) -> Tables:
        """Return the tables that contain any of the `data` files.

        For a URL, `with_logs` are the folders in which the input's listing showed a log.
        """
        data_folders = set(map(self.folder_of, data))
        between = self._folders_between(data_folders)
        if self._kind == "store" and len(between) > 1:
            with_logs = cast("StoreSource", self._source).folders_with_logs(self.input_folder)
        comparable = set(map(file_name, between))
        known = {folder for folder in with_logs if file_name(folder) in comparable}
        tables: Tables = {}
        for folder in sorted(known | self._to_probe(data_folders), key=file_name):
            if probes.is_partition(folder) and folder.startswith(tuple(tables)):
                continue
            if table := self.table(folder, is_known=folder in known):
                tables[folder] = table
        return tables

    def _folders_between(self, folders: Iterable[str]) -> set[str]:
        """Return `folders` and their parents, up to and including the input's folder."""
        between = {self.input_folder}
        for folder in folders:
            while len(folder) > len(self.input_folder) and folder not in between:
                between.add(folder)
                folder = folder[:-1].rpartition("/")[0] + "/"
        return between

    def _to_probe(self, data_folders: set[str]) -> set[str]:
        """Return the folders that may contain a log although no listing has shown it."""
        folders = set(above(self.input_folder))
        if probes.is_web(self.input_folder):  # a folder's page may omit the log
            return folders | {self.input_folder, *map(without_partitions, data_folders)}
        return folders if self._kind == "url" else folders | {self.input_folder}

    def table(self, folder: str, *, is_known: bool = False) -> delta_log.Current | None:
        """Return the current version of the table in `folder`, or None if it has no log.

        If a listing has shown the log, `is_known` must be set, so that every error is raised.
        """
        look = functools.partial(self._source.names_in, f"{folder}{LOG}/")
        is_above = not folder.startswith(self.input_folder)
        names = (
            look() if is_known else probes.probe(look, self.input_folder, may_be_refused=is_above)
        )
        if names is None and is_known:
            raise _incomplete(folder, "it was listed, but is not found")
        if not (names and any(map(delta_log.is_entry, names))):
            return None
        files = self.log_files(folder, has_sidecars=SIDECARS in names)
        log = {name: functools.partial(self._read, file) for name, file in files.items()}
        return delta_log.current(folder.rstrip("/"), log)

    def log_files(self, folder: str, *, has_sidecars: bool = False) -> dict[str, InputFile]:
        """Return the files of a log that exists, by their paths in the log's folder."""
        try:
            files = {file.name: file for file in self._source.find(f"{folder}{LOG}/", _UNCUT_BYTES)}
        except InputMissing as error:
            raise _incomplete(folder, str(error)) from error
        if has_sidecars:  # the replay fails if it needs a sidecar file that is missing
            sidecars = self._find(f"{folder}{LOG}/{SIDECARS}/")
            files |= {f"{SIDECARS}/{file.name}": file for file in sidecars}
        return files

    def probe(self, folder: str, pattern: str) -> list[InputFile]:
        """Return the files in a folder that match `pattern`; none after an error to be ignored."""
        look = functools.partial(self._find, folder + pattern)
        is_above = not folder.startswith(self.input_folder)
        return probes.probe(look, self.input_folder, may_be_refused=is_above) or []

    def _find(self, path: str) -> list[InputFile]:
        try:
            return list(self._source.find(path, _UNCUT_BYTES))
        except InputMissing:
            return []

    def _read(self, file: InputFile) -> Iterator[bytes]:
        size_bytes = file.size_bytes
        kind = self._kind
        part = Slice(file.path, 0, size_bytes, version=file.version, source=kind, splittable=False)
        self._source.prepare([part])
        return self._source.read(part, 0, size_bytes)


class _LocalSearch(Search):
    """A search on the local disk, where probes are cheap and folders may be symbolic links."""

    def __init__(self, folder: str) -> None:
        # After a link, ".." does not lead to the parent that the path shows.
        is_direct = os.pardir not in PurePath(folder).parts
        absolute = os.path.abspath(folder) if is_direct else lookup.real_path(folder)  # noqa: PTH100
        super().__init__(LocalSource(), "local", _with_slash(absolute))
        self._targets: dict[str, str] = {}
        """The real path of each folder that is a link, and of the input's folder."""
        self._replayed: dict[str, delta_log.Current] = {}
        """The tables that have been read, by their real paths."""

    def path_of(self, file: InputFile) -> str:
        return self.input_folder + file.name

    def spellings(self, path: str) -> list[str]:
        links = self._folders_between([path.rpartition("/")[0] + "/"]) & self._targets.keys()
        return [path, *(self._targets[link] + path.removeprefix(link) for link in sorted(links))]

    def roots(self) -> list[str]:
        return [self.input_folder, *self._targets.values()]

    def _to_probe(self, data_folders: set[str]) -> set[str]:
        between = self._folders_between(data_folders)
        links = (
            path for path in between if path == self.input_folder or lookup.is_symlink(path[:-1])
        )
        self._targets = {link: _with_slash(lookup.real_path(link)) for link in links}
        return between.union(*map(above, self.roots()))

    def table(self, folder: str, *, is_known: bool = False) -> delta_log.Current | None:
        if self._replayed and (table := self._replayed.get(lookup.real_path(folder))):
            return table
        if table := super().table(folder, is_known=is_known):
            self._replayed[lookup.real_path(folder)] = table
        return table


def _with_slash(folder: str) -> str:
    return folder.rstrip("/") + "/"


def _incomplete(folder: str, reason: str) -> JobError:
    return JobError(
        f"the log of the Delta table {folder.rstrip('/')!r} can't be read ({reason}): without it "
        "the job would read deleted rows, so restore the log or run the job again"
    )
