"""Ranks for objects whose `<` can *tie*: neither of two unequal objects is less than the other.

Tuples and `heapq.merge` look at a later element only if the earlier elements are equal. With
ties, tuples would have no consistent order, and a merge would not be stable. So the rank of such
an object is a wrapper for which a tie is equality.
"""

import functools
from datetime import datetime, time
from decimal import Decimal
from typing import Any

from mapreduce.values.canonical import (
    NULL,
    ORDERED,
    ExactTime,
    comparable,
    compared_fields,
    compares_fields,
)

_COMPARATOR_KEY = type(functools.cmp_to_key(max))
_NEVER_TIED = ORDERED | {float, Decimal, datetime, time, ExactTime, type(NULL), _COMPARATOR_KEY}


class ByLessThan:
    """A wrapper that sorts as its item does, and equals the wrappers of tied items."""

    __slots__ = ("item",)

    def __init__(self, item: Any) -> None:
        self.item = item

    def __lt__(self, other: Any) -> bool:
        return _is_less(self.item, other.item if type(other) is ByLessThan else other)

    def __gt__(self, other: Any) -> bool:
        return _is_less(other.item if type(other) is ByLessThan else other, self.item)

    def __eq__(self, other: object) -> bool:
        ours = self.item
        theirs = other.item if type(other) is ByLessThan else other
        return bool(ours == theirs) or not (_is_less(ours, theirs) or _is_less(theirs, ours))

    __hash__ = None  # type: ignore[assignment]


def _is_less(item: Any, other: Any) -> bool:
    try:
        return bool(item < other)
    except (TypeError, AttributeError):
        if type(other) is type(NULL):
            return other is not NULL
        kind = type(item)
        if kind is type(other) or ordering_class(kind) is not ordering_class(type(other)):
            raise
        # The classes share a `<` that refuses to mix them, as for IPv4 and IPv6 addresses.
        return bool(kind.__qualname__ < type(other).__qualname__)


def ordering_class(kind: type) -> type:
    """Return the class from which `kind` inherits its `<`, which may be `kind` itself."""
    for base in kind.__mro__:
        if "__lt__" in vars(base):
            break
    # The `<` that `dataclass` generates compares only objects of exactly the same class.
    return kind if _orders_fields(base) else base


def sort_rank(item: Any) -> Any:
    """Return a rank that sorts as `comparable(item)` does, and is equal for tied items."""
    return item if type(item) in ORDERED else _wrap_objects(comparable(item))


def _wrap_objects(rank: Any) -> Any:
    kind = type(rank)
    if kind in _NEVER_TIED:
        return rank
    if kind is tuple or kind is list:
        return rank if _NEVER_TIED.issuperset(map(type, rank)) else kind(map(_wrap_objects, rank))
    if _orders_fields(kind):
        return _wrap_objects(tuple(compared_fields(rank).values()))
    return ByLessThan(rank)


def _orders_fields(kind: Any) -> bool:
    return compares_fields(kind) and kind.__dataclass_params__.order


def can_tie(rank: Any) -> bool:
    """Return whether unequal keys may have this rank."""
    if type(rank) is not tuple:
        return type(rank) is ByLessThan
    return not _NEVER_TIED.issuperset(map(type, rank)) and any(map(can_tie, rank))


def overrides_builtin_order(key: Any) -> bool:
    """Return whether a key contains an instance of a built-in type's subclass with its own `<`.

    Such a key equals a built-in value that may sort somewhere else.
    """
    kind = type(key)
    if kind in _NEVER_TIED:
        return False
    if isinstance(key, tuple | frozenset) and any(map(overrides_builtin_order, key)):
        return True
    if isinstance(key, tuple | str | bytes | int | float):
        return ordering_class(kind).__module__ not in ("builtins", "numpy")
    if compares_fields(kind):
        return any(map(overrides_builtin_order, compared_fields(key).values()))
    return False
