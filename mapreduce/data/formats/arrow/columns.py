"""Converts columns of Apache Arrow to Python values, without silent loss.

Arrow's times may have nanoseconds, and years that Python's types don't support. A column is read as
`datetime`, `date`, `time` or `timedelta` if these types represent all its values exactly, otherwise
as texts (`mapreduce.data.formats.arrow.times`). `parse_time` reads such texts.
"""

import operator
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.formats.arrow import times

_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
"""Unit -> the number of digits in the fraction of a second."""


def has_times(kind: Any) -> bool:
    """True for types of times, and for nested types that contain them."""
    return types.is_temporal(kind) or any(
        has_times(kind.field(at).type) for at in range(kind.num_fields)
    )


def is_plain(kind: Any) -> bool:
    """True if pyarrow's `to_pylist` returns the same as `values`."""
    return not has_times(kind) or (types.is_temporal(kind) and _python_type(kind) is kind)


def is_exact(column: Any) -> bool:
    """True if Python's types represent every time in a flat column of times exactly."""
    try:
        plain = column.cast(_python_type(column.type))
        ends = pyarrow.compute.min_max(plain.view(f"int{plain.type.bit_width}"))
        values(pyarrow.array(ends.as_py().values(), ends.type[0].type).view(plain.type))
    except (pyarrow.ArrowInvalid, OverflowError, ValueError):
        return False
    return True


def is_known_zone(zone: str) -> bool:
    """True if this machine has the rules of a time zone."""
    try:
        pyarrow.scalar(0, pyarrow.timestamp("s", zone)).as_py()
    except (KeyError, ValueError):
        return False
    return True


def values(column: Any, *, times_as_text: bool = False) -> list[Any]:
    """The values of a column as Python objects."""
    if times_as_text:
        return [_value(scalar, _text) for scalar in column]
    if types.is_temporal(column.type):
        column = column.cast(_python_type(column.type))
    if types.is_timestamp(column.type):
        return _moments(column)
    if is_plain(column.type):
        return column.to_pylist()  # type: ignore[no-any-return]
    return [_value(scalar, _time) for scalar in column]


def _moments(column: Any) -> list[Any]:
    """The same as `to_pylist` of timestamps. With numpy it takes a tenth of the time."""
    kind, numpy = column.type, sys.modules.get("numpy")
    if numpy is None or column.null_count == len(column):
        return column.to_pylist()  # type: ignore[no-any-return]
    counts = column.cast(pyarrow.int64()).to_pylist()
    moments: list[Any] = numpy.array(counts, f"datetime64[{kind.unit}]").tolist()
    # For a year that `datetime` lacks, numpy returns a number or None. pyarrow raises an error.
    if operator.countOf(map(type, moments), datetime) != len(column) - column.null_count:
        return column.to_pylist()  # type: ignore[no-any-return]
    if kind.tz is None:
        return moments
    zone = pyarrow.scalar(0, kind).as_py().tzinfo
    return [moment and moment.replace(tzinfo=UTC).astimezone(zone) for moment in moments]


def _value(scalar: Any, time_of: Callable[[Any], Any]) -> Any:
    """A single value, in which `time_of` converts the times."""
    kind = scalar.type
    if not scalar.is_valid:
        return None
    if types.is_temporal(kind):
        return time_of(scalar)
    if types.is_struct(kind):
        return {name: _value(field, time_of) for name, field in scalar.items()}
    if types.is_map(kind):
        return [tuple(_value(entry, time_of).values()) for entry in scalar.values]
    if types.is_nested(kind):
        return [_value(item, time_of) for item in scalar.values]
    return scalar.as_py()


def _time(scalar: Any) -> Any:
    return scalar.cast(_python_type(scalar.type)).as_py()


def _python_type(kind: Any) -> Any:
    """The type to cast to, so that pyarrow returns Python's own types. It converts nanoseconds to
    pandas objects if pandas is installed."""
    if getattr(kind, "unit", "") != "ns":
        return kind
    if types.is_timestamp(kind):
        return pyarrow.timestamp("us", kind.tz)
    return pyarrow.time64("us") if types.is_time(kind) else pyarrow.duration("us")


def _text(scalar: Any) -> str:
    kind, count = scalar.type, scalar.value
    if types.is_date32(kind):
        return times.date_text(count)
    if types.is_date64(kind):
        return times.date_text(count // 86_400_000)
    digits = _DIGITS[kind.unit]
    nanoseconds = count * 10 ** (9 - digits)
    if types.is_time(kind):
        return times.time_text(nanoseconds, digits)
    if types.is_duration(kind):
        return times.duration_text(nanoseconds, digits)
    return times.moment_text(nanoseconds, digits, _offset(nanoseconds, kind.tz))


def _offset(nanoseconds: int, zone: str | None) -> timedelta | None:
    """A time zone's offset from UTC at a moment; zero for an unknown zone, and for years that
    `datetime` can't represent."""
    if zone is None:
        return None
    try:
        moment = pyarrow.scalar(nanoseconds // times.SECOND, pyarrow.timestamp("s", zone))
        return moment.as_py().utcoffset()  # type: ignore[no-any-return]
    except (KeyError, OverflowError, ValueError):
        return timedelta()


def parse_time(text: str, kind: Any) -> int:
    """Arrow's integer for a time that is given as text."""
    if types.is_date(kind):
        days = times.read_date(text)
        return days if types.is_date32(kind) else days * 86_400_000
    if types.is_time(kind):
        nanoseconds = times.read_time(text)
    elif types.is_duration(kind):
        nanoseconds = times.read_duration(text)
    else:
        nanoseconds, has_offset = times.read_moment(text)
        if has_offset != (kind.tz is not None):
            raise ValueError(f"{text!r} has {'an' if has_offset else 'no'} offset from UTC")
    unit: int = 10 ** (9 - _DIGITS[kind.unit])
    count, rest = divmod(nanoseconds, unit)
    if rest:
        raise ValueError(f"{text!r} is more precise than {kind}")
    return count
