"""Tables whose folders keep the files of older versions: Delta Lake, Apache Iceberg and Hudi.

In a Delta table, a folder or glob selects only the current version's files (`delta_log`).
All files of Iceberg and Hudi tables are read, with a warning. An input that names a single
file is read as a plain file. A Delta table without data files is an input without rows:
see `Slice.stand_in`.

A table is recognized by its metadata, which we look for in the input's folder and in the
folders of its Parquet files. A folder such as tenant=north may be a partition or a table,
so we check both that folder and its parents.

If deltalake is installed, the columns of a Delta table without rows are taken from its log.
"""

import functools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

import mapreduce.data.inputs.delta_log as delta_log
import mapreduce.data.inputs.uploads as uploads
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.naming import WILDCARDS
from mapreduce.data.inputs.sources import InputFile, InputSource
from mapreduce.data.locations import file_name, is_url, links
from mapreduce.data.slices import Slice, Source
from mapreduce.errors import InputMissing, JobError

_PARTITIONS = re.compile(r"(?<=[^/]/)([^/]+=[^/]*/)+\Z")
_UNCUT_BYTES = 1 << 62


def find(
    source: InputSource, kind: Source, path: str, split_bytes: int, *, is_parquet: bool
) -> list[InputFile]:
    """List an input's files, leaving out those that a Delta table has removed.

    `is_parquet` means that any file may be Parquet, whatever its extension.
    """
    try:
        files = _current_files(source, kind, path, split_bytes, is_parquet)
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
    try:
        log = {
            file.name: file for file in source.find(f"{path.rstrip('/')}/_delta_log/", _UNCUT_BYTES)
        }
    except JobError:  # a web server may answer "forbidden" for a missing path
        return None
    table = log and _Tables(source, kind, next(iter(log.values()))).delta(f"{path.rstrip('/')}/")
    if not table or table.files:
        return None
    entry = log.get(table.last_entry)
    return [entry._replace(stand_in=table.stand_in)] if entry and table.stand_in else []


def _may_have_tables(kind: Source, path: str) -> bool:
    is_chained = is_url(path) and len(links(path)) > 1
    return not (kind in ("key", "range", "scan") or is_chained or uploads.is_list(path))


def _current_files(
    source: InputSource, kind: Source, path: str, split_bytes: int, is_parquet: bool
) -> list[InputFile]:
    files = list(source.find(path, split_bytes))
    data = [file for file in files if file.name and (is_parquet or file.name.endswith(".parquet"))]
    if not data or not _may_have_tables(kind, path):
        return files
    tables = _Tables(source, kind, data[0])
    folders = {tables.top, *(_without_partitions(tables.folder_of(file)) for file in data)}
    if deltas := tables.deltas(folders, data):
        # List again, because a commit may have added files since the first listing.
        return tables.current(path, list(source.find(path, split_bytes)), deltas)
    other = tables.other_format(folders)
    return [file._replace(table_format=other) for file in files] if other else files


def warning(table_format: str) -> str:
    """Return the warning that an Iceberg or Hudi table's obsolete files are read too."""
    return (
        f"the input is in a table of Apache {table_format}, and all its files are read, so deleted "
        "and replaced rows may be among the records: have Spark write the current rows as plain "
        "Parquet files, and read those"
    )


def _without_partitions(folder: str) -> str:
    """Strip trailing partition folders from a path.

    >>> _without_partitions("s3://lake/sales/year=2024/town=Rome/")
    's3://lake/sales/'
    """
    return _PARTITIONS.sub("", folder)


def _partitions_around(folder: str) -> Iterator[str]:
    """Yield `folder` and its parents for as long as they are partition folders.

    >>> list(_partitions_around("/lake/a=1/b=2/"))
    ['/lake/a=1/b=2/', '/lake/a=1/']
    """
    while _PARTITIONS.search(folder):
        yield folder
        folder = folder[:-1].rpartition("/")[0] + "/"


