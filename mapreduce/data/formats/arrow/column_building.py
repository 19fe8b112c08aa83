"""Builds Arrow columns from Python values, without silent loss.

`pyarrow.array` coerces mixed values: True becomes 1.0 beside a float, and a time loses its
zone or its nanoseconds. So this module passes it values of only one class at a time. Lists
and dicts are taken apart first, and mixed values are then cast to their `common_type`.
"""

import enum
import functools
import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence, ValuesView
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from operator import attrgetter
from types import NoneType
from typing import Any

import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.formats.arrow import column_casts, columns
from mapreduce.data.formats.arrow.column_types import (
    DECIMAL_DIGITS,
    common_type,
    conflict,
    family,
    schema_of,
)
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tabular import is_missing
from mapreduce.data.row_loops import classes_of

_TIMES = (datetime, time, timedelta)
_UNIFORM = frozenset([NoneType, bool, int, float, str, bytes, date, Decimal, list, tuple, dict])
"""Common classes whose values can be grouped by class alone, without calling `variant_of`."""


class Fit(enum.Enum):
    """How strictly values must match the requested Arrow type."""

    EXACT = enum.auto()
    """Accept only values that read back unchanged. A timestamp's zone overrides the type's."""
    TEXTS = enum.auto()
    """Like `EXACT`, but also accept times as the strings that `columns.values` produces."""
    DECLARED = enum.auto()
    """Convert leniently, because the user declared the type.

    float32 rounds, integers may become floats or times, ISO 8601 strings may become times,
    and dicts may lack fields.
    """


def array(values: Sequence[Any], kind: Any = None, *, fit: Fit = Fit.EXACT) -> Any:
    """Build an Arrow array of type `kind`, or of an inferred type if `kind` is None.

    Raises one of `column_casts.UNFIT` if a value would change.

    >>> array([[1, 2.5], None]).to_pylist()
    [[1.0, 2.5], None]
    """
    classes = classes_of(values) - {NoneType}
    if (len(classes) == 1 and classes <= _UNIFORM) or _are_alike_moments(values, classes):
        return _of_one_variant(values, kind, fit)
    positions = defaultdict(list)
    for at, variant in enumerate(map(type if classes <= _UNIFORM else variant_of, values)):
        positions[variant].append(at)
    parts = [
        _of_one_variant([values[at] for at in group], kind, fit)
        for group in positions.values() or [[]]
    ]
    if len(parts) == 1:
        return parts[0]
    kind = functools.reduce(common_type, (part.type for part in parts))
    joined = pyarrow.concat_arrays([column_casts.cast(part, kind) for part in parts])
    return joined.take(pyarrow.compute.sort_indices(pyarrow.array(chain(*positions.values()))))


def from_numpy(values: Any) -> Any:
    """Convert a one-dimensional NumPy array to an Arrow array."""
    code = values.dtype.kind
    if code in "SU":  # pyarrow would truncate each string at its first zero byte
        return pyarrow.array(values.tolist(), "binary" if code == "S" else "string")
    if code in "Mm":  # pyarrow would ignore the 10 in datetime64[10s]
        unit, _ = sys.modules["numpy"].datetime_data(values.dtype)
        values = values.astype(f"{code}8[{unit}]", copy=False)
    return pyarrow.array(values)


def _are_alike_moments(values: Sequence[Any], classes: set[type]) -> bool:
    """Return whether the values are `datetime`s that are all aware or all naive."""
    if classes != {datetime}:
        return False
    zones = classes_of(map(attrgetter("tzinfo"), filter(None, values)))
    return len(zones) == 1 or NoneType not in zones


def variant_of(value: Any) -> object:
    """Return a key that groups values which pyarrow can safely convert together.

    The key is the value's class, plus the relevant details of times and NumPy values.
    """
    if isinstance(value, _TIMES):
        return type(value), getattr(value, "tzinfo", None) is None, getattr(value, "unit", "")
    return type(value), getattr(value, "dtype", ""), getattr(value, "ndim", 0)


def _of_one_variant(values: Sequence[Any], kind: Any, fit: Fit) -> Any:
    first = next((value for value in values if value is not None), None)
    if is_missing(first):
        return pyarrow.nulls(len(values), kind)
    is_dict = isinstance(first, dict)
    is_list = _is_list(first)
    match None if kind is None else family(kind):
        case None | "struct" if is_dict:
            return _structs(values, kind, fit)
        case "struct" if is_list and fit is Fit.DECLARED:
            return _structs(_named(values, kind), kind, fit)
        case "map" if is_dict:
            return _lists([None if row is None else row.items() for row in values], kind, fit)
        case None | "list" | "map" if is_list:
            return _lists(values, kind, fit)
    return _flat(values, first, kind, fit)


