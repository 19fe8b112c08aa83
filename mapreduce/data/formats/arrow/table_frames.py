"""Tables between steps: frames of the format "pickle" that hold a table of Apache Arrow, and the
conversions for a mapper that wants pairs of a table, or a table of pairs."""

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

_PLAIN_TYPES = (
    (types.is_integer, pyarrow.int64()),
    (types.is_floating, pyarrow.float64()),
    (types.is_large_string, pyarrow.string()),
    (types.is_large_binary, pyarrow.binary()),
)
"""Tests for types, each with the type that such values get when they come as Python objects."""


def divided(table: Any, size_bytes: int) -> Iterator[Any]:
    """The rows of a table in slices of about `size_bytes`; none if it has no rows."""
    rows = max(1, table.num_rows * size_bytes // max(1, batching.array_bytes(table)))
    return (table.slice(start, rows) for start in range(0, table.num_rows, rows))


def encoded(table: Any) -> bytes:
    """A table as a stream of Arrow's IPC format."""
    sink = pyarrow.BufferOutputStream()
    with pyarrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return bytes(sink.getvalue())


def decoded(body: bytes) -> Any:
    return pyarrow.ipc.open_stream(body).read_all()


def as_pairs(table: Any, place: str) -> Iterator[Batch]:
    """The rows of a table as records. Raises `BadRecord`, with `place`, if they are not pairs."""
    try:
        for rows in table.to_batches(PAIRS):
            yield Batch(list(TablePairs(rows)))
    except BadPair as error:
        raise BadRecord(
            f"{place}: an earlier step has written a table, and only map_table can read it as it "
            f"is; for other mappers, {error}"
        ) from None


def as_table(content: Any, place: str) -> TableBatch:
    """A table as it is, or a list of pairs as the columns `key` and `value`. Raises `BadRecord`,
    with `place`, if a column can't hold its values."""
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
    """What stands for the rows in messages: the first column."""
    if not table.num_columns:
        return range(table.num_rows)
    first = table.column(0)
    return columns.values(first, times_as_text=columns.has_times(first.type))


def with_plain_types(table: Any) -> Iterable[Pair]:
    """The pairs of a table, with the names and types that `as_table` would give them. A reduce task
    works in columns only if its input and memory allow it, which later steps must not notice."""
    try:
        keys, values = (column.cast(_plain_type(column.type)) for column in table.columns)
    except pyarrow.ArrowInvalid:  # such as an integer that needs all 64 bits
        return iter(TablePairs(table))
    return TablePairs(pyarrow.table({"key": keys, "value": values}))


def _plain_type(kind: Any) -> Any:
    return next((plain for fits, plain in _PLAIN_TYPES if fits(kind)), kind)
