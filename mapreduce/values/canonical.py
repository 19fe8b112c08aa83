"""Equality and ordering of keys and values across types.

Python's own `==`, `hash` and `<` are not enough. They confuse the two occurrences of the
repeated hour at the end of daylight saving time. A `numpy.datetime64` may equal a
`pandas.Timestamp` but have a different hash. NaN is neither less nor greater than a number.
So the engine compares canonical stand-ins, which user code never receives as keys or values.

numpy and pandas are never imported here: their objects exist only if the job has imported them.
"""

import builtins
import copy
import dataclasses
import functools
import math
import operator
import sys
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from typing import Any
from uuid import UUID

ORDERED = frozenset([bool, int, str, bytes, Fraction, date, timedelta, UUID])
"""Types whose objects `comparable` returns unchanged. Loops test for them to save the call."""
CANONICAL = ORDERED | {float, type(None)}
"""Types whose objects `canonical` returns unchanged."""
FROZEN_DICTS: tuple[Any, ...] = tuple(filter(None, [getattr(builtins, "frozendict", None)]))
"""The class `frozendict` for use with `isinstance`. The tuple is empty before Python 3.15."""


# Equality ----------------------------------------------------------------------------------------


def canonical(item: Any) -> Any:
    """Return a stand-in for an item, such that equivalent items are equal and hash alike.

    The stand-in is the item itself where possible.

    >>> from zoneinfo import ZoneInfo
    >>> summer = datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Rome"))
    >>> winter = summer.replace(fold=1)
    >>> summer == winter, canonical(summer) == canonical(winter)
    (True, False)
    """
    kind = type(item)
    if kind in CANONICAL:
        return item
    if kind is tuple:
        for part in item:
            if type(part) not in CANONICAL:
                break
        else:
            return item
    return _converter(kind)(item)  # type: ignore[arg-type]  # classes are hashable


@functools.lru_cache(maxsize=256)
def _converter(kind: type) -> Callable[[Any], Any]:
    """Return the function that computes `canonical` for objects of a class."""
    converters: dict[type, Callable[[Any], Any]] = {}  # subclasses come before their bases
    if pandas := sys.modules.get("pandas"):
        converters |= dict.fromkeys([type(pandas.NA), type(pandas.NaT)], lambda _: None)
        converters |= dict.fromkeys([pandas.Timestamp, pandas.Timedelta], _of_pandas_time)
    if numpy := sys.modules.get("numpy"):
        converters |= dict.fromkeys([numpy.datetime64, numpy.timedelta64], _of_numpy_time)
        converters |= {numpy.bool_: bool, numpy.integer: int, numpy.floating: _of_numpy_float}
        converters[numpy.complexfloating] = _of_complex
    converters |= {
        tuple: functools.partial(with_items, canonical, tuple),
        frozenset: functools.partial(with_items, canonical, frozenset),
        **dict.fromkeys(FROZEN_DICTS, _of_frozen_dict),
        Decimal: _of_decimal,
        complex: _of_complex,
        datetime: _of_datetime,
        date: lambda day: date.fromordinal(day.toordinal()),
        timedelta: timedelta.__pos__,
    }
    for base, convert in converters.items():
        if issubclass(kind, base):
            return convert
    return functools.partial(with_fields, canonical) if compares_fields(kind) else lambda it: it


def with_items(convert: Callable[[Any], Any], kind: type, items: Any) -> Any:
    """Apply `convert` to a collection's items. Return a new `kind` if any item changes."""
    parts = list(map(convert, items))
    return items if all(map(operator.is_, parts, items)) else kind(parts)


def _of_frozen_dict(mapping: Any) -> Any:
    return FROZEN_DICTS[0](map(canonical, mapping.items()))


def _of_decimal(number: Decimal) -> Decimal | int:
    """Convert a small integral Decimal to int, as comparing it to a numpy integer would raise."""
    is_small = number.is_finite() and number.adjusted() < 20  # 2**64 has 20 digits
    return int(number) if is_small and number == int(number) else number


