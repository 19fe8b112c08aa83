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

import mapreduce.data.inputs.delta_log as delta_log
import mapreduce.data.inputs.probes as probes
from dynamo.system import lookup
from mapreduce.data.inputs.delta_log import LOG, SIDECARS
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.sources import FolderSource, InputFile
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice, Source
from mapreduce.errors import InputMissing, JobError

UNCUT_BYTES = 1 << 62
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


def search_around(source: FolderSource, kind: Source, file: InputFile) -> "Search":
    """Return the search for an input, given any file below the input's folder."""
    if isinstance(source, LocalSource):
        return _LocalSearch(source.joined(file.path.removesuffix(file.name)))
    named = file.path.rsplit("/", file.name.count("/") + 1)[0] + "/"
    if file.real_path:  # a file:// URL
        return _LocalSearch(named.partition("://")[2])
    return Search(source, kind, named)


class Search:
    """A search for tables around `named`, the folder of an input or the start of its glob."""

    def __init__(self, source: FolderSource, kind: Source, named: str) -> None:
        self.named = named
        self._source = source
        self._kind = kind

    def path_of(self, file: InputFile) -> str:
        """Return the path of one of the input's files, spelled as `named` is."""
        return file.path

    def folder_of(self, file: InputFile) -> str:
        return self.path_of(file).rpartition("/")[0] + "/"

    def spellings(self, path: str) -> list[str]:
        """Return the forms of a path below `named` that can be compared with a table's files."""
        return [file_name(path)]

    def roots(self) -> list[str]:
        """Return the folders that the input covers, in the form of `spellings`."""
        return self.spellings(self.named)

    def tables(self, data: Iterable[InputFile], listed: Iterable[str]) -> Tables:
        """Return the tables that contain any of the `data` files.

        For a URL, `listed` are the folders in which the input's listing showed a log.
        """
        between = self._between(map(self.folder_of, data))
        if self._kind == "store" and len(between) > 1:
            logs = self.find(self.named, f"**/{LOG}/*")
            listed = {self.folder_of(file).removesuffix(f"{LOG}/") for file in logs}
        with_data = set(map(file_name, between))
        known = {folder for folder in listed if file_name(folder) in with_data}
        tables: Tables = {}
        for folder in sorted(known | self._to_probe(between), key=file_name):
            if probes.is_partition(folder) and folder.startswith(tuple(tables)):
                continue
            if table := self.table(folder, is_known=folder in known):
                tables[folder] = table
        return tables

    def _between(self, folders: Iterable[str]) -> set[str]:
        """Return `folders` and their parents, up to and including `named`."""
        between = {self.named}
        for folder in folders:
            while len(folder) > len(self.named) and folder not in between:
                between.add(folder)
                folder = folder[:-1].rpartition("/")[0] + "/"
        return between

    def _to_probe(self, between: set[str]) -> set[str]:
        """Return the folders that may contain a log although no listing has shown it."""
        is_listed = self._kind == "url" and not probes.is_web(self.named)  # a page may omit names
        return {*above(self.named), *([] if is_listed else [self.named])}

    def table(self, folder: str, *, is_known: bool = False) -> delta_log.Current | None:
        """Return the current version of the table in `folder`, or None if it has no log.

        If a listing has shown the log, `is_known` must be set, so that every error is raised.
        """
        look = functools.partial(self._source.names_in, f"{folder}{LOG}/")
        is_above = not folder.startswith(self.named)
        names = look() if is_known else probes.probe(look, self.named, is_above=is_above)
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
            files = {file.name: file for file in self._source.find(f"{folder}{LOG}/", UNCUT_BYTES)}
        except InputMissing as error:
            raise _incomplete(folder, str(error)) from error
        if has_sidecars:  # the replay fails if it needs a sidecar file that is missing
            sidecars = self._find(f"{folder}{LOG}/{SIDECARS}/")
            files |= {f"{SIDECARS}/{file.name}": file for file in sidecars}
        return files

    def find(self, folder: str, pattern: str) -> list[InputFile]:
        """Probe a folder for the files that match `pattern`."""
        look = functools.partial(self._find, folder + pattern)
        return probes.probe(look, self.named, is_above=not folder.startswith(self.named)) or []

    def _find(self, path: str) -> list[InputFile]:
        try:
            return list(self._source.find(path, UNCUT_BYTES))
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
        """The real path of each folder that is a link, and of `named`."""
        self._replayed: dict[str, delta_log.Current] = {}
        """The tables that have been read, by their real paths."""

    def path_of(self, file: InputFile) -> str:
        return self.named + file.name

    def spellings(self, path: str) -> list[str]:
        links = self._between([path.rpartition("/")[0] + "/"]) & self._targets.keys()
        return [path, *(self._targets[link] + path.removeprefix(link) for link in sorted(links))]

    def roots(self) -> list[str]:
        return [self.named, *self._targets.values()]

    def _to_probe(self, between: set[str]) -> set[str]:
        links = (path for path in between if path == self.named or lookup.is_symlink(path[:-1]))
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