class _Tables:
    """Finds Delta, Iceberg and Hudi tables in and above an input's folders.

    `file` is any file of the input. All folder paths end with a slash.
    """

    def __init__(self, source: InputSource, kind: Source, file: InputFile) -> None:
        self._source = source
        self._kind = kind
        self._file = file
        self._named = self._path_of(file).rsplit("/", file.name.count("/") + 1)[0] + "/"
        """The folder that the input names, or in which its glob begins."""
        self.top = _without_partitions(self._named)

    def folder_of(self, file: InputFile) -> str:
        return self._path_of(file).rpartition("/")[0] + "/"

    def _path_of(self, file: InputFile) -> str:
        source = self._source
        return source.absolute(file.path) if isinstance(source, LocalSource) else file.path

    def deltas(
        self, folders: Collection[str], data: Sequence[InputFile]
    ) -> dict[str, delta_log.Current]:
        """Return the Delta tables in `folders` or in partition folders of the `data` files."""
        tables = {folder: table for folder in sorted(folders) if (table := self.delta(folder))}
        for folder in sorted(self._partitions_to_try(data, tuple(tables))):
            if not folder.startswith(tuple(tables)) and (table := self.delta(folder)):
                tables[folder] = table
        return tables

    def _partitions_to_try(self, data: Sequence[InputFile], known: tuple[str, ...]) -> set[str]:
        """Return the partition folders that may be Delta tables, outside the `known` tables."""
        # Probing a remote folder costs a request, so remote partitions below the input's
        # folder are searched with a glob instead.
        folders = {path for path in map(self.folder_of, data) if not path.startswith(known)}
        around = {path for folder in folders for path in _partitions_around(folder)}
        below = {path for path in around if len(path) > len(self._named) and self._kind != "local"}
        roots = {max(_without_partitions(path), self._named, key=len) for path in below}
        logs = (log for root in roots for log in self._find(root, "**/_delta_log/*"))
        return (around - below) | {self.folder_of(log).removesuffix("_delta_log/") for log in logs}

    def delta(self, folder: str) -> delta_log.Current | None:
        files = {file.name: file for file in self._find(folder, "_delta_log/")}
        if any(".checkpoint." in name for name in files):
            sidecars = self._find(folder, f"_delta_log/{delta_log.SIDECARS}/")
            files |= {f"{delta_log.SIDECARS}/{file.name}": file for file in sidecars}
        log = {name: functools.partial(self._read, file) for name, file in files.items()}
        return delta_log.current(folder.rstrip("/"), log)

    def current(
        self, input_path: str, files: Sequence[InputFile], deltas: Mapping[str, delta_log.Current]
    ) -> list[InputFile]:
        """Filter an input's `files`, dropping those not in their Delta table's current version."""
        tables = tuple(map(file_name, deltas))
        wanted = {
            table + name: version.columns
            for table, version in zip(tables, deltas.values())
            for name in version.files
        }
        paths = [file_name(self._path_of(file)) for file in files]
        named = file_name(self._named)
        is_glob = any(input_path.count(char) > named.count(char) for char in WILDCARDS)
        missing = sorted(path for path in wanted.keys() - paths if path.startswith(named))
        if missing and not is_glob:
            raise JobError(
                f"the current version of a Delta table has the file {missing[0]!r}, which is "
                "missing or hidden: restore it, or repair the table with FSCK REPAIR TABLE"
            )
        return [
            file._replace(delta_columns=wanted.get(path))
            for file, path in zip(files, paths)
            if path in wanted or not path.startswith(tables)
        ]

    def other_format(self, folders: Collection[str]) -> str:
        """Return "Hudi" or "Iceberg" if the input is in such a table, and otherwise ""."""
        markers = (self.top, ".hoodie/"), (self.folder_of(self._file), ".hoodie_partition_metadata")
        if any(self._find(folder, name) for folder, name in markers):
            return "Hudi"
        tables = (folder.removesuffix("data/") for folder in folders if folder.endswith("/data/"))
        is_iceberg = any(self._find(table, "metadata/*.metadata.json*") for table in tables)
        return "Iceberg" if is_iceberg else ""

    def _find(self, folder: str, name: str) -> list[InputFile]:
        try:
            return list(self._source.find(folder + name, _UNCUT_BYTES))
        except InputMissing:
            return []
        except JobError:
            # A web server may answer "forbidden" for a missing path, and the user may lack
            # permission to list the input's parent folders.
            if folder.startswith(("http://", "https://")) or not folder.startswith(self._named):
                return []
            raise

    def _read(self, file: InputFile) -> Iterator[bytes]:
        size_bytes = file.size_bytes
        kind = self._kind
        part = Slice(file.path, 0, size_bytes, version=file.version, source=kind, splittable=False)
        self._source.prepare([part])
        return self._source.read(part, 0, size_bytes)
