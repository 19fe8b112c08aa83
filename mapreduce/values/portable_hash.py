"""A hash and a sort order for keys that are the same on every machine and in every process.

Python's `hash` of a string differs between processes. This module serializes a key to a
canonical form that equal keys share (1 == 1.0 == Decimal(1)), and hashes that with CRC-32.

A key is a hashable object that can be pickled and still equals itself afterwards. Its form contains
- the value of None, numbers, strings, bytes, dates and times, UUIDs, tuples and frozensets;
- for the scalars of numpy and pandas, the form of Python's equal object
  (`mapreduce.values.canonical`);
- the name of a class, and the name and value of a member of an Enum;
- the compared fields of a dataclass, and of an object of attrs or pydantic;
- the pickled state of any other object.
Classes are identified by name, without their module. A handwritten `__eq__` may ignore a part of
the state, so the hash of such an object depends only on its `hashed_part`.
"""

import dataclasses
import functools
import math
import numbers
from collections.abc import Callable, Collection, Iterable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from operator import attrgetter, itemgetter, ne
from typing import Any
from uuid import UUID
from zlib import crc32

import msgspec

from mapreduce.values.canonical import (
    CANONICAL,
    FROZEN_DICTS,
    ORDERED,
    ExactTime,
    canonical,
    comparable,
    compared_attributes,
    compared_fields,
    compares_fields,
    with_fields,
    with_fixed_offsets,
    with_items,
)
from mapreduce.values.own_equality import has_own_equality, hashed_values, is_generated
from mapreduce.values.ties import ByLessThan, ordering_class, sort_rank

Order = tuple[Any, ...]
Shape = frozenset[type] | tuple[Any, ...]
"""The set of types in a collection of keys. For equally long tuples, a shape per position."""

MIXED: Shape = frozenset([object])
NAN_KEY = "nan can't be a key: it does not equal itself; use None for a missing number"
_BYTES = crc32(b"b")
"""The checksum of the prefix that `written` puts before bytes."""
_NUMBERS = frozenset([int, bool, float])
_BUILTIN = CANONICAL | {Decimal, datetime, time}
_UNORDERED = vars(object)["__lt__"]
_PLAIN = {frozenset([kind]) for kind in (str, bytes, Decimal, Fraction, date, timedelta, UUID)}


# Partitions --------------------------------------------------------------------------------------


def portable_hash(key: Any) -> int:
    """Return a hash from 0 to 2**32 - 1 that is the same for equal keys in every process.

    Raises TypeError if the object can't be a key.

    >>> portable_hash("whale"), portable_hash(1) == portable_hash(1.0) == portable_hash(True)
    (3469149253, True)
    """
    return crc32(written(hashed_part(key)))


def partition_of(key: Any, partitions: int) -> int:
    """Return the partition of `key`, from 0 to `partitions` - 1.

    This is the default partitioner. Unlike Python's `hash`, it gives the same result in all
    processes and on all machines.
    """
    return portable_hash(key) % partitions


def partitions_of(keys: Collection[Any], partitions: int) -> list[int]:
    """Return `partition_of` for each key, with fast paths for strings and bytes."""
    kinds = set(map(type, keys))
    if kinds == {str}:
        try:
            return [checksum % partitions for checksum in map(crc32, map(str.encode, keys))]
        except UnicodeEncodeError:  # a lone surrogate
            return [crc32(written(key)) % partitions for key in keys]
    if kinds == {bytes}:
        return [crc32(key, _BYTES) % partitions for key in keys]
    if is_builtin(shape_of(keys)):
        return [crc32(written(key)) % partitions for key in keys]
    return [portable_hash(key) % partitions for key in keys]


