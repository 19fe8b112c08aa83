"""Validates, concatenates and serializes the columns of an `ItemTable`.

    table = MARK stream

The stream has Arrow's IPC format. Its metadata has the table's size and shape as a Python literal.
"""

import ast
import contextlib
import functools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.columnar.tables import MARK, Column, ItemLayout, ItemTable, Made, NeedsRows
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast
from mapreduce.data.formats.arrow.column_types import (
    canonical,
    depth_of,
    family,
    parse_type,
    type_name,
)
from mapreduce.data.formats.arrow.columns import values as values

_REFUSED = (
    *(types.is_float16, types.is_date64, types.is_interval, types.is_union),
    lambda kind: isinstance(kind, pyarrow.BaseExtensionType),
    lambda kind: types.is_struct(kind) and not kind.num_fields,
)
_WIDEST = (
    (lambda kind: types.is_integer(kind) and not types.is_uint64(kind), pyarrow.int64()),
    (types.is_floating, pyarrow.float64()),
    (lambda kind: family(kind) == "text", pyarrow.large_string()),
    (lambda kind: family(kind) == "bytes", pyarrow.large_binary()),
)
_FLAT = frozenset([type(None), bool, int, float, str, Decimal, date, datetime, time])
nulls = pyarrow.nulls
MAX_DEPTH = 60
"""The deepest nesting of a column. Arrow serializes 64 levels, and aggregates may add some."""


# From the tables of files and of functions -------------------------------------------------------


def rows_in(table: Any, *, in_pandas: bool, encoded: Collection[str] = ()) -> ItemTable:
    """Convert an Arrow table or record batch to an `ItemTable` of rows, or raise `NeedsRows`.

    `in_pandas` is True if the action has times="pandas". For `encoded`, see `Wanted.encoded`.
    """
    names = table.schema.names
    if len(set(names)) != len(names) or not names:
        raise NeedsRows
    row = carried_row(dict(zip(names, table.columns)), in_pandas=in_pandas, encoded=encoded)
    return ItemTable.of(row, table.num_rows)


def carried_row(
    named: Mapping[str, Any], *, in_pandas: bool, encoded: Collection[str] = ()
) -> dict[str, Column]:
    row = {}
    for name, column in named.items():
        if in_pandas and columns.has_times(column.type):
            raise NeedsRows(f'the column {name!r} has times, and the action has times="pandas"')
        row[name] = carried(name, column, keeps_type=name in encoded)
    return row


def carried(name: str, column: Any, *, keeps_type: bool = False) -> Column:
    """Normalize a column to one plain array that all kernels accept, decoding categories.

    Raises `NeedsRows` unless every value converts exactly to a Python object.
    """
    if type(column) is pyarrow.NullArray:
        return column
    if column.type.num_fields and depth_of(column.type) > MAX_DEPTH:
        raise NeedsRows(f"the column {name!r} is nested more than {MAX_DEPTH} levels deep")
    try:
        if _is_refused(column.type):
            raise NeedsRows(f"the column {name!r} has the type {column.type}")
        kind = column.type if keeps_type else canonical(column.type)
        if isinstance(column, pyarrow.ChunkedArray):
            chunks = [cast(chunk, kind) for chunk in column.chunks]
            column = chunks[0] if len(chunks) == 1 else pyarrow.concat_arrays(chunks)
        column = cast(column, kind)
        column.validate(full=True)
    except UNFIT as error:
        raise NeedsRows(f"the column {name!r} has unusual values: {error}") from None
    if not all(map(columns.is_exact, columns.times_in(column))):
        raise NeedsRows(f"the column {name!r} has times with nanoseconds or unusual years")
    return column


def decoded(column: Column) -> Column:
    return column.dictionary_decode() if types.is_dictionary(column.type) else column


def _is_refused(kind: Any) -> bool:
    # In rows, nanosecond categories become pandas objects. Decoding would change that.
    if types.is_dictionary(kind):
        return _is_refused(kind.value_type) or not columns.is_plain(kind.value_type)
    inner = (kind.field(at).type for at in range(kind.num_fields))
    return any(test(kind) for test in _REFUSED) or any(map(_is_refused, inner))


def convert(name: str, column: Column, function: Callable[[Any], Any]) -> Column:
    """Map a pure function over a column, calling it once per distinct value."""
    try:
        encoded = column.dictionary_encode("encode")
        results = list(map(function, values(encoded.dictionary)))
        converted = carried(name, column_building.array(results))
    except (*UNFIT, ArithmeticError):
        raise NeedsRows(f"a value of the column {name!r} does not fit its type") from None
    if repr(values(converted)) != repr(results):
        raise NeedsRows(f"no Arrow type fits the converted values of {name!r} exactly")
    return converted.take(encoded.indices)


def layout_of(items: Sequence[Any]) -> ItemLayout:
    """Convert items of one structure to columns. Raises `NeedsRows` if a value would change."""
    first = items[0]
    classes = set(map(type, items))
    if classes == {tuple} and len(set(map(len, items))) == 1:
        return tuple(map(layout_of, zip(*items)))
    if classes == {dict} and len(set(map(tuple, items))) == 1 and set(map(type, first)) <= {str}:
        return {name: _exact_column([row[name] for row in items]) for name in first}
    return _exact_column(items)


def _exact_column(items: Sequence[Any]) -> Column:
    if set(map(type, items)) <= _FLAT:
        with contextlib.suppress(*UNFIT):
            column = carried("", column_building.array(items))
            if repr(values(column)) == repr(list(items)):
                return column
    raise NeedsRows


