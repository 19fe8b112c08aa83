"""Groups items into batches that are limited both in bytes and in number of items.

Measuring each small item would take longer than writing it. So the items are divided into
*strides*, and the size of a stride is estimated from its last item. The first stride is one
item long, and strides grow while items are small. If large items suddenly follow small items,
a batch may exceed its budget by one stride.

Size estimates depend only on the values, so a task forms the same batches on any machine.
"""

import itertools
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from logging import Logger
from operator import length_hint
from types import ModuleType
from typing import Any

BATCH_BYTES = 16 << 20
"""The default size limit of a batch. 4,096 rows, the usual count, fit if each is under 4 KiB."""
OBJECT_BYTES = 48
"""The estimated overhead of a Python object, including the reference to it."""
STRIDE = 61
"""The maximum number of items per size sample: a prime, to avoid periodic patterns in data."""

_FLAT = frozenset([type(None), bool, int, float, str, bytes, bytearray, date, datetime, Decimal])
_SHARED = type, ModuleType, Enum, Logger
"""The types of objects that exist only once, however many items refer to them."""
_VISITS = 1024

Take = Callable[[Iterator[Any], int], list[Any]]
"""A function that returns the next `count` items of an iterator, or fewer at its end."""


def _take_list(items: Iterator[Any], count: int) -> list[Any]:
    return list(itertools.islice(items, count))


class Batcher:
    """Divides one stream of items into batches of about `budget_bytes`.

    A batch ends with the item that uses up the budget. Either `take` batches from an
    iterator, or collect the items yourself and call `is_filled_by` for each.
    """

    def __init__(self, budget_bytes: int = BATCH_BYTES) -> None:
        self._budget_bytes = budget_bytes
        self._held_bytes = 0
        self._stride = 1
        self._max_stride = STRIDE
        self._unmeasured = 0

    def take(self, items: Iterator[Any], count: int, take: Take = _take_list) -> list[Any]:
        """Return the next batch of at most `count` items, or [] at the end of `items`."""
        batch: list[Any] = []
        self.clear()
        while (wanted := min(self._stride, count - len(batch))) and (some := take(items, wanted)):
            batch += some
            if self._charge(some[-1], len(some)) or len(some) < wanted:
                break
        return batch

    def is_filled_by(self, item: Any) -> bool:
        """Count an item toward the current batch, and return whether the batch is now full."""
        self._unmeasured += 1
        if self._unmeasured < self._stride:
            return False
        count = self._unmeasured
        self._unmeasured = 0
        return self._charge(item, count)

    def clear(self) -> None:
        """Begin the next batch."""
        self._held_bytes = 0

    def _charge(self, sample: Any, count: int) -> bool:
        """Count `count` items of the size of `sample`, and return whether the batch is full."""
        size_bytes = size_of(sample)
        self._held_bytes += count * size_bytes
        # Limit a stride to about a quarter of the budget.
        if 4 * size_bytes * self._max_stride > self._budget_bytes:
            self._max_stride = max(1, self._budget_bytes // (4 * size_bytes))
        self._stride = min(self._stride + 1, self._max_stride)
        return self._held_bytes >= self._budget_bytes


def batches(
    items: Iterable[Any], count: int, budget_bytes: int = BATCH_BYTES, take: Take = _take_list
) -> Iterator[list[Any]]:
    """Yield the items in batches of at most `count` items and about `budget_bytes`.

    >>> [len(batch) for batch in batches([b"x" * 100] * 7, 4)]
    [4, 3]
    >>> [len(batch) for batch in batches([b"x" * (6 << 20)] * 7, 4)]
    [3, 3, 1]
    """
    batcher = Batcher(budget_bytes)
    rest = itertools.chain(items)
    while batch := batcher.take(rest, count, take):
        yield batch


def fitting(count: int, size_bytes: int, budget_bytes: int = BATCH_BYTES) -> int:
    """Return how many items (at least 1) fit the budget, if `count` items take `size_bytes`."""
    return max(1, count * budget_bytes // max(1, size_bytes))


def array_bytes(array: Any) -> int:
    """Return the size of an array or table in bytes.

    pyarrow 21 can't measure view types such as string_view. For those types the full size of
    the buffers is returned, even if the array is only a slice of them.
    """
    try:
        return int(array.nbytes)
    except TypeError:
        return int(array.get_total_buffer_size())


def size_of(value: Any, visits: int = _VISITS) -> int:
    """Estimate the memory used by a value and everything it contains, in bytes.

    At most `visits` nested containers are measured, and the rest are extrapolated. The limit
    also ends the recursion if the value contains a cycle.

    >>> size_of({"id": 7, "pictures": [bytes(1000), bytes(2000)]})
    3288
    """
    kind = type(value)
    if kind in _FLAT:
        return OBJECT_BYTES + length_hint(value)
    parts = value if kind is tuple or kind is list else _parts(value)
    if isinstance(parts, int):
        return OBJECT_BYTES + parts
    size_bytes = OBJECT_BYTES * (1 + len(parts))
    nested = []
    if _FLAT.issuperset(map(type, parts)):
        return size_bytes + sum(map(length_hint, parts))
    for part in parts:
        if type(part) in _FLAT:
            size_bytes += length_hint(part)
        else:
            nested.append(part)
    if not visits:
        return size_bytes
    visited = nested[:: -(-len(nested) // visits)]
    child_visits = visits // (len(visited) + 1)
    return size_bytes + sum([size_of(child, child_visits) for child in visited]) * len(
        nested
    ) // len(visited)


def _parts(value: Any) -> Collection[Any] | int:
    """Return the objects that a value contains, or its size in bytes if it is no container."""
    if isinstance(value, dict):
        return dict.values(value)
    if isinstance(value, tuple | list | set | frozenset | deque):
        return value
    if isinstance(value, str | bytes):
        return len(value)
    if isinstance(value, _SHARED):
        return 0
    try:
        if hasattr(type(value), "nbytes"):  # arrays and tables
            return array_bytes(value)
        if hasattr(type(value), "memory_usage"):  # data frames
            return int(value.memory_usage(deep=True).sum())
        slots = (name for kind in type(value).__mro__ for name in vars(kind).get("__slots__", ()))
        attributes = vars(value).values() if type(value).__dictoffset__ else ()
        return [*attributes, *(getattr(value, name, None) for name in slots)]
    except Exception:  # an object's own methods may raise anything
        return 0
