"""Converts between Arrow durations and SQL intervals, including in nested columns.

A duration is one number. An interval consists of months, days and nanoseconds.

DuckDB intervals become `timedelta`s in `from_arrow`. No output format can store an interval that
contains months, so convert such intervals in DuckDB, for example to days.
"""

from importlib import import_module
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.data.formats.arrow.column_casts import map_leaves

_INTERVAL = [("months", "i4"), ("days", "i4"), ("nanoseconds", "i8")]
"""The memory layout of Arrow's month_day_nano interval, as a NumPy dtype."""
_NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_DAY_NS = 86_400 * 10**9
_MAX_DAYS = 100_000_000
"""The maximum number of days to convert, which fits in both a duration and an interval."""


def from_durations(column: Any) -> Any:
    """Convert durations to intervals of whole days and a remainder, as DuckDB subtracts times.

    >>> from_durations(pyarrow.array([-86_401], pyarrow.duration("s")))[0].as_py()
    MonthDayNano(months=0, days=-1, nanoseconds=-1000000000)
    """
    return map_leaves(column, types.is_duration, _intervals)


def to_durations(column: Any) -> Any:
    """Convert intervals to microsecond durations. Raises ValueError if that is not exact."""
    return map_leaves(column, types.is_interval, _durations)


def _intervals(durations: Any) -> Any:
    numpy = import_module("numpy")
    unit_ns = _NANOSECONDS[durations.type.unit]
    counts = _values(durations, "i8")
    per_day = _DAY_NS // unit_ns
    rests = numpy.fmod(counts, per_day)  # unlike %, fmod keeps the sign of `counts`
    parts = numpy.zeros(len(counts), _INTERVAL)
    parts["days"], parts["nanoseconds"] = _checked((counts - rests) // per_day), rests * unit_ns
    return _column(parts, pyarrow.month_day_nano_interval(), durations)


def _durations(intervals: Any) -> Any:
    parts = _values(intervals, _INTERVAL)
    if parts["months"].any() or (parts["nanoseconds"] % 1000).any():
        raise ValueError("an interval has months or nanoseconds, which a timedelta lacks")
    days = _checked(parts["days"].astype("i8"))
    counts = days * (_DAY_NS // 1000) + parts["nanoseconds"] // 1000
    return _column(counts, pyarrow.duration("us"), intervals)


def _checked(days: Any) -> Any:
    if (abs(days) > _MAX_DAYS).any():
        raise ValueError(f"a duration has more than {_MAX_DAYS:,} days")
    return days


def _values(column: Any, dtype: Any) -> Any:
    """Copy a column to NumPy with zeros for nulls, avoiding `to_numpy`'s import of pandas."""
    numpy = import_module("numpy")

    def view(array: Any, dtype: Any) -> Any:
        data = array.buffers()[1] or b""
        return numpy.frombuffer(data, dtype, array.offset + len(array))[array.offset :]

    values = view(column, dtype).copy()
    values[view(column.is_null().cast("int8"), bool)] = 0
    return values


def _column(values: Any, kind: Any, with_nulls_of: Any) -> Any:
    # Copy the column so that its validity bitmap starts at offset 0.
    validity = pyarrow.concat_arrays([with_nulls_of]).buffers()[0]
    return pyarrow.Array.from_buffers(kind, len(values), [validity, pyarrow.py_buffer(values)])