def hashed_part(key: Any) -> Any:
    """Replace each object with a handwritten `__eq__` in a key by the values that it hashes.

    >>> from collections import UserString
    >>> hashed_part((7, UserString("whale")))
    (7, 'whale')
    """
    kind: Any = type(key)
    if kind in _BUILTIN:
        return key
    if has_own_equality(kind):
        if (values := hashed_values(key, functools.partial(_has_number, key))) is None:
            return key
        parts = frozenset(map(hashed_part, filter(has_partition, values)))
        return next(iter(parts)) if len(parts) == 1 else parts
    if isinstance(key, tuple | frozenset):
        return with_items(hashed_part, tuple if isinstance(key, tuple) else frozenset, key)
    if hasattr(kind, "__attrs_attrs__"):
        return key if (part := hashed_part(state := _state(key))) is state else part
    if isinstance(key, msgspec.Struct):
        fields = msgspec.structs.astuple(key)
        return key if (part := hashed_part(fields)) is fields else part
    return with_fields(hashed_part, key) if compares_fields(kind) else key


def _has_number(key: Any, number: int) -> bool:
    return has_partition(key) and _written_int(number) in written(key)


def has_partition(key: Any) -> bool:
    """Return True if the object can be a key."""
    try:
        written(key)
    except TypeError:
        return False
    return True


def written(key: Any) -> bytes:
    """Serialize a key to its canonical form, for hashing.

    Equal keys have the same form, and different keys rarely do. Raises TypeError if the
    object can't be a key. No release may change a key's form, because `Dataset.split` hashes it.
    """
    if isinstance(key, str):
        return key.encode("utf-8", "surrogatepass")
    if isinstance(key, bytes):
        return b"b" + key
    if isinstance(key, int | float):
        return _written_number(key)
    if key is None:
        return b"n"
    if isinstance(key, tuple):
        return b"t" + _joined(map(written, key))
    if isinstance(key, frozenset):
        return b"s" + _joined(sorted(map(written, key)))
    key = canonical(key)
    return written(key) if isinstance(key, int | float | None) else _written_other(key)


def _written_number(key: int | float | Fraction) -> bytes:
    if isinstance(key, float):
        if math.isnan(key):
            raise TypeError(NAN_KEY)
        if math.isinf(key):
            return b"f+" if key > 0 else b"f-"
    numerator, denominator = key.as_integer_ratio()
    if denominator == 1:
        return b"i" + _written_int(numerator)
    return b"q" + _joined((_written_int(numerator), _written_int(denominator)))


