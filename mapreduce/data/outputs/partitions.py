"""Divides the rows of a task among the folders of an output with `partition_by`.

A row is the value of a pair, a dict. Its partition columns move to the names of its folders
(`mapreduce.data.formats.hive`). Rows are buffered in a temporary file, so whatever their
order, a task writes one part per folder and has only one part open at a time.
"""

import functools
import itertools
import pickle
import re
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any

from mapreduce.api import Pair
from mapreduce.data import columnar, formats
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows, Same
from mapreduce.data.formats import hive
from mapreduce.data.formats.contract import BLOCK_BYTES, shown
from mapreduce.data.formats.options import Spelling
from mapreduce.data.formats.partition_types import kind_of
from mapreduce.errors import BadPair, JobError, NotAPair, is_pair

FOLDERS_LIMIT = 10_000
"""The maximum number of partition folders per task, as the master keeps a record per part."""
TABLE_SHARE = 8
"""Arrow tables are gathered up to 1/8 of the task's memory before they are partitioned."""
_COLUMN = re.compile(r"[^\W_][\w -]*")
"""A valid partition column name. It can't begin with _ or a dot, as hidden folders do."""
_FORMATS = ("parquet", "jsonlines", "csv", "tsv")

Kinds = tuple[tuple[str, ...], ...]
"""The type of `Part.partition_kinds`."""


def check(partition_by: str, output_format: str) -> None:
    """Raise `JobError` unless files of this format can be partitioned by these columns."""
    columns = partition_by.split(",")
    written = formats.writing(output_format)
    if len(set(columns)) < len(columns) or not all(map(_COLUMN.fullmatch, columns)):
        raise JobError(
            f"`partition_by` must list different columns, such as year,town, not {partition_by!r}; "
            "a name must begin with a letter or digit, and may also contain _, - and spaces"
        )
    has_names = getattr(written, "has_header", True)
    if Spelling.of(output_format).name not in _FORMATS or vars(written)["keys"] or not has_names:
        raise JobError(
            "`partition_by` writes only the values, as named fields: choose the output format "
            "parquet:keys=no, jsonlines:keys=no, or csv or tsv with keys=no:header=NAME,NAME, "
            f"not {output_format}"
        )
    named = (getattr(written, "header", "") or getattr(written, "columns", "")).split(",")
    if both := [name for name in columns if name in named]:
        raise JobError(
            f"the column {both[0]} is in the names of the folders, not in the files: leave it out "
            f"of the output format {output_format}"
        )


def divided(
    pairs: Iterable[Pair], partition_by: str, written: formats.WriteFormat, scratch: Path | None
) -> Iterator[tuple[str, Kinds, Iterator[Pair]]]:
    """Yield each partition folder, in sorted order, with the kinds of its values and its pairs.

    Consume a folder's pairs before the next folder. The temporary file is made in `scratch`.
    """
    columns = partition_by.split(",")
    names = getattr(written, "header", "")
    header = names.split(",") if names else []
    with tempfile.TemporaryFile(dir=scratch) as file:
        waiting = _Waiting(file)
        rest = pairs
        if isinstance(pairs, TableStream) and not header:
            add = functools.partial(_add_table, waiting, columns)
            rest = pairs.gather(TABLE_SHARE).flat_map(add)
        for pair in rest:
            folder, row = _placed(pair, columns, waiting)
            waiting.add(folder, _fields(row, header) if header else row)
        waiting.flush()
        for folder in sorted(waiting.offsets):
            kinds = tuple(tuple(sorted(set(column))) for column in zip(*waiting.kinds[folder]))
            if isinstance(pairs, TableStream):
                yield folder, kinds, TableStream(waiting.parts(folder), pairs.context)
            else:
                yield folder, kinds, itertools.chain.from_iterable(waiting.parts(folder))


