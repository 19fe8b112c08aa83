"""Observes what the objects of a class with a handwritten `__eq__` have in common if equal.

Such an `__eq__` may ignore any part of an object's state. Equal objects have equal hashes, but a
hash differs between processes. So we record the values that `__hash__` passes to `hash`.
"""

import builtins
import functools
import numbers
import threading
from collections.abc import Callable, Iterable, Iterator
from datetime import date, timedelta
from ipaddress import IPv4Address, IPv6Address, IPv6Network
from pathlib import PurePosixPath
from types import FunctionType
from typing import Any
from uuid import UUID

from mapreduce.values.canonical import compares_fields

_hash = hash
_recording = threading.RLock()
_ADDRESSES = IPv4Address, IPv6Address, IPv6Network
_EQUAL_BY_STATE = numbers.Number, date, timedelta, UUID, PurePosixPath, *_ADDRESSES
_MAX_NUMBER = 2**40
"""The hashes of strings and most memory addresses are larger than this, but few counts are."""


@functools.lru_cache(maxsize=256)
def has_own_equality(kind: Any) -> bool:
    """Return True if a class has a handwritten `__eq__`, and a `__hash__` that we can observe."""
    if not (isinstance(kind.__eq__, FunctionType) and isinstance(kind.__hash__, FunctionType)):
        return False
    if is_generated(kind.__eq__):
        return not compares_fields(kind)  # a subclass may have more state than fields
    return not (issubclass(kind, _EQUAL_BY_STATE) or "<attrs " in kind.__eq__.__code__.co_filename)


def is_generated(method: Any) -> bool:
    """Return True for a method that `dataclass` has generated."""
    return isinstance(method, FunctionType) and "__create_fn__" in method.__code__.co_qualname


def hashed_values(key: Any, is_in_state: Callable[[int], bool]) -> list[Any] | None:
    """Return the arguments of the calls of `hash` in `key.__hash__`, or else that method's result.

    A number may differ between processes if it is the result of another call, the `id` of the key's
    class or of a base class, or large. Such a number is left out, unless it is in the key's state.
    Returns None if the method does not call `hash`, and its result is left out.
    """
    calls = _calls_of_hash(key)
    local = {result for argument, result in calls if type(argument) is not int}
    local.update(map(id, type(key).__mro__))

    def portable(values: Iterable[Any]) -> Iterator[Any]:
        for value in values:
            if type(value) in (tuple, frozenset):
                yield type(value)(portable(value))
            elif type(value) is not int or not may_differ(value) or is_in_state(value):
                yield value

    def may_differ(number: int) -> bool:
        return number in local or abs(number) > _MAX_NUMBER

    if calls:
        return list(portable(argument for argument, _ in calls))
    return list(portable([key.__hash__()])) or None


def _calls_of_hash(key: Any) -> list[tuple[Any, int]]:
    """Return the argument and result of each call, except the calls that hash an argument."""
    calls = []
    thread = threading.get_ident()
    is_nested = False

    def recorded(argument: Any, /) -> int:
        nonlocal is_nested
        if is_nested or threading.get_ident() != thread:
            return _hash(argument)
        is_nested = True
        try:
            result = _hash(argument)
        finally:
            is_nested = False
        calls.append((argument, result))
        return result

    _hash(key)  # otherwise a class that caches its hash would call `hash` for only some objects
    with _recording:
        former, builtins.hash = builtins.hash, recorded
        try:
            _hash(key)
        finally:
            builtins.hash = former
    return calls