def _is_list(value: Any) -> bool:
    """Return whether a value is list-like: arrays and series are, but data frames are not."""
    is_array = hasattr(value, "dtype") and getattr(value, "ndim", 0) > 0
    return is_array or isinstance(value, list | tuple | set | ValuesView)


def _named(values: Iterable[Any], kind: Any) -> list[Any]:
    """Convert tuples and lists to dicts with the field names of the struct type `kind`."""
    names = list(schema_of(kind))
    return [dict(zip(names, row, strict=True)) if _is_list(row) else row for row in values]


def field_names(rows: Sequence[Any]) -> list[str]:
    """Return the keys of all dicts in order of first appearance. They must be strings."""
    names = list(dict.fromkeys(chain.from_iterable(rows)))
    for name in names:
        if not isinstance(name, str):
            raise TypeError(
                f"a dict has the key {shown(name)}, which is not a string and needs a type such as "
                "map<int64,string>"
            )
    return names


def _structs(values: Sequence[Any], kind: Any, fit: Fit) -> Any:
    rows = [row or {} for row in values]
    names = field_names(rows)
    schema = dict.fromkeys(names) if kind is None else schema_of(kind)
    column_casts.check_known(names, schema)
    if len(names) < len(schema) and fit is not Fit.DECLARED:
        raise TypeError(f"the dicts have only {len(names)} of {len(schema)} fields")
    fields = {
        name: array([row.get(name) for row in rows], field_type, fit=fit)
        for name, field_type in schema.items()
    }
    return column_casts.structs(fields, pyarrow.array([row is None for row in values]))


def _lists(values: Sequence[Any], kind: Any, fit: Fit) -> Any:
    present = [value for value in values if value is not None]
    item_type = None if kind is None else column_casts.item_type(kind)
    is_map = kind is not None and types.is_map(kind)
    if not is_map and _are_stackable(present):
        items = _of_numbers(sys.modules["numpy"].concatenate(present), item_type, fit)
    elif is_map:
        items = array(_named(chain.from_iterable(present), item_type), item_type, fit=fit)
    else:
        items = array(list(chain.from_iterable(present)), item_type, fit=fit)
    lengths = pyarrow.array([None if value is None else len(value) for value in values])
    return column_casts.lists(lengths, items, _with_items(kind, items.type))


def _with_items(kind: Any, item_type: Any) -> Any:
    """Return the list or map type `kind` with `item_type`, whose time zones may differ."""
    if kind is None:
        return pyarrow.list_(item_type)
    if types.is_map(kind):
        return pyarrow.map_(*schema_of(item_type).values())
    if types.is_large_list(kind):
        return pyarrow.large_list(item_type)
    return pyarrow.list_(item_type, getattr(kind, "list_size", -1))


def _are_stackable(values: Sequence[Any]) -> bool:
    """Return whether the values are numeric NumPy arrays that differ only in length.

    Such arrays can be concatenated without creating Python objects. All `values` must have
    the same `variant_of`.
    """
    first = values[0]
    is_array = type(first) is getattr(sys.modules.get("numpy"), "ndarray", None)
    if not is_array or first.dtype.kind not in "biuf":
        return False
    return first.ndim == 1 or all(v.size and v.shape[1:] == first.shape[1:] for v in values)


def _of_numbers(numbers: Any, kind: Any, fit: Fit) -> Any:
    """Convert a NumPy array to a column whose rows are the entries along its first axis."""
    if numbers.ndim == 1:
        return _converted(pyarrow.array(numbers), kind, fit)
    if kind is not None and family(kind) != "list":
        return array(list(numbers), kind, fit=fit)
    count, length, *inner = numbers.shape
    item_type = None if kind is None else column_casts.item_type(kind)
    items = _of_numbers(numbers.reshape(count * length, *inner), item_type, fit)
    return column_casts.lists(pyarrow.repeat(length, count), items, _with_items(kind, items.type))


# Values that contain no others -------------------------------------------------------------------


