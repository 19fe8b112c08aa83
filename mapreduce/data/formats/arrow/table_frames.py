"""Passes Arrow tables between steps, as frames of the format "pickle".

This module also converts between tables and pairs when the next mapper needs the other form.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.api import Pair
from mapreduce.data import batching
from mapreduce.data.formats.arrow import column_building, column_casts, columns
from mapreduce.data.formats.arrow.tables import PAIRS, TablePairs
from mapreduce.data.formats.contract import Batch, TableBatch
from mapreduce.errors import BadPair, BadRecord

MAX_DEPTH = 63
"""The deepest nesting of a column that Arrow serializes."""
_PLAIN_TYPES = (
    (types.is_integer, pyarrow.int64()),
    (types.is_floating, pyarrow.float64()),
    (types.is_large_string, pyarrow.string()),
    (types.is_large_binary, pyarrow.binary()),
)
"""Pairs of a type test and the type that such values have after a trip through Python."""


def divided(table: Any, size_bytes: int) -> Iterator[Any]:
    """Split a table into slices of about `size_bytes`. An empty table yields no slices."""
    rows = max(1, table.num_rows * size_bytes // max(1, batching.array_bytes(table)))
    return (table.slice(start, rows) for start in range(0, table.num_rows, rows))


def encoded(table: Any) -> bytes:
    """Serialize a table as an Arrow IPC stream."""
    sink = pyarrow.BufferOutputStream()
    with pyarrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return bytes(sink.getvalue())


def decoded(body: bytes) -> Any:
    return pyarrow.ipc.open_stream(body).read_all()


def as_pairs(table: Any, place: str) -> Iterator[Batch]:
    """Yield a two-column table as batches of pairs, or raise a `BadRecord` naming `place`."""
    try:
        for rows in table.to_batches(PAIRS):
            yield Batch(list(TablePairs(rows)))
    except BadPair as error:
        raise BadRecord(
            f"{place}: an earlier step has written a table, and only map_table can read it as it "
            f"is; for other mappers, {error}"
        ) from None


def as_table(content: Any, place: str) -> TableBatch:
    """Wrap a frame's table as a batch, or convert its pairs to the columns `key` and `value`.

    Raises a `BadRecord` that names `place` if the keys or values don't fit one column.
    """
    if isinstance(content, list):
        keys = [key for key, _ in content]
        values = [value for _, value in content]
        both = {"key": _column(keys, "keys", place), "value": _column(values, "values", place)}
        return TableBatch(pyarrow.table(both), keys.__iter__)
    return TableBatch(content, lambda: _keys(content))


def _column(values: Sequence[Any], name: str, place: str) -> Any:
    try:
        return column_building.array(values)
    except column_casts.UNFIT as error:
        raise BadRecord(
            f"{place}: map_table needs the {name} from here on as one column, which can't hold "
            f"them: {error}; give them one type (a dict may have several), or define map instead"
        ) from None


def _keys(table: Any) -> Iterable[Any]:
    """Return the values that identify a table's rows in messages: its first column."""
    if not table.num_columns:
        return range(table.num_rows)
    first = table.column(0)
    return columns.values(first, "text")


def with_plain_types(table: Any) -> Iterable[Pair]:
    """Normalize a table of pairs to the names and types that Python pairs would produce.

    Whether a reduce task works on columns depends on its input and memory, and later steps
    must not see a difference.
    """
    try:
        keys, values = (column.cast(_plain_type(column.type)) for column in table.columns)
    except pyarrow.ArrowInvalid:  # for example, a uint64 that does not fit int64
        return iter(TablePairs(table))
    return TablePairs(pyarrow.table({"key": keys, "value": values}))


def _plain_type(kind: Any) -> Any:
    return next((plain for fits, plain in _PLAIN_TYPES if fits(kind)), kind)