def _of_complex(number: Any) -> Any:
    return complex(number) if number.imag else float(number.real)


def _of_numpy_float(number: Any) -> float | Fraction:
    nearest = float(number)
    if nearest == number:
        return nearest
    return math.nan if math.isnan(nearest) else Fraction(*number.as_integer_ratio())


@functools.lru_cache(maxsize=256)
def is_named_tuple(kind: Any) -> bool:
    """Return True for a named tuple class whose objects have no state but their items.

    The class must also compare, hash and iterate as `tuple` does.
    """
    if not issubclass(kind, tuple) or not hasattr(kind, "_make") or kind.__dictoffset__:
        return False
    methods = "__eq__", "__lt__", "__hash__", "__iter__", "__len__", "__getitem__"
    return all(getattr(kind, name) is getattr(tuple, name) for name in methods)


def compares_fields(kind: type) -> bool:
    """Return True for a dataclass with the `__eq__` that `dataclass` generates."""
    params = vars(kind).get("__dataclass_params__")
    return params is not None and params.eq


def compared_fields(item: Any) -> dict[str, Any]:
    """Return the names and values of the fields that a dataclass compares."""
    fields = dataclasses.fields(item)
    return {field.name: getattr(item, field.name) for field in fields if field.compare}


def compared_attributes(item: Any) -> dict[str, Any]:
    """Return the names and values of an attrs object's compared fields, after any `eq_key`."""
    values = ((attr, getattr(item, attr.name)) for attr in type(item).__attrs_attrs__ if attr.eq)
    return {attr.name: attr.eq_key(value) if attr.eq_key else value for attr, value in values}


def with_fields(convert: Callable[[Any], Any], item: Any) -> Any:
    """Apply `convert` to a dataclass's compared fields. Return a copy if any field changes."""
    for name, value in compared_fields(item).items():
        if (converted := convert(value)) is not value:
            item = copy.copy(item)
            object.__setattr__(item, name, converted)  # the class may be frozen
    return item


# Times -------------------------------------------------------------------------------------------

_EPOCH = datetime(1970, 1, 1)
_MICROSECOND = timedelta(microseconds=1)
_ATTOSECONDS = {
    **{unit: 1000**power for power, unit in enumerate(["as", "fs", "ps", "ns", "us", "ms", "s"])},
    **{unit: s * 10**18 for unit, s in {"m": 60, "h": 3600, "D": 86_400, "W": 604_800}.items()},
}
"""The length of each numpy time unit in attoseconds."""


@functools.total_ordering
@dataclasses.dataclass(frozen=True, slots=True)
class ExactTime:
    """A timestamp or duration that is too precise or too large for Python's types.

    Its value is `rounded` plus `rest_attoseconds`, which is never 0.
    """

    rounded: datetime | timedelta
    rest_attoseconds: int

    def __lt__(self, other: Any) -> bool:
        is_exact = isinstance(other, ExactTime)
        theirs = (other.rounded, other.rest_attoseconds) if is_exact else (other, 0)
        return (self.rounded, self.rest_attoseconds) < theirs


def _of_datetime(moment: datetime) -> datetime:
    """Return a plain datetime whose time zone, if any, is a fixed UTC offset.

    Python compares times in the same zone by their wall clocks alone (PEP 495), which
    confuses the repeated hour at the end of daylight saving time.
    """
    if type(moment) is datetime and isinstance(moment.tzinfo, timezone | None):
        return moment
    offset = moment.utcoffset()
    return datetime.combine(moment, moment.time(), None if offset is None else timezone(offset))


def with_fixed_offsets(item: Any) -> Any:
    """Make only the datetimes in a dataclass or tuple canonical, so that no field changes type."""
    if compares_fields(type(item)):
        return with_fields(with_fixed_offsets, item)
    if type(item) is tuple:
        return tuple(map(with_fixed_offsets, item))
    return _of_datetime(item) if type(item) is datetime else item


