"""Casts Arrow columns to other types without changing any value.

Arrow's own casts round floats, parse strings as numbers, and drop struct fields.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.formats.arrow.column_types import (
    PLACEHOLDER,
    Schema,
    conflict,
    family,
    schema_of,
    type_name,
)

UNFIT = (pyarrow.ArrowException, TypeError, ValueError, OverflowError, RecursionError)
"""The exceptions that can be raised when values don't fit an Arrow type."""
_EMPTY_DICTS = pyarrow.struct({PLACEHOLDER: pyarrow.null()})


def cast(column: Any, kind: Any) -> Any:
    """Cast a column to the type `kind`. Raises one of `UNFIT` if any value would change.

    >>> cast(pyarrow.array([{"a": 1}]), pyarrow.struct({"b": "string", "a": "double"})).to_pylist()
    [{'b': None, 'a': 1.0}]
    """
    if column.type == kind:
        return column
    has_only_empty_dicts = types.is_null(kind) and column.type == _EMPTY_DICTS
    if has_only_empty_dicts or column.null_count == len(column):
        return pyarrow.nulls(len(column), kind)
    if types.is_dictionary(column.type):
        return cast(column.dictionary_decode(), kind)
    if isinstance(column, pyarrow.ExtensionArray):
        return cast(column.storage, kind)
    if family(column.type) != family(kind):
        raise conflict(column.type, kind)
    if types.is_struct(kind):
        fields = dict(zip(schema_of(column.type), column.flatten(), strict=True))
        fields.pop(PLACEHOLDER, None)
        return structs(cast_fields(fields, schema_of(kind), len(column)), column.is_null())
    if types.is_nested(kind):
        return _cast_lists(column, kind)
    return _cast_flat(column, kind)


def cast_fields(columns: Mapping[str, Any], schema: Schema, rows: int) -> dict[str, Any]:
    """Cast columns to `schema`, filling the fields that they lack with nulls."""
    check_known(columns, schema)
    return {
        name: cast(columns[name], kind) if name in columns else pyarrow.nulls(rows, kind)
        for name, kind in schema.items()
    }


def check_known(names: Iterable[str], schema: Schema) -> None:
    """Raise TypeError for a field that is not in `schema` and so would be dropped."""
    for name in names:
        if name not in schema:
            raise TypeError(f"the field {name!r} is not one of the fields {', '.join(schema)}")


def _cast_lists(column: Any, kind: Any) -> Any:
    column = as_lists(column)
    lengths = pyarrow.compute.list_value_length(column)
    return lists(lengths, cast(column.flatten(), item_type(kind)), kind)


def _cast_flat(column: Any, kind: Any) -> Any:
    if types.is_integer(column.type) and types.is_decimal(kind):
        # A direct cast would require enough precision for every possible integer.
        column = column.cast(pyarrow.decimal128(20, 0))
    converted = _nearest(column, kind)  # Arrow rejects lossy casts, except of floats
    if types.is_floating(column.type) or types.is_floating(kind):
        rounded = _changed_values(column, converted.cast(column.type))
        if types.is_decimal(kind):  # the difference may come from Arrow's inexact cast back
            rounded = _changed_values(rounded, _nearest(rounded.cast(kind), column.type))
        if len(rounded):
            raise ValueError(f"{type_name(kind)} would round {rounded[0]}")
    return converted


def _nearest(column: Any, kind: Any) -> Any:
    """Cast each value to the nearest value of the type `kind`."""
    if types.is_decimal(column.type) and types.is_floating(kind):
        # Arrow's direct cast turns the decimal 19.99 into 19.990000000000002.
        column = column.cast(pyarrow.string())
    return column.cast(kind)


def _changed_values(before: Any, after: Any) -> Any:
    """Return the numbers in `before` that differ from their counterparts in `after`."""
    if types.is_float16(before.type):  # Arrow can't compare float16
        before = before.cast("double")
        after = after.cast("double")
    differs = pyarrow.compute.or_(  # unlike not_equal, this is false for NaN
        pyarrow.compute.less(before, after), pyarrow.compute.greater(before, after)
    )
    return before.filter(differs)


# Nested columns from their children --------------------------------------------------------------


def has_leaf(kind: Any, is_chosen: Callable[[Any], bool]) -> bool:
    """Return whether `is_chosen` is true for an Arrow type or any type nested in it."""
    inner = (kind.field(at).type for at in range(kind.num_fields))
    return is_chosen(kind) or any(has_leaf(child, is_chosen) for child in inner)


def map_leaves(column: Any, is_chosen: Callable[[Any], bool], convert: Callable[[Any], Any]) -> Any:
    """Apply `convert` to each array, at any depth, whose type satisfies `is_chosen`."""
    if is_chosen(kind := column.type):
        return convert(column)
    if not has_leaf(kind, is_chosen) or family(kind) not in ("struct", "list", "map"):
        return column
    if types.is_struct(kind):
        fields = (map_leaves(field, is_chosen, convert) for field in column.flatten())
        return structs(dict(zip(schema_of(kind), fields)), column.is_null())
    listed = as_lists(column)
    items = map_leaves(listed.flatten(), is_chosen, convert)
    lengths = pyarrow.compute.list_value_length(listed)
    return lists(lengths, items, kind if types.is_map(kind) else pyarrow.list_(items.type))


def as_lists(column: Any) -> Any:
    """Cast a map column to lists of entries, which more kernels support. Others pass through."""
    is_map = types.is_map(column.type)
    return column.cast(pyarrow.list_(item_type(column.type))) if is_map else column


def structs(fields: Mapping[str, Any], is_null: Any) -> Any:
    """Build a struct column from one column per field."""
    if not fields:  # `from_arrays` would not know the length
        rows = (None if null else () for null in is_null.to_pylist())
        return pyarrow.array(rows, pyarrow.struct([]))
    return pyarrow.StructArray.from_arrays(list(fields.values()), list(fields), mask=is_null)


def lists(lengths: Any, items: Any, kind: Any) -> Any:
    """Build a list or map column from flattened `items`. A null length gives a null list."""
    sizes = lengths.cast("int32")
    ends = pyarrow.compute.cumulative_sum_checked(sizes.fill_null(0))
    starts = pyarrow.compute.subtract(ends, sizes)
    offsets = pyarrow.concat_arrays([starts, pyarrow.array([len(items)], "int32")])
    if types.is_map(kind):
        return pyarrow.MapArray.from_arrays(offsets, *items.flatten())
    column = pyarrow.ListArray.from_arrays(offsets, items)
    return column if column.type == kind else column.cast(kind)


def item_type(kind: Any) -> Any:
    """Return the item type of a list type, or the entry type of a map type."""
    if types.is_map(kind):
        return pyarrow.struct({"key": kind.key_type, "value": kind.item_type})
    return kind.value_type
