"""Marks the columns that have no values, and whose type pandas has therefore only assumed.

pandas gives such a column a type like float64, although other batches may contain strings in it.
So an assumed type yields to the type of any batch with values. It is used only where a column
needs a type and no other is known: in a result without any value, and in the table that the next
function receives.

In an Arrow table, the marker is in the metadata of the column's field. Rows carry the assumed types
as hints, in `known_types.Hint.assumed`.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.data.formats.arrow.column_types import Schema

_KEY = b"mapreduce.assumed"
UNTYPED_IN_SQL = {_KEY: b"untyped"}
TYPED_IN_SQL = {_KEY: b"typed"}
"""The two markers. With the second, SQL expressions see the assumed type."""
_HELD_AS_OBJECTS = types.is_boolean, types.is_date, types.is_time, types.is_decimal, types.is_nested


def marked(table: Any, sources: Mapping[str, Any], like: Any = None) -> Any:
    """Mark the assumed types in a user's table.

    `sources` contains the objects, such as pandas Series, from which the columns were converted.
    `like` is the table that the user's function has received.
    """
    for at, column in enumerate(table.columns):
        if column.null_count < len(column):
            continue
        field = table.field(at)
        if types.is_null(field.type):
            # pandas holds dates, decimals and booleans as objects, so None loses their type.
            is_objects = getattr(sources.get(field.name), "dtype", None) == "object"
            if is_objects and (received := _typed_field(like, field.name)) is not None:
                table = _with_field(table, at, received)
            continue
        namesake = None if like is None else _equal_field(like, field)
        if namesake is not None and _is_marked(namesake):
            table = _with_field(table, at, namesake)
        elif _is_assumed(sources.get(field.name)):
            # SQL keeps the type of a column that was passed through. It also keeps timestamps,
            # because DuckDB refuses calls such as year() for an untyped null.
            is_typed = namesake is not None or types.is_timestamp(field.type)
            marker = TYPED_IN_SQL if is_typed else UNTYPED_IN_SQL
            table = _with_field(table, at, field.with_metadata(marker))
    return table


def _typed_field(like: Any, name: str) -> Any:
    """Return a received field as an assumed one, if pandas holds its type as objects."""
    at = -1 if like is None else like.schema.get_field_index(name)
    if at < 0 or not any(is_kind(like.field(at).type) for is_kind in _HELD_AS_OBJECTS):
        return None
    field = like.field(at)
    return field if _is_marked(field) else pyarrow.field(name, field.type, metadata=TYPED_IN_SQL)


def _equal_field(table: Any, field: Any) -> Any:
    """Return the table's field with the name and the type of `field`, or None."""
    at = table.schema.get_field_index(field.name)
    return table.field(at) if at >= 0 and table.field(at).type == field.type else None


def _is_assumed(source: Any) -> bool:
    """Return whether a Series or array without values may have received its dtype by default."""
    library = type(source).__module__.partition(".")[0]
    if library == "numpy":
        return bool(source.shape == (0,))
    if library != "pandas":
        return False
    dtype = source.dtype
    if dtype.name == "category":
        return not len(dtype.categories)
    is_numpy = type(dtype).__module__.startswith("numpy")
    if not len(source):  # `apply` on an empty Series returns the dtype of that Series
        return is_numpy or dtype.name == "str"
    return is_numpy and (dtype.name == "float64" or dtype.kind == "M")


def _is_marked(field: Any) -> bool:
    return field.metadata is not None and _KEY in field.metadata


def _with_field(table: Any, at: int, field: Any) -> Any:
    return table.set_column(at, field, pyarrow.nulls(len(table), field.type))


def fields_in(table: Any) -> dict[int, Any]:
    """Return the fields with an assumed type in a table or record batch, by position."""
    return {
        at: field
        for at, field in enumerate(table.schema)
        if _is_marked(field) and table.column(at).null_count == len(table)
    }


def unmarked(table: Any) -> Any:
    """Remove the markers and keep the assumed types, for a table that the user receives."""
    for at, field in fields_in(table).items():
        table = _with_field(table, at, field.remove_metadata())
    return table


def untyped(table: Any, *, for_sql: bool = False) -> Any:
    """Replace the assumed types by the null type. `for_sql` excepts those that SQL may see."""
    for at, field in fields_in(table).items():
        if not (for_sql and field.metadata == TYPED_IN_SQL):
            table = _with_field(table, at, pyarrow.field(field.name, pyarrow.null()))
    return table


def resolved(tables: Iterable[Any]) -> Iterator[Any]:
    """Yield the tables that have rows, with each assumed type replaced by the column's real type.

    The assumed type remains if no table knows the real type. `tables` is iterated a second time, as
    far as necessary to find the types.
    """
    known: dict[str, Any] = {}
    schemas = _certain_schemas(tables)
    for table in filter(len, tables):
        for at, field in fields_in(table).items():
            while field.name not in known and (schema := next(schemas, None)) is not None:
                known = {**schema, **known}
            kind = known.setdefault(field.name, field.type)
            table = _with_field(table, at, pyarrow.field(field.name, kind))
        yield table


def _certain_schemas(tables: Iterable[Any]) -> Iterator[Schema]:
    for table in filter(len, tables):
        fields = untyped(table).schema
        yield {field.name: field.type for field in fields if not types.is_null(field.type)}
