"""Reads a Delta table's log to find the data files of its current version.

    _delta_log/VERSION.json                        a commit: a line of JSON for each action
    _delta_log/VERSION.checkpoint[.I.N].parquet    all actions in effect at that version

Source: PROTOCOL.md of github.com/delta-io/delta. The deltalake package replays a local copy
of the log, so a table may be anywhere we can read, and needs no further credentials.
Without deltalake, only logs that never removed a file are supported.
"""

import importlib
import importlib.util
import json
import re
import tempfile
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote

from dynamo.errors import DynamoError
from mapreduce.data.formats import hive
from mapreduce.data.slices import Slice
from mapreduce.errors import JobError

Log = Mapping[str, Callable[[], Iterable[bytes]]]
"""The name of each file in the folder `_delta_log` -> a function that reads it."""

LOG = "_delta_log"
SIDECARS = "_sidecars"
"""The log's subfolder for sidecar files, which hold some of a checkpoint's actions."""
_COMMIT = re.compile(r"\d{20}\.json")
_CHECKPOINT = re.compile(r"(\d{20})\.checkpoint(?:\.\d{10}\.(\d{10})|\.[-\w]{36})?\.(parquet|json)")
_READER_VERSION = 3
_KNOWN_FEATURES = frozenset(
    ["timestampNtz", "v2Checkpoint", "vacuumProtocolCheck", "variantType", "variantType-preview"]
) | {"columnMapping", "deletionVectors"}
"""Delta reader features that a table may declare.

Column mapping and deletion vectors change what a data file means, so `_unmet_need` refuses
a table that actually uses them. The other features are harmless.
"""
_COPY = "have Spark or deltalake write its rows as plain Parquet files, and read those"


class _File(NamedTuple):
    """A data file, as described by its latest `add` action in the Delta log."""

    uri: str
    partition_values: Mapping[str, str | None]
    has_deletion_vector: bool

    @classmethod
    def from_action(cls, add: Mapping[str, Any]) -> "_File":
        values = dict(add.get("partitionValues") or ())
        return cls(add["path"], values, bool(add.get("deletionVector")))

    @property
    def path(self) -> str:
        """The decoded path, which is relative to the table's folder if the file is inside it."""
        return unquote(self.uri)


class _Version(NamedTuple):
    """A Delta table's files, protocol and metadata after its log has been replayed."""

    files: Collection[_File]
    reader_version: int
    features: Collection[str]
    configuration: Mapping[str, str]
    partition_columns: Collection[str]
    columns: Collection[str]
    stand_in: bytes = b""


class Current(NamedTuple):
    """The current version of a table."""

    files: set[str]
    """The paths of the data files, relative to the table's folder."""
    columns: tuple[str, ...]
    """The table's columns whose names begin with _; see `Slice.delta_columns`."""
    stand_in: bytes
    """An empty Parquet file with the table's schema, to read if it has no data files.

    It is b"" if the table has data files or deltalake is not installed.
    """
    last_entry: str
    """The name of the log's last file."""


def is_entry(name: str) -> bool:
    """Return whether a file in the log's folder is a commit or a checkpoint."""
    return bool(_COMMIT.fullmatch(name) or _CHECKPOINT.fullmatch(name))


def tables_among(paths: Iterable[str]) -> set[str]:
    """Return the folders in which a listing shows a log. Folders' paths end with a slash.

    >>> tables_among(["/t/_delta_log/", "/t/a.parquet", "/u/_delta_log"])
    {'/t/'}
    """
    inside = f"/{LOG}/"
    return {path[: path.rindex(inside) + 1] for path in paths if inside in path}


def current(table: str, log: Log) -> Current | None:
    """Return the current version of the Delta table in folder `table`, or None for an empty log.

    Raises `JobError` if reading its files as plain Parquet would not give the table's rows.
    """
    entries = list(filter(is_entry, log))
    if not entries:
        return None
    has_package = all(map(importlib.util.find_spec, ("deltalake", "pyarrow")))
    try:
        version = _replayed(table, log) if has_package else _only_added(table, log)
    except DynamoError:
        raise
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise _unreadable(table, error) from None
    if need := _unmet_need(version):
        raise JobError(f"the Delta table {table!r} has {need}, which can't be read here: {_COPY}")
    columns = tuple(name for name in version.columns if name.startswith("_"))
    return Current({file.path for file in version.files}, columns, version.stand_in, max(entries))


def _unmet_need(version: _Version) -> str:
    """Describe an unsupported feature that the table uses, or return "" if there is none."""
    if version.reader_version > _READER_VERSION:
        return f"the reader version {version.reader_version}"
    if unknown := sorted(set(version.features) - _KNOWN_FEATURES):
        return f"the feature {unknown[0]}"
    if version.configuration.get("delta.columnMapping.mode", "none") != "none":
        return "mapped columns"
    for file in version.files:
        if file.has_deletion_vector:
            return "deletion vectors"
        if file.path.startswith(("/", "file:/", "../")) or "://" in file.path:
            return f"files outside its folder, such as {file.path!r}"
        if not _is_in_its_partition(file, version.partition_columns):
            return f"files whose folder names lack their partition values, such as {file.path!r}"
    return ""


