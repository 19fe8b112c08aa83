"""Defensive copies of emitted keys and values.

User code may mutate an object after yielding it, for example by reusing one list for all pairs.
"""

import copy
import dataclasses
import operator
import pickle
import sys
import traceback
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from types import BuiltinFunctionType, FunctionType
from typing import Any
from uuid import UUID

IMMUTABLE: set[type] = {
    *(type(None), bool, int, float, complex, str, bytes, range, Decimal, Fraction, UUID),
    *(date, datetime, time, timedelta, timezone, type, FunctionType, BuiltinFunctionType),
}
"""Immutable types. Hot loops test `type(value) in IMMUTABLE` to avoid calling `snapshot`."""
are_plain = IMMUTABLE.issuperset
"""Tests whether all given types are immutable, as in `are_plain(map(type, values))`."""
_FLAT = frozenset([list, set, bytearray])


def snapshot(value: Any) -> Any:
    """Return a deep copy of a mutable value, or the value itself if it is immutable.

    >>> record = ["fig", 12]
    >>> kept = snapshot(record)
    >>> record[1] = 39
    >>> kept, snapshot(kept[0]) is kept[0]
    (['fig', 12], True)
    """
    kind = type(value)
    if kind is tuple:
        for part in value:
            if type(part) not in IMMUTABLE:
                return _of_tuple(value)
        return value
    if kind in IMMUTABLE:
        return value
    if kind in _FLAT and are_plain(map(type, value)):
        return value.copy()
    if kind is dict and are_plain(map(type, [*value, *value.values()])):
        return value.copy()
    return value if _is_immutable(value) else copied(value, _pickled, copy.deepcopy)


def _of_tuple(value: tuple[Any, ...]) -> tuple[Any, ...]:
    if len(value) == 2:  # most tuples are pairs, and this path takes a third of the time
        left, right = value
        first = left if type(left) in IMMUTABLE else snapshot(left)
        second = right if type(right) in IMMUTABLE else snapshot(right)
        return value if first is left and second is right else (first, second)
    parts = tuple(map(snapshot, value))
    return value if all(map(operator.is_, parts, value)) else parts


def _is_immutable(value: Any) -> bool:
    """Return True for enum members, classes, numpy scalars and deeply frozen containers."""
    kind = type(value)
    if isinstance(value, (Enum, type)):
        return True
    numpy: Any = sys.modules.get("numpy")
    if numpy is not None and isinstance(value, numpy.generic) and kind is not numpy.void:
        IMMUTABLE.add(kind)
        return True
    params = vars(kind).get("__dataclass_params__")
    if params is not None and params.frozen:
        parts = (getattr(value, field.name) for field in dataclasses.fields(kind))
        return all(snapshot(part) is part for part in parts)
    is_named = isinstance(value, tuple) and not hasattr(value, "__dict__")
    return (kind is frozenset or is_named) and all(snapshot(part) is part for part in value)


def copied(value: Any, by_pickle: Callable[[Any], Any], by_deepcopy: Callable[[Any], Any]) -> Any:
    """Copy a value by pickling, as the shuffle does, or else with `deepcopy`.

    Returns the value itself if both fail.
    """
    try:
        return by_pickle(value)
    except (pickle.PicklingError, TypeError, AttributeError, RecursionError):
        pass  # pickle does not support the value
    except Exception as error:  # whatever an object's own __reduce__ raises
        # An error that does not recur has changed the value. For example, a picture reports
        # damaged data only when it is first decoded, and would then pass as good.
        if not _recurs(error, by_pickle, value):
            error.add_note(
                f"while a {type(value).__name__} was copied, which loads its data. Load the data "
                'in the function that opens the object, so that on_error="reject" can handle this '
                "error"
            )
            raise
    try:
        return by_deepcopy(value)
    except Exception:
        return value


def _recurs(error: Exception, by_pickle: Callable[[Any], Any], value: Any) -> bool:
    """Return whether a second copy of a value fails at the same object as the first."""
    try:
        by_pickle(value)
    except Exception as second_error:
        return _failed_object(second_error) is _failed_object(error)
    return False


def _failed_object(error: Exception) -> object:
    """Return the object whose own pickling method has raised an error, or None."""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if frame.f_code.co_name in ("__getstate__", "__reduce__", "__reduce_ex__"):
            return frame.f_locals.get("self")
    return None


def _pickled(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value, protocol=5))