def _written_int(number: int) -> bytes:
    return number.to_bytes(number.bit_length() // 8 + 1, "big", signed=True)


def _written_other(key: Any) -> bytes:
    """Serialize a key that is not None, a string, bytes, an int, a float or a container."""
    kind = type(key)
    if isinstance(key, numbers.Number):
        return _written_other_number(key)
    if isinstance(key, date | time | timedelta):
        return b"d" + _time_of(key)
    if isinstance(key, ExactTime):
        return written(key.rounded)
    if isinstance(key, UUID):
        return b"U" + key.bytes
    if isinstance(key, Enum):
        return b"e" + _joined((kind.__qualname__.encode(), written(key.value)))
    if isinstance(key, type):
        return b"c" + key.__qualname__.encode()
    if compares_fields(kind):
        return b"o" + _joined(
            (kind.__qualname__.encode(), *map(written, compared_fields(key).values()))
        )
    return _written_object(key)


def _written_other_number(key: Any) -> bytes:
    """Serialize a Decimal, a Fraction, a complex number or another library's number."""
    if isinstance(key, complex):
        return b"j" + _joined(map(written, (key.real, key.imag)))
    if isinstance(key, numbers.Integral):
        return _written_number(int(key))
    exact = hasattr(key, "as_integer_ratio") and math.isfinite(key)
    return _written_number(Fraction(*key.as_integer_ratio()) if exact else float(key))


def _time_of(key: Any) -> bytes:
    """Serialize a date, time or duration. The same instant in any zone gives the same bytes."""
    if isinstance(key, date | timedelta) and not isinstance(key, datetime):
        return repr(key).encode()
    clock = timedelta(hours=key.hour, minutes=key.minute, seconds=key.second)
    day = key.toordinal() if isinstance(key, datetime) else 0
    offset = key.utcoffset()
    moment = timedelta(day) + clock - (offset or timedelta())
    kind = "datetime" if isinstance(key, datetime) else "time"
    return f"{kind} {moment!r} {key.microsecond} {offset is None}".encode()


def _written_object(key: Any) -> bytes:
    """Serialize an object of an arbitrary class from its class name and state."""
    kind = type(key)
    if kind.__hash__ is None:
        raise TypeError(f"{shown(key)} can't be a key: a {kind.__qualname__} is not hashable")
    if getattr(kind, "__eq__") is object.__eq__:  # noqa: B009
        raise TypeError(
            f"{shown(key)} of the class {kind.__qualname__} can't be a key: it equals nothing but "
            "itself, not even its copy in another process; give the class __eq__ and __hash__ "
            "(a frozen dataclass has both)"
        )
    try:
        return b"o" + _joined((kind.__qualname__.encode(), *map(_written_part, _state(key))))
    except (TypeError, ValueError, AttributeError, StopIteration) as error:
        raise TypeError(
            f"{shown(key)} of the class {kind.__qualname__} has no form that is the same in every "
            f"process ({error}): give the job its own partitioner and a sort_key"
        ) from None


def _state(key: Any) -> tuple[Any, ...]:
    """Return the state that equal objects have in common, normally their pickled state.

    attrs and pydantic objects are special cases, because their pickles also contain such
    things as cached values and the names of explicitly set fields.
    """
    kind = type(key)
    if hasattr(kind, "__attrs_attrs__"):
        return tuple(compared_attributes(key).values())
    if hasattr(kind, "__pydantic_fields_set__"):
        values = (getattr(key, name) for name in kind.model_fields)
        return *values, key.__pydantic_extra__ or {}, key.__pydantic_private__ or {}
    _, arguments, *state = key.__reduce_ex__(4)[:3]
    return arguments, state


def _written_part(part: Any) -> bytes:
    """Serialize a part of an object's state, which may be an unhashable list, dict or set."""
    if isinstance(part, list | tuple):
        return b"l" + _joined(map(_written_part, part))
    if isinstance(part, dict):
        entries = ((_written_part(name), _written_part(value)) for name, value in part.items())
        return b"m" + _joined(sorted(map(_joined, entries)))
    if isinstance(part, set):
        return b"s" + _joined(sorted(map(_written_part, part)))
    return written(part)


def _joined(parts: Iterable[bytes]) -> bytes:
    """Concatenate parts with length prefixes, so that ("ab", "c") and ("a", "bc") differ."""
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)


def shown(key: Any) -> str:
    """Return the beginning of a key's `repr`, for messages."""
    return repr(key)[:60]


# Order -------------------------------------------------------------------------------------------


def shape_of(keys: Collection[Any]) -> Shape:
    """Return the types of the keys as a `Shape`. Numbers that include NaN are `MIXED`.

    >>> shape_of([("a", 1), ("b", 2)]) == (frozenset([str]), frozenset([int]))
    True
    """
    types = set(map(type, keys))
    may_have_nan = types == {Decimal} or (float in types and types <= _NUMBERS)
    if may_have_nan and any(map(ne, keys, keys)):
        return MIXED
    if types != {tuple}:
        return frozenset(types)
    lengths = set(map(len, keys))
    if len(lengths) > 1:
        return MIXED
    return tuple(shape_of(list(map(itemgetter(place), keys))) for place in range(lengths.pop()))


def common_shape(shape: Shape, other: Shape) -> Shape:
    """Return the `Shape` (key types) of the union of two key collections."""
    if isinstance(shape, frozenset) and isinstance(other, frozenset):
        return shape | other
    if isinstance(shape, tuple) and isinstance(other, tuple) and len(shape) == len(other):
        return tuple(map(common_shape, shape, other))
    return MIXED


def is_plain(shape: Shape) -> bool:
    """Return True if Python's `<` sorts keys of these types in the same way as `order`."""
    if isinstance(shape, tuple):
        return all(map(is_plain, shape))
    return shape <= _NUMBERS or shape in _PLAIN


def is_canonical(shape: Shape) -> bool:
    """Return True if `canonical` leaves all keys of these types unchanged."""
    return all(map(is_canonical, shape)) if isinstance(shape, tuple) else shape <= CANONICAL


def is_builtin(shape: Shape) -> bool:
    """Return True if keys of these types contain no objects with a custom `<`."""
    return all(map(is_builtin, shape)) if isinstance(shape, tuple) else shape <= _BUILTIN


