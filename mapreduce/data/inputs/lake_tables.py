"""Tables whose folders keep the files of older versions: Delta Lake, Apache Iceberg and Hudi.

In a Delta table, a folder or glob selects only the current version's files (`delta_log`).
Iceberg and Hudi tables are refused, because their metadata can't be read. An input that names a
single file is read as a plain file. A Delta table without data files is an input without rows:
see `Slice.stand_in`.

A table is recognized by its metadata (`table_search`).

If deltalake is installed, the columns of a Delta table without rows are taken from its log.
"""

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, cast

import mapreduce.data.inputs.uploads as uploads
from mapreduce.data.inputs.naming import glob_in, matches
from mapreduce.data.inputs.sources import FolderSource, InputFile, InputSource
from mapreduce.data.inputs.table_search import Search, Tables, search_around, without_partitions
from mapreduce.data.locations import file_name, is_url, links
from mapreduce.data.slices import InputSpec, Source
from mapreduce.errors import InputMissing, JobError

if TYPE_CHECKING:
    from mapreduce.data.inputs.url import UrlSource

_CACHES = frozenset(["simplecache", "filecache", "blockcache", "cached"])
"""The fsspec protocols that show the files of another URL unchanged, unlike an archive."""
_HUDI_FILE = re.compile(r"_\d+-\d+-\d+_\d{14,17}\.parquet\Z")
"""Matches the write token and the commit time with which the name of Hudi's data files ends."""


def find(source: InputSource, kind: Source, spec: InputSpec, split_bytes: int) -> list[InputFile]:
    """List an input's files, leaving out those that a Delta table has removed.

    Raises `JobError` if the input has files of an Iceberg or Hudi table.
    """
    path = spec.path
    if not _may_have_tables(kind, path):
        return list(source.find(path, split_bytes))
    try:
        files = _current_files(cast(FolderSource, source), kind, spec, split_bytes)
    except InputMissing:
        if (empty := empty_table(source, kind, path)) is None:
            raise
        return empty
    return files or empty_table(source, kind, path) or []


def empty_table(source: InputSource, kind: Source, path: str) -> list[InputFile] | None:
    """Return the input files for a Delta table without data files; None for any other path.

    The list contains a stand-in file with the table's schema if one is available.
    """
    if not _may_have_tables(kind, path):
        return None
    folder = (path or ".").rstrip("/") + "/"
    search = Search(cast(FolderSource, source), kind, folder)
    table = search.table(folder)
    if not table or table.files:
        return None
    if not table.stand_in:
        return []
    return [search.log_files(folder)[table.last_entry]._replace(stand_in=table.stand_in)]


def _may_have_tables(kind: Source, path: str) -> bool:
    is_in_archive = is_url(path) and not _CACHES.issuperset(links(path)[:-1])
    return not (kind in ("key", "range", "scan") or is_in_archive or uploads.is_list(path))


def _current_files(
    source: FolderSource, kind: Source, spec: InputSpec, split_bytes: int
) -> list[InputFile]:
    path = spec.path
    is_parquet = spec.format.startswith("parquet")  # then the extensions don't matter
    if kind == "url":
        found, with_logs = cast("UrlSource", source).find_with_logs(path, split_bytes)
    else:
        found, with_logs = source.find(path, split_bytes), []
    files = list(found)
    data = [file for file in files if file.name and (is_parquet or file.name.endswith(".parquet"))]
    if not data:
        return files
    search = search_around(source, kind, data[0])
    if tables := search.tables(data, with_logs):
        data_paths = {file.path for file in data}
        # List again, because a commit may have added files since the first listing.
        files = _without_removed(search, path, list(source.find(path, split_bytes)), tables)
        data = [file for file in files if file.delta_columns is None and file.path in data_paths]
    if data and not spec.has_old_rules and (table_format := _other_format(search, data)):
        raise JobError(
            f"the input {path!r} has files of an Apache {table_format} table, whose metadata jobs "
            "can't read, so deleted and replaced rows would come back: have Spark write the "
            "current rows as plain Parquet files, and read those. If the table has only been "
            "appended to, name each of its data files as an input"
        )
    return files


def _without_removed(
    search: Search, input_path: str, files: Sequence[InputFile], tables: Tables
) -> list[InputFile]:
    """Drop the `files` that are in a table's folder, but not in its current version."""
    folders = tuple(map(file_name, tables))
    wanted = {
        folder + name: table.columns
        for folder, table in zip(folders, tables.values())
        for name in table.files
    }
    current = []
    missing = set(wanted)
    for file in files:
        paths = search.spellings(search.path_of(file))
        missing.difference_update(paths)
        if path := next(filter(wanted.__contains__, paths), None):
            current.append(file._replace(delta_columns=wanted[path]))
        elif not any(path.startswith(folders) for path in paths):
            current.append(file)
    if lost := _selected(search, input_path, missing):
        raise JobError(
            f"the current version of a Delta table has the file {min(lost)!r}, which is "
            "missing or hidden: restore it, or repair the table with FSCK REPAIR TABLE"
        )
    return current


def _selected(search: Search, input_path: str, paths: Iterable[str]) -> list[str]:
    """Return the `paths` that the input would select if they existed."""
    roots = search.roots()
    if not (pattern := glob_in(file_name(input_path), roots[0])):
        return [path for path in paths if path.startswith(tuple(roots))]
    below = (path for path in paths if path.startswith(roots[0]))
    return [path for path in below if matches(pattern, path.removeprefix(roots[0]))]


def _other_format(search: Search, data: Sequence[InputFile]) -> str:
    """Return "Hudi" or "Iceberg" if the `data` files are in such a table, and otherwise ""."""
    top = without_partitions(search.input_folder)
    suspect = next((file for file in data if _HUDI_FILE.search(file.name)), data[0])
    markers = (top, ".hoodie/"), (search.folder_of(suspect), ".hoodie_partition_metadata")
    if any(search.probe(folder, name) for folder, name in markers):
        return "Hudi"
    folders = {top, *map(without_partitions, set(map(search.folder_of, data)))}
    # Iceberg may put hashed folders between its folder "data" and the partitions.
    cuts = {folder[: folder.rfind("/data/") + 1] for folder in folders if "/data/" in folder}
    tables = (table for table in sorted(cuts) if len(f"{table}data/") >= len(top))
    is_iceberg = any(search.probe(table, "metadata/*.metadata.json*") for table in tables)
    return "Iceberg" if is_iceberg else ""
