"""What a row and a table are, for all sources, operations and writers of datasets.

    record   an object with named fields: a dict, a named tuple, a dataclass, or an object of attrs,
             pydantic or msgspec
    row      a dict by column name. A record gives its fields, a pair `key` and `value`, another
             tuple `0`, `1`, `2`, and anything else the one column `value`
    table    a table of pyarrow, or a data frame. The named levels of pandas' index are columns
    missing  None. What pandas takes for missing in a table becomes None
    array    one of numpy, or a tensor that numpy can convert, of any shape

None of these libraries is imported here: their objects exist only if the program has imported them.
`row_tables` has the conversions that need pyarrow.
"""

import dataclasses
import functools
import sys
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import Any

import msgspec

from mapreduce.errors import JobError
from mapreduce.values.snapshots import IMMUTABLE, are_plain, snapshot

Row = dict[str, Any]


# Rows --------------------------------------------------------------------------------------------


def fields_of(item: Any) -> Row | None:
    """The fields of a record; None for any other object. A dict is returned itself.

    >>> from collections import namedtuple
    >>> fields_of(namedtuple("Point", "x y")(1, 2)), fields_of((1, 2))
    ({'x': 1, 'y': 2}, None)
    """
    return item if type(item) is dict else _field_reader(type(item))(item)  # type: ignore[arg-type]


@functools.lru_cache(maxsize=256)
def _field_reader(kind: Any) -> Callable[[Any], Row | None]:
    if issubclass(kind, Mapping) or hasattr(kind, "__fields_set__"):  # the latter is pydantic's
        return dict
    if issubclass(kind, msgspec.Struct):
        return _fields_of_struct
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return lambda item: dict(zip(kind._fields, item))
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
    elif hasattr(kind, "__attrs_attrs__"):
        names = [field.name for field in kind.__attrs_attrs__]
    else:
        return lambda item: None
    return lambda item: {name: getattr(item, name) for name in names}


def _fields_of_struct(item: Any) -> Row:
    """With the names and the tag that msgspec would encode."""
    config = item.__struct_config__
    tag = {config.tag_field: config.tag} if config.tag_field else {}
    fields = zip(item.__struct_encode_fields__, msgspec.structs.astuple(item))
    return tag | {name: value for name, value in fields if value is not msgspec.UNSET}


def as_row(item: Any) -> Row:
    """An item as a row of a table.

    >>> as_row({"id": 7}), as_row(("be", 2)), as_row("be")
    ({'id': 7}, {'key': 'be', 'value': 2}, {'value': 'be'})
    """
    if (fields := fields_of(item)) is not None:
        return fields
    if not isinstance(item, tuple):
        return {"value": item}
    if len(item) == 2:
        return {"key": item[0], "value": item[1]}
    return {str(index): field for index, field in enumerate(item)}


def flat(item: Any) -> Any:
    """As in the output of a job, a value that is a tuple or list becomes several fields."""
    if type(item) is tuple and len(item) == 2 and isinstance(item[1], tuple | list):
        return item[0], *item[1]
    return item


# Values ------------------------------------------------------------------------------------------


def plain(value: Any) -> Any:
    """A copy of a value for a format or a table. At any depth, records become dicts, tables lists
    of rows, tensors arrays, members of enums their values, and what is missing None.

    >>> from collections import namedtuple
    >>> plain([namedtuple("Point", "x y")(1, (2, 3))])
    [{'x': 1, 'y': (2, 3)}]
    """
    kind = type(value)
    if kind is dict:
        if are_plain(map(type, value.values())):
            return value.copy()
        return {name: one if type(one) in IMMUTABLE else plain(one) for name, one in value.items()}
    if kind is list or kind is tuple:
        return value[:] if are_plain(map(type, value)) else kind(map(plain, value))
    if kind in IMMUTABLE:
        return value
    if (fields := fields_of(value)) is not None:
        return plain(fields)
    if is_missing(value):
        return None
    if isinstance(value, Enum):
        return plain(value.value)
    if is_table(value):
        return plain(list(rows_of(value)))
    return as_array(value).copy()[()] if is_array(value) else snapshot(value)


def is_missing(value: Any) -> bool:
    """True for None, and for what pandas and numpy's masked arrays have in its place."""
    markers = [("pandas", "NA"), ("pandas", "NaT"), ("numpy.ma", "masked")]
    return value is None or any(
        value is getattr(sys.modules.get(module), name, None) for module, name in markers
    )


def is_array(value: Any) -> bool:
    """True for arrays and tensors, but not for the columns of pandas and pyarrow, which know of
    missing values."""
    kind = type(value)
    is_column = kind.__module__.partition(".")[0] in ("pandas", "pyarrow", "polars")
    return hasattr(kind, "__array__") and hasattr(value, "shape") and not is_column


def as_array(value: Any) -> Any:
    """An array or a tensor as an array of numpy. That of PyTorch may be on a GPU."""
    on_cpu = value.detach().cpu() if hasattr(value, "detach") else value
    return sys.modules["numpy"].asanyarray(on_cpu)


# Tables ------------------------------------------------------------------------------------------


def is_table(value: Any) -> bool:
    """True for a table or record batch of pyarrow, and a data frame of pandas or Polars."""
    kind = type(value)
    return hasattr(kind, "columns") and (hasattr(kind, "__arrow_c_stream__") or is_pandas(value))


def is_pandas(value: Any) -> bool:
    return isinstance(value, getattr(sys.modules.get("pandas"), "DataFrame", ()))


def rows_of(table: Any) -> Iterator[Row]:
    """The rows of a table."""
    if not is_pandas(table):
        return iter(table.to_pylist() if hasattr(table, "to_pylist") else table.to_dicts())
    frame = flat_frame(table)
    values = (_values(column) for _, column in frame.items())
    names = list(frame.columns)
    return (dict(zip(names, row)) for row in zip(*values)) if names else ({} for _ in frame.index)


def flat_frame(frame: Any) -> Any:
    """A data frame of pandas with all its data in columns. Raises `JobError` if two have one name.
    A level of the index that repeats a column is left out."""
    levels = [name for name in frame.index.names if name is not None and name not in frame.columns]
    frame = frame.reset_index(levels) if levels else frame
    if len(set(names := frame.columns.tolist())) < len(names):  # `is_unique` is far slower
        raise JobError(f"rows are dicts, so each column needs its own name: {names}")
    return frame


def _values(column: Any) -> list[Any]:
    values = zip(column.tolist(), column.isna().tolist())
    return [None if is_absent else value for value, is_absent in values]