def _flat(values: Sequence[Any], first: Any, kind: Any, fit: Fit) -> Any:
    if isinstance(first, time) and first.tzinfo is not None:
        raise TypeError("a time of day can't have a time zone")
    if isinstance(first, Decimal) and not all(map(Decimal.is_finite, filter(None, values))):
        raise ValueError("a decimal column can't hold NaN or infinity, so use None instead")
    if kind is not None and types.is_temporal(kind) and isinstance(first, str):
        return _parsed(values, kind, fit)
    if fit is Fit.DECLARED and types.is_decimal(kind) and type(first) is int:
        return pyarrow.array(values, kind)  # convert directly, as the ints may exceed 64 bits
    column = _detected(values, first)
    if fit is not Fit.DECLARED and getattr(kind, "tz", None) and getattr(column.type, "tz", None):
        kind = _in_zone_of(values, column.type.tz, kind)
    return _converted(column, kind, fit)


def _parsed(texts: Sequence[Any], kind: Any, fit: Fit) -> Any:
    if fit is Fit.EXACT:
        raise conflict(pyarrow.string(), kind)
    counts = [None if text is None else columns.parse_time(text, kind) for text in texts]
    column = pyarrow.array(counts, kind)
    if fit is Fit.TEXTS and not columns.has_texts(column, texts):
        raise conflict(pyarrow.string(), kind)
    return column


def _in_zone_of(moments: Sequence[Any], zone: str, kind: Any) -> Any:
    """Return the timestamp type `kind` with the `zone` of the datetimes in `moments`.

    `kind` is returned unchanged if its zone is an alias of `zone`, or if the datetimes have
    several zones, which one column can't hold.
    """
    if zone == kind.tz or len({str(m.tzinfo) for m in moments if m is not None}) > 1:
        return kind
    is_known = columns.is_known_zone(kind.tz)
    is_same = is_known and pyarrow.scalar(pyarrow.scalar(0, kind).as_py()).type.tz == zone
    return kind if is_same else pyarrow.timestamp(kind.unit, zone)


def _detected(values: Sequence[Any], first: Any) -> Any:
    numpy = sys.modules.get("numpy")
    # pyarrow accepts datetime64 in units of days only inside a NumPy array.
    if numpy and isinstance(first, numpy.datetime64 | numpy.timedelta64):
        return from_numpy(numpy.array(values))
    try:
        column = pyarrow.array(values)
    except OverflowError:  # ints become int64 by default
        return pyarrow.array(values, pyarrow.uint64())
    # pyarrow treats pandas' times like Python's, which would drop the nanoseconds.
    if getattr(first, "unit", "") == "ns":
        if types.is_duration(column.type):
            return pyarrow.array(values, pyarrow.duration("ns"))
        return pyarrow.array(values, pyarrow.timestamp("ns", column.type.tz))
    # Use the maximum precision, because later values may have more digits.
    if types.is_decimal128(column.type):
        return column.cast(pyarrow.decimal128(DECIMAL_DIGITS, column.type.scale))
    return column


def _converted(column: Any, kind: Any, fit: Fit) -> Any:
    if kind is None:
        return column
    if fit is Fit.DECLARED:
        return _as_declared(column, kind)
    tests = (types.is_integer, types.is_floating, _is_extension)
    if any(test(column.type) != test(kind) for test in tests):
        raise conflict(column.type, kind)
    return column_casts.cast(column, kind)


def _is_extension(kind: Any) -> bool:
    return isinstance(kind, pyarrow.BaseExtensionType)


def _as_declared(column: Any, kind: Any) -> Any:
    families = {family(column.type), family(kind)}
    if types.is_floating(kind) and (types.is_floating(column.type) or "bool" in families):
        return _rounded(column, kind)
    if types.is_integer(column.type) and types.is_temporal(kind):
        return column.cast(f"int{kind.bit_width}").view(kind)
    if families == {"text", "bytes"}:
        return column.cast(kind)
    if families <= {"date", "timestamp", "local timestamp"}:
        return _as_time(column, kind)
    return column_casts.cast(column, kind)


def _rounded(column: Any, kind: Any) -> Any:
    rounded = column.cast(kind)
    before, after = (pyarrow.compute.is_inf(col.cast("double")) for col in (column, rounded))
    if before != after:
        raise OverflowError(f"the number is too large for {kind}")
    return rounded


def _as_time(column: Any, kind: Any) -> Any:
    if getattr(column.type, "tz", None) not in (None, "UTC") and family(kind) != "timestamp":
        raise TypeError("the time has a zone, which needs a column such as timestamp[us,tz=UTC]")
    converted = column.cast(kind)
    if converted.cast(column.type) != column:
        raise TypeError(f"the time is more precise than {kind}")
    return converted