def repeat(value: Any, kind: str, size: int) -> Column:
    return pyarrow.repeat(pyarrow.scalar(value, parse_type(kind)), size)


def check_keys(named: Mapping[str, Column], *, allows_nan: bool = False) -> None:
    """Raise `NeedsRows` unless the kernels can compare the values of these columns."""
    for name, column in named.items():
        if types.is_nested(column.type):
            raise NeedsRows(f"the column {name!r} is compared, and has the type {column.type}")
        if types.is_floating(column.type) and not allows_nan and column.is_nan().true_count:
            raise NeedsRows(f"the column {name!r} is a key, and has NaN")


def telling_values(column: Column) -> list[Any]:
    """Return a few representative values of a column.

    These are the first value, None if there are nulls, and the extremes of integers or
    timestamps.
    """
    valid = column.drop_null()
    examples = values(valid.slice(0, 1)) + [None] * bool(column.null_count)
    if len(valid) and (types.is_integer(column.type) or types.is_timestamp(column.type)):
        for end in pyarrow.compute.min_max(valid).values():
            examples += values(pyarrow.repeat(end, 1))
    return examples


def first_matches(column: Column, patterns: Iterable[str]) -> list[Any]:
    """Return the first string that matches each pattern, or the first value of any other column."""
    if not (types.is_string(column.type) or types.is_large_string(column.type)):
        return values((column.drop_null() if column.null_count else column).slice(0, 1))
    matching = (pyarrow.compute.match_substring_regex(column, rf"\A(?:{p})\z") for p in patterns)
    return [text for mask in matching for text in values(column.filter(mask).slice(0, 1))]


def bits(column: Column) -> Column:
    """View a float column as integers, so that only bit-identical values compare equal."""
    return column.view(f"int{column.type.bit_width}") if types.is_floating(column.type) else column


# Several tables ----------------------------------------------------------------------------------


def concatenate(tables: Sequence[ItemTable]) -> ItemTable:
    """Concatenate tables. Raises `NeedsRows` if their columns are incompatible."""
    first = tables[0]
    if len(tables) == 1:
        return first
    if any(table.shape != first.shape for table in tables):
        raise NeedsRows("tables have different columns")
    joined = []
    for chunks in zip(*(table.columns for table in tables)):
        try:
            joined.append(pyarrow.concat_arrays(_of_one_type(chunks)))
        except UNFIT as error:
            name = _name_in(first.layout, chunks[0])
            which = "a key or result" if name is None else f"the column {name!r}"
            raise NeedsRows(f"tables disagree on {which}: {error}") from None
    return ItemTable(first.shape, joined, sum(table.size for table in tables))


def choose(name: str, mask: Column, if_true: Column, if_false: Column) -> Column:
    """Select each value from `if_true` or `if_false`, according to `mask`."""
    try:
        return pyarrow.compute.if_else(mask, *_of_one_type([if_true, if_false]))
    except UNFIT as error:
        raise NeedsRows(f"tables disagree on the column {name!r}: {error}") from None


def without_items(table: ItemTable) -> ItemTable:
    """Return an empty table of the same types. Unlike a slice, it keeps no buffers alive."""
    return ItemTable(table.shape, [nulls(0, column.type) for column in table.columns], 0)


def _of_one_type(chunks: Sequence[Column]) -> list[Column]:
    """Cast arrays to one type. Raises TypeError if Python values would show the difference."""
    if all(chunk.type == chunks[0].type for chunk in chunks):
        return list(chunks)
    # Normalize first: list types whose item fields have different names compare equal but
    # have different hashes.
    kinds = {canonical(chunk.type) for chunk in chunks} - {pyarrow.null()}
    common = kinds if len(kinds) == 1 else set(map(_widest, kinds))
    if len(common) > 1:
        raise TypeError(" and ".join(sorted(map(type_name, kinds))))
    [kind] = common
    return [cast(chunk, kind) for chunk in chunks]


def _widest(kind: Any) -> Any:
    if types.is_timestamp(kind):
        return pyarrow.timestamp("us", kind.tz)
    return next((widest for fits, widest in _WIDEST if fits(kind)), kind)


def _name_in(layout: ItemLayout, column: Column) -> str | None:
    if type(layout) is dict:
        return next((name for name, field in layout.items() if field is column), None)
    parts = layout.parts if type(layout) is Made else layout if type(layout) is tuple else ()
    return next(filter(None, (_name_in(part, column) for part in parts)), None)


# Bytes -------------------------------------------------------------------------------------------


def encode(table: ItemTable) -> bytes:
    names = list(map(str, range(len(table.columns))))
    metadata = {"size": str(table.size), "shape": ascii(table.shape)}
    batch = pyarrow.RecordBatch.from_arrays(list(table.columns), names, metadata=metadata)
    stream = [MARK, batch.schema.serialize(), batch.serialize(), _END_OF_STREAM]
    return b"".join(stream)


def decode(content: bytes) -> ItemTable:
    [batch] = pyarrow.ipc.open_stream(pyarrow.py_buffer(content)[len(MARK) :])
    metadata = batch.schema.metadata
    return ItemTable(_parse(metadata[b"shape"].decode()), batch.columns, int(metadata[b"size"]))


_END_OF_STREAM = b"\xff\xff\xff\xff\0\0\0\0"
_parse = functools.lru_cache(maxsize=16)(ast.literal_eval)