def _of_pandas_time(time: Any) -> Any:
    return _of_numpy_time(time.to_numpy(), None if getattr(time, "tz", None) is None else UTC)


def _of_numpy_time(time: Any, zone: timezone | None = None) -> Any:
    """Return the canonical form of a `datetime64` or `timedelta64`.

    A day, month or year is converted to the instant at which it begins.
    """
    if time.item() is None:  # NaT
        return None
    unit, step = sys.modules["numpy"].datetime_data(time.dtype)
    count = step * int(time.view("int64"))
    is_moment = time.dtype.kind == "M"
    if unit not in _ATTOSECONDS:  # months and years have no fixed length
        months = 12 * count if unit == "Y" else count
        return _of_numpy_time(time.astype("datetime64[D]")) if is_moment else months
    zero: Any = _EPOCH if is_moment else timedelta()
    attoseconds = count * _ATTOSECONDS[unit]
    try:
        rounded = zero + attoseconds // _ATTOSECONDS["us"] * _MICROSECOND
    except OverflowError:
        rounded = zero.max if attoseconds > 0 else zero.min
    rest = attoseconds - (rounded - zero) // _MICROSECOND * _ATTOSECONDS["us"]
    if zone is not None:
        rounded = rounded.replace(tzinfo=zone)
    return ExactTime(rounded, rest) if rest else rounded


# Null and NaN ------------------------------------------------------------------------------------


@functools.total_ordering
class _Extreme:
    """A sentinel that sorts before all other objects if `is_least`, and otherwise after them."""

    def __init__(self, *, is_least: bool) -> None:
        self._is_least = is_least

    def __lt__(self, other: Any) -> bool:
        return self._is_least and other is not self


NULL = _Extreme(is_least=True)
NAN = _Extreme(is_least=False)


def comparable(item: Any) -> Any:
    """Return a sort key that puts nulls first, NaN last, and other items in their own order.

    The same rule applies inside tuples, lists and dataclasses with `order=True`.

    >>> sorted([2, math.nan, None, math.inf, 1], key=comparable)
    [None, 1, 2, inf, nan]
    """
    kind = type(item)
    if kind in ORDERED:
        return item
    if kind is float:
        return item if item == item else NAN
    if kind is tuple:
        for part in item:
            if type(part) not in ORDERED:
                return tuple(map(comparable, item))
        return item
    for sequence in (tuple, list):
        if isinstance(item, sequence):
            return sequence(map(comparable, item)) if kind.__lt__ is sequence.__lt__ else item
    if compares_fields(kind):
        return with_fields(comparable, item) if kind.__dataclass_params__.order else item
    item = canonical(item)
    if item is None:
        return NULL
    return NAN if _is_nan(item) else item


def has_nan(key: Any) -> bool:
    """Return True if a key is or contains NaN."""
    if type(key) in ORDERED:
        return False
    if isinstance(key, tuple | frozenset):
        return any(map(has_nan, key))
    if isinstance(key, FROZEN_DICTS):
        return any(map(has_nan, key.items()))
    if compares_fields(type(key)):
        return any(map(has_nan, compared_fields(key).values()))
    return _is_nan(canonical(key))


def replace_nan(marker: Any, key: Any) -> Any:
    """Return a key in which `marker` takes the place of each NaN."""
    replace = functools.partial(replace_nan, marker)
    for collection in (tuple, frozenset):
        if isinstance(key, collection):
            return collection(map(replace, key))
    if isinstance(key, FROZEN_DICTS):
        return FROZEN_DICTS[0](map(replace, key.items()))
    if compares_fields(type(key)):
        return with_fields(replace, key)
    return marker if has_nan(key) else key


def _is_nan(item: Any) -> bool:
    return isinstance(item, float | Decimal) and item != item
