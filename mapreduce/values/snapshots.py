"""Defensive copies of emitted keys and values.

User code may mutate an object after yielding it, for example by reusing one list for all pairs.

Built-in containers, named tuples and ordinary objects are rebuilt part by part, and share their
immutable parts with the original. A value that contains anything else, or a cycle, is pickled.
_snapshots.pyx must share exactly the same parts, because sharing is visible in a pickle.
"""

import copy
import functools
import operator
import pickle
import traceback
from collections.abc import Callable, Iterable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from types import FunctionType
from typing import Any
from uuid import UUID

import mapreduce.extensions as extensions
from mapreduce.values import layouts

IMMUTABLE: set[type] = {
    *(type(None), bool, int, float, complex, str, bytes, range, Decimal, Fraction, UUID),
    *(date, datetime, time, timedelta, timezone, type, FunctionType),
}
"""Immutable types. Hot loops test `type(value) in IMMUTABLE` to avoid calling `snapshot`.

The type of built-in functions is not included, because bound methods such as `rows.append` have it.
"""
are_plain = IMMUTABLE.issuperset
"""Tests whether all given types are immutable, as in `are_plain(map(type, values))`."""
MAX_DEPTH = 32
"""The nesting depth at which a value is left to pickle. Every cycle reaches this depth."""

_NEEDS_PICKLE: Any = object()
_Memo = dict[int, tuple[Any, Any]]
"""Maps the id of a part to its copy, and to the part itself so that the id is not reused."""


def python_snapshot(value: Any, depth: int = 0) -> Any:
    """Return a deep copy of a mutable value, or the value itself if it is immutable.

    The parts of a tuple are copied separately, so a pair's key shares nothing with its value.

    >>> record = ["fig", 12]
    >>> kept = snapshot(record)
    >>> record[1] = 39
    >>> kept, snapshot(kept[0]) is kept[0]
    (['fig', 12], True)
    """
    kind = type(value)
    if kind is tuple:
        for part in value:  # an inline loop, because `are_plain` takes twice as long
            if type(part) not in IMMUTABLE:
                break
        else:
            return value
        if depth < MAX_DEPTH:
            parts = [p if type(p) in IMMUTABLE else python_snapshot(p, depth + 1) for p in value]
            return value if _are_same(parts, value) else tuple(parts)
    elif kind in IMMUTABLE:
        return value
    rebuilt = _rebuilt(value, {}, depth)
    return _by_pickle(value) if rebuilt is _NEEDS_PICKLE else rebuilt


def _part(value: Any, memo: _Memo, depth: int) -> Any:
    """Copy a part of a container that is at `depth`. A part that recurs is copied only once."""
    kind = type(value)
    if kind in IMMUTABLE or (kind is tuple and are_plain(map(type, value))):
        return value
    if id(value) not in memo:
        memo[id(value)] = _rebuilt(value, memo, depth + 1), value
    return memo[id(value)][0]


def _rebuilt(value: Any, memo: _Memo, depth: int) -> Any:
    """Copy a value part by part, or return `_NEEDS_PICKLE`."""
    kind = type(value)
    if depth >= MAX_DEPTH:
        return _NEEDS_PICKLE
    if kind is dict:
        if not are_plain(map(type, value)) and not _are_immutable(value, memo, depth):
            return _NEEDS_PICKLE
        return _filled(value.copy(), value.items(), memo, depth)
    if kind is list:
        return _filled(value.copy(), enumerate(value), memo, depth)
    if kind is tuple:
        return _of_tuple(value, memo, depth)
    if kind is bytearray:
        return value.copy()
    if kind is set or kind is frozenset:
        return value.copy() if _are_immutable(value, memo, depth) else _NEEDS_PICKLE
    return _of_object(value, memo, depth)


def _filled(shallow: Any, entries: Iterable[tuple[Any, Any]], memo: _Memo, depth: int) -> Any:
    """Replace the mutable parts in the shallow copy of a list or dict."""
    for place, original in entries:
        if type(original) not in IMMUTABLE:
            shallow[place] = part = _part(original, memo, depth)
            if part is _NEEDS_PICKLE:
                return part
    return shallow


def _of_tuple(value: tuple[Any, ...], memo: _Memo, depth: int) -> Any:
    parts = _filled(list(value), enumerate(value), memo, depth)
    if parts is _NEEDS_PICKLE:
        return parts
    return value if _are_same(parts, value) else tuple.__new__(type(value), parts)


def _of_object(value: Any, memo: _Memo, depth: int) -> Any:
    kind: Any = type(value)
    form, is_frozen, has_hooks = _layout_of(kind)
    if form == layouts.SHARED:
        return value
    if form == layouts.NAMED_TUPLE:
        return _of_tuple(value, memo, depth)
    if form == layouts.OPAQUE:
        return _NEEDS_PICKLE
    attributes = value.__dict__ if form == layouts.IN_DICT else _slots_of(value)
    copies = _part(attributes, memo, depth) if type(attributes) is dict else _NEEDS_PICKLE
    if copies is _NEEDS_PICKLE:
        return copies
    if is_frozen and _are_same(copies.values(), attributes.values()):
        return value
    if has_hooks:
        return _NEEDS_PICKLE
    rebuilt = object.__new__(kind)
    for name, part in [("__dict__", copies)] if form == layouts.IN_DICT else copies.items():
        object.__setattr__(rebuilt, name, part)  # the class may be frozen
    return rebuilt


def _slots_of(value: Any) -> Any:
    state: Any = object.__getstate__(value)
    return state[1] if state else {}


@functools.lru_cache(maxsize=256)
def _layout_of(kind: Any) -> layouts.Layout:
    if layouts.is_numpy_scalar(kind):
        IMMUTABLE.add(kind)
    return layouts.layout_of(kind)


def _are_immutable(parts: Iterable[Any], memo: _Memo, depth: int) -> bool:
    return all(type(part) in IMMUTABLE or _part(part, memo, depth) is part for part in parts)


def _are_same(copies: Iterable[Any], originals: Iterable[Any]) -> bool:
    return all(map(operator.is_, copies, originals))


def _by_pickle(value: Any) -> Any:
    return copied(value, _pickled, copy.deepcopy)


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


snapshot: Callable[[Any], Any] = python_snapshot
"""`python_snapshot`, or its compiled version if that is available."""
if not extensions.why_missing("mapreduce.values._snapshots"):
    from mapreduce.values._snapshots import Copier

    snapshot = Copier(IMMUTABLE, _layout_of, _by_pickle).snapshot
