"""Converts Arrow columns to Python values, without silent loss.

Arrow's times may have nanoseconds, and years that Python's types don't support. A column is
read as `datetime`, `date`, `time` or `timedelta` if that represents all its values exactly,
and otherwise with pandas' types. If those fail too, it travels as strings
(`mapreduce.data.formats.arrow.times`) that only a copy may use, and that `parse_time` reads back.
"""

import array
import functools
import operator
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, date, datetime, timedelta, tzinfo
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Literal

import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.formats.arrow import times

Form = Literal["python", "pandas", "text"]
"""The types that the times in a column become."""

_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
"""Unit -> the number of digits in the fraction of a second."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_ZEROS = re.compile(r"(?:\.0+|(?<=\.\d{3})0+|(?<=\.\d{6})0+)(?!\d)")
_EPOCH_DAY = date(1970, 1, 1).toordinal()
_NOT_A_TIME = -(2**63)
"""The count of nanoseconds that pandas takes for a missing value."""


def of_integers(numbers: Sequence[int], bits: int = 64) -> Any:
    """Build an int32 or int64 column without `pyarrow.array`, which would import pandas."""
    data = pyarrow.py_buffer(array.array("q" if bits == 64 else "i", numbers))
    return pyarrow.Array.from_buffers(
        pyarrow.type_for_alias(f"int{bits}"), len(numbers), [None, data]
    )


def has_times(kind: Any) -> bool:
    """Return whether a type is or contains a date, time, timestamp or duration."""
    return (types.is_temporal(kind) and not types.is_interval(kind)) or any(
        has_times(kind.field(at).type) for at in range(kind.num_fields)
    )


def is_plain(kind: Any) -> bool:
    """Return whether pyarrow's `to_pylist` gives the same result as `values` for this type."""
    return not has_times(kind) or (types.is_temporal(kind) and _python_type(kind) is kind)


def times_in(column: Any) -> list[Any]:
    """Return the temporal arrays in a column, flattened out of any structs, lists or maps."""
    if not has_times(column.type):
        return []
    if types.is_temporal(column.type):
        return [column]
    if types.is_map(column.type):
        column = column.cast(pyarrow.list_(column.type.field(0)))
    parts = column.flatten() if types.is_struct(column.type) else [column.flatten()]
    return [times for part in parts for times in times_in(part)]


def form_of(chunks: Iterable[Any], rules: times.TimeRules) -> Form:
    """Return the first form that represents all times in a column exactly."""
    leaves = [leaf for chunk in chunks for leaf in times_in(chunk)]
    forms: list[Form] = ["pandas"] if rules.in_pandas else ["python", "pandas"]
    for form in forms[:1] if rules.predates_version_6 else forms:
        if all(is_exact(leaf, form) for leaf in leaves):
            return form
    return "text"


def is_exact(column: Any, form: Form = "python") -> bool:
    """Return whether Python's (or pandas') types hold every time in a flat column exactly."""
    if form == "pandas" and not find_spec("pandas"):
        return False
    if form == "pandas" and _is_for_pandas(column.type) and column.type.unit == "ns":
        return bool(pyarrow.compute.min(column.view("int64")).as_py() != _NOT_A_TIME)
    try:
        plain = column.cast(_python_type(column.type))
        ends = pyarrow.compute.min_max(plain.view(f"int{plain.type.bit_width}"))
        counts = list(ends.as_py().values())
        if not _are_usual(counts, plain.type):
            values(pyarrow.array(counts, ends.type[0].type).view(plain.type))
    except (pyarrow.ArrowInvalid, OverflowError, ValueError):
        return False
    return True


def _are_usual(counts: list[int | None], kind: Any) -> bool:
    """Return whether raw dates or timestamps are within 1,000 years of 1970.

    Such values certainly fit Python's types, so a slower trial conversion is not needed.
    """
    days = 365_000
    if types.is_timestamp(kind) and (kind.tz is None or is_known_zone(kind.tz)):
        return all(abs(count or 0) < days * 86_400 * 10 ** _DIGITS[kind.unit] for count in counts)
    return types.is_date32(kind) and all(abs(count or 0) < days for count in counts)


def is_known_zone(zone: str) -> bool:
    """Return whether this machine's time zone database contains `zone`."""
    try:
        _zone(zone)
    except (KeyError, ValueError):
        return False
    return True


def values(column: Any, form: Form = "python") -> list[Any]:
    """Convert a column to Python objects."""
    if types.is_date32(column.type) and form != "text":
        return _dates(column)
    if not has_times(column.type):
        return column.to_pylist()  # type: ignore[no-any-return]
    if form == "text" and types.is_temporal(column.type):
        counts = column.cast(f"int{column.type.bit_width}").to_pylist()
        text = functools.partial(_text_of_count, column.type)
        return [None if count is None else text(count) for count in counts]
    if form == "text":
        return [_value(scalar, _text) for scalar in column]
    if form == "pandas" and _is_for_pandas(column.type) and column.type.unit == "ns":
        return column.to_pylist()  # type: ignore[no-any-return]
    if form == "pandas":
        return [_value(scalar, _pandas_time) for scalar in column]
    if types.is_temporal(column.type):
        column = column.cast(_python_type(column.type))
    if types.is_timestamp(column.type):
        return _moments(column)
    if is_plain(column.type):
        return column.to_pylist()  # type: ignore[no-any-return]
    return [_value(scalar, _time) for scalar in column]