def order(key: Any) -> Order:
    """Return a key's rank, which sorts keys of mixed types.

    Ranks are equal only if the keys are equal, or tie under their own `<` (see `ties.can_tie`).
    Raises TypeError if the key has no order. Any two ranks can be compared, unless they belong to
    objects of one class whose `<` fails.
    """
    if isinstance(key, str):
        return 2, key
    if isinstance(key, bytes):
        return 3, key
    if type(key) in _NUMBERS:
        return 1, comparable(key)
    if isinstance(key, tuple):
        if type(key) is tuple or type(key).__lt__ is tuple.__lt__:
            return 4, tuple(map(order, key))
        return _order_of_object(key)
    if isinstance(key, frozenset):
        return 5, tuple(sorted(map(order, key)))
    if isinstance(key, FROZEN_DICTS):
        return 6, "frozendict", tuple(sorted(map(order, key.items())))
    if compares_fields(type(key)):
        return _order_of_object(key)
    key = canonical(key)
    if key is None:
        return (0,)
    if isinstance(key, Decimal):
        key = Fraction(key) if key.is_finite() else float(key)
    if isinstance(key, numbers.Real):
        return 1, comparable(key)
    return _order_of_object(key)


def _order_of_object(key: Any) -> Order:
    """Return a rank that sorts objects by class name, then by their own `<` or their state.

    Classes that inherit the same `<` are sorted together.
    """
    rounded = key.rounded if isinstance(key, ExactTime) else key
    kind = type(rounded)
    name = kind.__qualname__
    if isinstance(rounded, datetime | time) and rounded.utcoffset() is not None:
        return 6, f"{name} with time zone", key
    if kind in ORDERED or kind is datetime:
        return 6, name, key
    if _has_order(kind):
        base = ordering_class(kind)
        rank = sort_rank(key)
        if type(rank) is ByLessThan and compares_fields(base):
            # A custom `<` sees a tie between the two occurrences of a repeated hour.
            return 6, base.__qualname__, rank, ByLessThan(with_fixed_offsets(key))
        return 6, base.__qualname__, rank
    if isinstance(key, Enum):
        return 6, name, order(key.value)
    if compares_fields(kind):
        return 6, name, tuple(map(order, compared_fields(key).values()))
    if kind.__module__ == "builtins":
        raise TypeError(f"objects of the class {name}, such as {shown(key)}, have no order")
    written(key)  # raises TypeError if the object's state does not identify it
    return 6, name, _order_of_part(_state(key))


@functools.lru_cache(maxsize=256)
def record_reader(kind: Any) -> Callable[[Any], tuple[Any, ...]] | None:
    """Return a function that gives a record's class name and fields, or None for other classes.

    A *record* is an object of a frozen dataclass without an order or an equality of its own.
    Records are compared, sorted and hashed by these parts alone.
    """
    if not compares_fields(kind) or not kind.__dataclass_params__.frozen or _has_order(kind):
        return None
    fields = dataclasses.fields(kind)
    is_ordinary = kind.__new__ is object.__new__ and not issubclass(kind, numbers.Number)
    compares_all = bool(fields) and all(field.compare for field in fields)
    if not (is_generated(kind.__eq__) and is_ordinary and compares_all and kind.__hash__):
        return None
    return attrgetter("__class__.__qualname__", *(field.name for field in fields))


def _has_order(kind: type) -> bool:
    if (config := getattr(kind, "__struct_config__", None)) and not config.order:
        # An unordered msgspec Struct inherits a `__lt__` that rejects all comparisons.
        return kind.__lt__ is not msgspec.Struct.__lt__  # type: ignore[operator]
    return getattr(kind, "__lt__", None) is not _UNORDERED


def _order_of_part(part: Any) -> Order:
    """Return the sort key for a part of an object's state, which may be a list, dict or set."""
    if type(part) in (list, tuple):
        return 4, tuple(map(_order_of_part, part))
    if isinstance(part, dict | set):
        entries = part.items() if isinstance(part, dict) else part
        return 5, tuple(sorted(map(_order_of_part, entries)))
    return (7, part.__qualname__) if isinstance(part, type) else order(part)
