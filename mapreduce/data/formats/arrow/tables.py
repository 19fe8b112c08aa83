"""Arrow tables as the input and output of mappers with `map_table`."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any

import pyarrow
import pyarrow.compute

from mapreduce.api import Pair
from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import assumed_types, columns, strings
from mapreduce.data.formats.arrow.column_types import parse_type
from mapreduce.data.formats.contract import TableBatch
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import TextBlock, place
from mapreduce.data.slices import Slice
from mapreduce.errors import BadPair, BadRecord

PAIRS = 4096
"""The number of rows that are converted to Python objects at a time."""

LARGE_BYTES = 1 << 31
"""The block size from which lines need Arrow's large (64-bit offset) string types.

Only a very long line makes a block this large. Arrow groups by the ordinary types several
times as fast.
"""


# Input -------------------------------------------------------------------------------------------


def table_of_lines(block: TextBlock, *, as_bytes: bool) -> TableBatch:
    """Convert a block of text to a table with the columns `position` and `line`."""
    data = block.utf8() if as_bytes else _valid_text(block)
    if b"\r" in data:
        data = data.replace(b"\r\n", b"\n")
    lines = _split(data)
    as_stored = lines if data == block.data else _split(block.data)
    sizes = pyarrow.compute.add(pyarrow.compute.binary_length(as_stored).cast(pyarrow.int64()), 1)
    ends = pyarrow.compute.cumulative_sum(sizes, start=block.position)
    positions = pyarrow.compute.subtract(ends, sizes)[: len(lines)]
    if not as_bytes:
        is_large = lines.type == pyarrow.large_binary()
        lines = lines.view(pyarrow.large_string() if is_large else pyarrow.string())
    return TableBatch(
        pyarrow.table({"position": positions, "line": lines}), lambda: positions.to_pylist()
    )


def table_of_rows(
    part: Slice, names: Sequence[Any], rows: Sequence[Sequence[Any]], positions: Sequence[int]
) -> TableBatch:
    """Convert rows of strings to a table with the columns `names`."""
    try:
        texts = list(map(strings.of_texts, zip(*rows)))
    except UnicodeEncodeError:
        raise _invalid(part, positions[0], "errors=replace") from None
    return TableBatch(pyarrow.table(texts, list(names)), positions.__iter__)


def _valid_text(block: TextBlock) -> bytes:
    text = block.text()
    if (block.encoding, block.errors) == (UTF8, "strict"):
        return block.data  # valid UTF-8, because `block.text()` succeeded
    try:
        return text.encode()
    except UnicodeEncodeError:
        remedy = "errors=replace or with bytes=yes"
        raise _invalid(block.part, block.position, remedy) from None


def _invalid(part: Slice, position: int, remedy: str) -> BadRecord:
    return BadRecord(
        f"{place(part, position)}: a line from here on has invalid bytes, and a table can't keep "
        f"them in a string: read it with {remedy}"
    )


def _split(data: bytes) -> Any:
    """Split bytes into an Arrow array of lines, without a Python loop."""
    kind = pyarrow.binary() if len(data) < LARGE_BYTES else pyarrow.large_binary()
    lines = pyarrow.compute.split_pattern(pyarrow.array([data], kind), "\n").flatten()
    has_end = not data or data.endswith(b"\n")
    return lines[:-1] if has_end else lines  # drop the empty string after the last newline


def joined(records: Sequence[Pair]) -> Iterator[TableBatch]:
    """Join consecutive one-row tables from `TableBatch.chosen` that have the same schema."""
    for _, alike in groupby(records, lambda record: record[1].schema):
        keys, rows = zip(*alike)
        yield TableBatch(pyarrow.concat_tables(rows).combine_chunks(), keys.__iter__)


# Output ------------------------------------------------------------------------------------------


class TablePairs(Iterable[Pair]):
    """A two-column table or data frame, viewed as pairs of Python objects.

    Iterating raises `BadPair` if the table does not have two columns, or contains a time that
    Python's types can't represent.

    >>> list(TablePairs(pyarrow.table({"word": ["to", "be"], "count": [2, None]})))
    [('to', 2), ('be', None)]
    """

    def __init__(self, table: Any) -> None:
        self.rows = table if isinstance(table, pyarrow.Table) else _table_of_frame(table)
        """The unchecked table. A later `map_table` step accepts any number of columns."""

    @property
    def table(self) -> Any:
        """The table, checked to have exactly two columns: the keys and the values."""
        if self.rows.num_columns != 2:
            names = ", ".join(self.rows.column_names) or "(none)"
            raise BadPair(
                f"the table has the columns {names}: return two, the keys and the values; "
                "table.to_struct_array() combines several columns into one"
            )
        return self.rows

    def __iter__(self) -> Iterator[Pair]:
        for batch in self.table.to_batches(PAIRS):
            try:
                keys, values = map(columns.values, batch.columns)
            except (pyarrow.ArrowInvalid, OverflowError, ValueError) as error:
                raise BadPair(
                    f"a column can't be converted to Python objects: {error}; cast times to "
                    "microseconds or to strings"
                ) from None
            yield from zip(keys, values)


def _table_of_frame(frame: Any) -> Any:
    """Convert a record batch or data frame to an Arrow table, dropping any pandas index."""
    try:
        table = pyarrow.table(frame).select(range(len(frame.columns)))
    except (pyarrow.ArrowException, TypeError, ValueError, OverflowError) as error:
        raise BadPair(
            f"the {type(frame).__name__} can't be converted to a pyarrow.Table: {error}; return "
            "pairs instead"
        ) from None
    if not tabular.is_pandas(frame):
        return table
    return assumed_types.marked(table, {str(name): column for name, column in frame.items()})


def with_constants(table: Any, columns: Mapping[str, tuple[Any, str]]) -> Any:
    """Append constant columns, given as {name: (value, type)}, that a table does not have."""
    for name, (value, kind) in columns.items():
        if name not in table.schema.names:
            column = pyarrow.repeat(pyarrow.scalar(value, parse_type(kind)), table.num_rows)
            table = table.append_column(name, column)
    return table


def with_blanks(batch: Any, names: Sequence[str], unread: Collection[str]) -> Any:
    """Return a record batch with the columns `names`, filling the `unread` ones with nulls."""
    blank = pyarrow.nulls(batch.num_rows)
    chosen = [blank if name in unread else batch.column(name) for name in names]
    fields = [(name, blank.type) if name in unread else batch.field(name) for name in names]
    return pyarrow.RecordBatch.from_arrays(chosen, schema=pyarrow.schema(fields))
