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

import contextlib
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
    """Return a record's fields as a dict, or None for a non-record. A dict is not copied.

    >>> from collections import namedtuple
    >>> fields_of(namedtuple("Point", "x y")(1, 2)), fields_of((1, 2))
    ({'x': 1, 'y': 2}, None)
    """
    return item if type(item) is dict else _field_reader(type(item))(item)  # type: ignore[arg-type]


@functools.lru_cache(maxsize=256)
def _field_reader(kind: Any) -> Callable[[Any], Row | None]:
    # `__fields_set__` identifies a pydantic model.
    if issubclass(kind, Mapping) or hasattr(kind, "__fields_set__"):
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
    """Return a Struct's fields under their encoded names, including its tag if it has one."""
    config = item.__struct_config__
    tag = {config.tag_field: config.tag} if config.tag_field else {}
    fields = zip(item.__struct_encode_fields__, msgspec.structs.astuple(item))
    return tag | {name: value for name, value in fields if value is not msgspec.UNSET}


def as_row(item: Any) -> Row:
    """Convert a dataset item to a dict from column names to values.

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
    """Flatten (key, (a, b)) or (key, [a, b]) to (key, a, b), as a job's output does."""
    if type(item) is tuple and len(item) == 2 and isinstance(item[1], tuple | list):
        return item[0], *item[1]
    return item


# Values ------------------------------------------------------------------------------------------


def plain(value: Any) -> Any:
    """Return a deep copy of a value, reduced to types that formats and tables support.

    Records become dicts, tables become lists of rows, tensors become arrays, enum members
    become their values, and missing values become None.

    >>> from collections import namedtuple
    >>> plain([namedtuple("Point", "x y")(1, (2, 3))])
    [{'x': 1, 'y': (2, 3)}]
    """
    kind = type(value)
    if kind is dict:
        if are_plain(map(type, value.values())):
            return value.copy()
        return {name: v if type(v) in IMMUTABLE else plain(v) for name, v in value.items()}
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
    """Return whether a value is None, `pandas.NA`, `pandas.NaT` or `numpy.ma.masked`."""
    markers = [("pandas", "NA"), ("pandas", "NaT"), ("numpy.ma", "masked")]
    return value is None or any(
        value is getattr(sys.modules.get(module), name, None) for module, name in markers
    )


def is_array(value: Any) -> bool:
    """Return whether a value is an array or tensor.

    pandas, Arrow and Polars columns are excluded, because they can hold missing values.
    """
    kind = type(value)
    is_column = kind.__module__.partition(".")[0] in ("pandas", "pyarrow", "polars")
    return hasattr(kind, "__array__") and hasattr(value, "shape") and not is_column


def as_array(value: Any) -> Any:
    """Convert an array or tensor to a NumPy array, moving a PyTorch tensor to the CPU first."""
    on_cpu = value.detach().cpu() if hasattr(value, "detach") else value
    return sys.modules["numpy"].asanyarray(on_cpu)


def is_polars_series(value: Any) -> bool:
    return isinstance(value, getattr(sys.modules.get("polars"), "Series", ()))


def has_nanoseconds(column: Any) -> bool:
    """Return whether a Polars series contains times that Python's types would truncate."""
    unit = "ns" if str(column.dtype) == "Time" else getattr(column.dtype, "time_unit", "")
    return unit == "ns" and bool((column.to_physical() % 1000).ne(0).any())


def polars_values(column: Any) -> list[Any]:
    """Convert a Polars series to a list, using pandas' types for times with nanoseconds.

    Without pyarrow or pandas, Polars truncates such times to microseconds.
    """
    if has_nanoseconds(column):
        with contextlib.suppress(ImportError, ValueError):
            return list(column.to_arrow().to_pylist())
    return list(column.to_list())


# Tables ------------------------------------------------------------------------------------------


def is_table(value: Any) -> bool:
    """Return whether a value is an Arrow table or record batch, or a pandas or Polars frame."""
    kind = type(value)
    return hasattr(kind, "columns") and (hasattr(kind, "__arrow_c_stream__") or is_pandas(value))


def is_pandas(value: Any) -> bool:
    return isinstance(value, getattr(sys.modules.get("pandas"), "DataFrame", ()))


def rows_of(table: Any) -> Iterator[Row]:
    """Return an iterator over a table's rows as dicts."""
    if hasattr(table, "to_pylist"):
        return iter(table.to_pylist())
    if not is_pandas(table):
        names = table.columns
        return (dict(zip(names, row)) for row in zip(*map(polars_values, table.get_columns())))
    frame = flat_frame(table)
    values = (_values(column) for _, column in frame.items())
    names = list(frame.columns)
    return (dict(zip(names, row)) for row in zip(*values)) if names else ({} for _ in frame.index)


def flat_frame(frame: Any) -> Any:
    """Return a pandas data frame with its named index levels moved into columns.

    A level with the name of an existing column is not moved. Raises `JobError` for duplicate
    column names.
    """
    levels = [name for name in frame.index.names if name is not None and name not in frame.columns]
    frame = frame.reset_index(levels) if levels else frame
    if len(set(names := frame.columns.tolist())) < len(names):  # `is_unique` is far slower
        raise JobError(f"rows are dicts, so each column needs its own name: {names}")
    return frame


def _values(column: Any) -> list[Any]:
    values = zip(column.tolist(), column.isna().tolist())
    return [None if is_absent else value for value, is_absent in values]