def _is_in_its_partition(file: _File, columns: Iterable[str]) -> bool:
    """Return whether a file's folder names encode all of its partition values.

    A value that is percent-encoded twice, as deltalake 1.0 writes it, is not accepted.
    """
    in_path = {name: text for name, (text, _) in hive.values(Slice(file.path, 0, 0)).items()}
    return all(name in in_path for name in columns) and not any(
        in_path.get(name) != value and unquote(str(in_path.get(name))) == value
        for name, value in file.partition_values.items()
    )


def _unreadable(table: str, error: Exception) -> JobError:
    reason = " ".join(str(error).split())
    return JobError(
        f"the log of the Delta table {table!r} can't be read ({reason}): if it is not damaged, "
        f"upgrade deltalake, or {_COPY}"
    )


def _actions(blocks: Iterable[bytes]) -> Iterator[dict[str, Any]]:
    return (json.loads(line) for line in b"".join(blocks).splitlines() if line.strip())


# Replaying the log without deltalake -------------------------------------------------------------


def _only_added(table: str, log: Log) -> _Version:
    """Replay a complete log that never removes a file; raise `JobError` for any other log."""
    refusal = JobError(
        f"{table!r} is a Delta table, whose files may contain outdated rows. To read its "
        "current version: pip install deltalake pyarrow (for a table in the store or at a URL of a "
        "job on a cluster, also for the masters)"
    )
    commits = sorted(filter(_COMMIT.fullmatch, log))
    has_all = commits == [f"{version:020}.json" for version in range(len(commits))]
    if not has_all or _last_checkpoint(log) >= len(commits):
        raise refusal
    added: dict[str, _File] = {}
    latest: dict[str, Any] = {"protocol": {}, "metaData": {}}
    for action in (action for name in commits for action in _actions(log[name]())):
        if action.get("remove"):
            raise refusal
        if add := action.get("add"):
            added[add["path"]] = _File.from_action(add)
        latest |= {kind: action[kind] for kind in latest if action.get(kind)}
    schema = json.loads(latest["metaData"].get("schemaString") or "{}")
    return _Version(
        added.values(),
        latest["protocol"].get("minReaderVersion", 1),
        latest["protocol"].get("readerFeatures") or (),
        latest["metaData"].get("configuration") or {},
        latest["metaData"].get("partitionColumns") or (),
        [field["name"] for field in schema.get("fields", ())],
    )


# Replaying the log with deltalake ----------------------------------------------------------------


def _replayed(table: str, log: Log) -> _Version:
    deltalake = importlib.import_module("deltalake")
    with tempfile.TemporaryDirectory(prefix="delta-") as folder:
        copies = _copied(log, Path(folder, LOG))
        try:
            opened = deltalake.DeltaTable(folder)
            protocol, metadata = opened.protocol(), opened.metadata()
            columns = [field.name for field in opened.schema().fields]
            paths = opened.get_add_actions().column("path").to_pylist()
        except Exception as error:  # deltalake's errors have no common base class
            raise _unreadable(table, error) from None
        added = {file.uri: file for copy in copies for file in _added_in(copy)}
        # Older releases of deltalake return decoded paths, so index the files by both forms.
        added = {file.path: file for file in added.values()} | added
        return _Version(
            [added[path] for path in paths],
            protocol.min_reader_version,
            protocol.reader_features or (),
            metadata.configuration,
            metadata.partition_columns,
            columns,
            b"" if paths else _without_rows(opened.schema().to_arrow(), metadata.partition_columns),
        )


def _without_rows(schema: Any, partition_columns: Collection[str]) -> bytes:
    from mapreduce.data.formats.parquet.opening import empty_file  # it needs pyarrow

    return empty_file(schema, partition_columns)


def _copied(log: Log, folder: Path) -> list[Path]:
    """Copy the log from its last checkpoint on to `folder`, and return the copies, oldest first.

    Sidecar files are copied but not returned, because some belong to earlier checkpoints.
    """
    start = _last_checkpoint(log)
    names = sorted(name for name in log if name.startswith(f"{SIDECARS}/"))
    names += sorted(name for name in filter(is_entry, log) if int(name[:20]) >= start)
    (folder / SIDECARS).mkdir(parents=True)
    copies = [folder / (SIDECARS if "/" in name else "") / Path(name).name for name in names]
    for name, copy in zip(names, copies):
        with copy.open("wb") as file:
            file.writelines(log[name]())
    return [copy for copy in copies if copy.parent == folder]


def _last_checkpoint(names: Iterable[str]) -> int:
    """Return the version of the newest checkpoint whose files are all present, or 0."""
    matches = filter(None, map(_CHECKPOINT.fullmatch, names))
    counts = Counter((int(match[1]), int(match[2] or 1)) for match in matches)
    return max((version for (version, parts), count in counts.items() if count >= parts), default=0)


def _added_in(path: Path) -> Iterator[_File]:
    """Yield the data files added by a commit, or by a checkpoint and its sidecar files."""
    if path.suffix == ".json":
        actions: Iterable[dict[str, Any]] = _actions([path.read_bytes()])
    else:
        from mapreduce.data.formats.parquet.opening import local_rows  # few jobs need Parquet

        columns = ["add.path", "add.partitionValues", "add.deletionVector", "sidecar.path"]
        actions = local_rows(path, columns)
    for action in actions:
        if add := action.get("add"):
            yield _File.from_action(add)
        elif sidecar := action.get("sidecar"):
            yield from _added_in(path.parent / SIDECARS / Path(unquote(sidecar["path"])).name)