def _dates(column: Any) -> list[Any]:
    """Convert dates like `to_pylist`, but several times as fast."""
    days = column.cast(pyarrow.int32()).to_pylist()
    try:
        dates = {day: date.fromordinal(_EPOCH_DAY + day) for day in set(days) - {None}}
    except (ValueError, OverflowError):  # pyarrow raises the error that callers expect
        return column.to_pylist()  # type: ignore[no-any-return]
    return list(map(dates.get, days))


def _moments(column: Any) -> list[Any]:
    """Convert timestamps like `to_pylist`, but ten times as fast if NumPy is imported."""
    kind = column.type
    numpy = sys.modules.get("numpy")
    if numpy is None or column.null_count == len(column):
        return column.to_pylist()  # type: ignore[no-any-return]
    counts = column.cast(pyarrow.int64()).to_pylist()
    moments: list[Any] = numpy.array(counts, f"datetime64[{kind.unit}]").tolist()
    # For a year outside the range of `datetime`, NumPy silently returns a number or None.
    # Fall back to pyarrow, which raises an error.
    if operator.countOf(map(type, moments), datetime) != len(column) - column.null_count:
        return column.to_pylist()  # type: ignore[no-any-return]
    if kind.tz is None:
        return moments
    zone = pyarrow.scalar(0, kind).as_py().tzinfo
    return [moment and moment.replace(tzinfo=UTC).astimezone(zone) for moment in moments]


def _value(scalar: Any, time_of: Callable[[Any], Any]) -> Any:
    """Convert an Arrow scalar to Python, using `time_of` for the times in it."""
    kind = scalar.type
    if not scalar.is_valid:
        return None
    if not has_times(kind):
        return scalar.as_py()
    if types.is_temporal(kind):
        return time_of(scalar)
    if types.is_struct(kind):
        return {name: _value(field, time_of) for name, field in scalar.items()}
    if types.is_map(kind):
        return [tuple(_value(entry, time_of).values()) for entry in scalar.values]
    return [_value(item, time_of) for item in scalar.values]


def _time(scalar: Any) -> Any:
    return scalar.cast(_python_type(scalar.type)).as_py()


def _is_for_pandas(kind: Any) -> bool:
    return bool(types.is_timestamp(kind) or types.is_duration(kind))


def _pandas_time(scalar: Any) -> Any:
    if not _is_for_pandas(scalar.type):
        return _time(scalar)
    pandas = import_module("pandas")
    return (pandas.Timestamp if types.is_timestamp(scalar.type) else pandas.Timedelta)(
        scalar.as_py()
    )


def _python_type(kind: Any) -> Any:
    """Return `kind` with nanoseconds replaced by microseconds.

    pyarrow then returns standard library objects. It would convert nanoseconds to pandas
    objects if pandas is installed.
    """
    if getattr(kind, "unit", "") != "ns":
        return kind
    if types.is_timestamp(kind):
        return pyarrow.timestamp("us", kind.tz)
    return pyarrow.time64("us") if types.is_time(kind) else pyarrow.duration("us")


def has_texts(column: Any, texts: Sequence[Any]) -> bool:
    """Return whether formatting a flat column of times yields the strings `texts`.

    Trailing zeros in fractions are ignored, because the strings may come from a file with a
    coarser unit.
    """
    formatted = values(column, "text")
    return formatted == texts or all(
        actual is None or _ZEROS.sub("", actual) == _ZEROS.sub("", expected)
        for actual, expected in zip(formatted, texts)
    )


def _text(scalar: Any) -> str:
    return _text_of_count(scalar.type, scalar.value)


def _text_of_count(kind: Any, count: int) -> str:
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
    """Return a time zone's UTC offset at a given time, or None without a zone.

    The offset is zero for an unknown zone, and for years that `datetime` can't represent.
    """
    if zone is None:
        return None
    try:
        moment = _EPOCH + timedelta(seconds=nanoseconds // times.SECOND)
        return moment.astimezone(_zone(zone)).utcoffset()
    except (KeyError, OverflowError, ValueError):
        return timedelta()


@functools.lru_cache(maxsize=64)
def _zone(name: str) -> tzinfo:
    return pyarrow.scalar(0, pyarrow.timestamp("s", name)).as_py().tzinfo  # type: ignore[no-any-return]


def parse_time(text: str, kind: Any) -> int:
    """Parse an ISO 8601 string into the integer that Arrow stores for the type `kind`."""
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