def _add_table(waiting: "_Waiting", columns: Sequence[str], pairs: ItemTable) -> tuple[()]:
    """Buffer a table's rows by partition folder. Return (), so `flat_map` passes nothing on."""
    row = dict(pairs.values.row(columns))
    named = {name: row.pop(name) for name in columns}
    columnar.arrays.check_keys(named)
    # Group floats by their bits: 0.0 and -0.0 are equal keys but have different folders.
    keys = pairs.with_layout(tuple(named.values()))
    groups = columnar.groups.Groups(
        pairs.with_layout(tuple(map(columnar.arrays.bits, keys.layout)))
    )
    _check_count(groups.count)
    try:
        folders = [waiting.folder_for(columns, key) for key in keys.take(groups.firsts)]
    except ValueError:
        raise NeedsRows from None
    records = pairs.with_layout((Same(None), row))
    for number, group in columnar.groups.divide(records, groups.numbers, groups.count):
        waiting.add_table(folders[number], group)
    return ()


def _check_count(folders: int) -> None:
    if folders > FOLDERS_LIMIT:
        raise JobError(
            f"with this `partition_by`, a task would write more than {FOLDERS_LIMIT:,} folders: "
            "choose columns with fewer values, such as the month instead of the time"
        )


def _placed(pair: Any, columns: Sequence[str], waiting: "_Waiting") -> tuple[str, dict[str, Any]]:
    """Return a pair's partition folder, and its row without the partition columns."""
    if not is_pair(pair):
        raise NotAPair(pair)
    if not isinstance(pair[1], dict):
        raise BadPair(f"`partition_by` needs dicts as values, but the pair is {shown(pair)}")
    row = dict(pair[1])
    try:
        return waiting.folder_for(columns, [row.pop(name) for name in columns]), row
    except KeyError as missing:
        raise BadPair(f"the row {shown(pair[1])} lacks the partition column {missing}") from None
    except ValueError as error:
        raise BadPair(f"the row {shown(pair[1])} has no valid folder name: {error}") from None


def _fields(row: dict[str, Any], header: Sequence[str]) -> list[Any]:
    fields = [row.pop(name, None) for name in header]
    if row:
        raise BadPair(f"the header {','.join(header)} lacks the column {next(iter(row))!r}")
    return fields


class _Waiting:
    """A temporary file that buffers rows by partition folder.

    Each row is pickled immediately, because user code may mutate it afterwards.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._rows: defaultdict[str, list[bytes]] = defaultdict(list)
        self._size_bytes = 0
        self.offsets: defaultdict[str, list[int]] = defaultdict(list)
        """Folder -> where its tables and lists of rows begin in the file."""
        self.kinds: defaultdict[str, set[tuple[str, ...]]] = defaultdict(set)
        """Folder -> the kinds of the values that have named it."""
        self._seen: set[tuple[object, ...]] = set()

    def folder_for(self, columns: Sequence[str], values: Sequence[Any]) -> str:
        """Return the folder for the values of the partition columns, and note their kinds."""
        folder = "/".join(map(hive.folder, columns, values))
        if (typed_folder := (folder, *map(type, values))) not in self._seen:
            self._seen.add(typed_folder)
            self.kinds[folder].add(tuple(kind_of(hive.plain(value)) for value in values))
        return folder

    def add(self, folder: str, row: Any) -> None:
        try:
            pickled = pickle.dumps(row, protocol=5)
        except Exception as error:  # an object's own methods may raise anything
            raise BadPair(f"the row {shown(row)} can't be written: {error}") from None
        self._rows[folder].append(pickled)
        self._size_bytes += len(pickled)
        if self._size_bytes >= BLOCK_BYTES:
            self.flush()

    def add_table(self, folder: str, pairs: ItemTable) -> None:
        """Buffer a whole table. To keep the order, add all tables before any single row."""
        self._write(folder, columnar.arrays.encode(pairs))

    def flush(self) -> None:
        for folder, rows in self._rows.items():
            self._write(folder, rows)
        self._rows.clear()
        self._size_bytes = 0

    def _write(self, folder: str, content: bytes | list[bytes]) -> None:
        self.offsets[folder].append(self._file.tell())
        pickle.dump(content, self._file, protocol=5)
        _check_count(len(self.offsets))

    def parts(self, folder: str) -> Iterator[Part]:
        """Yield a folder's buffered pairs, as tables or batches of rows."""
        for offset in self.offsets[folder]:
            self._file.seek(offset)
            if isinstance(content := pickle.load(self._file), bytes):
                yield columnar.arrays.decode(content)
            else:
                yield ((None, pickle.loads(row)) for row in content)
