"""The batcher: collects items in batches that have a limit in bytes besides their limit in items.

To measure each small item would take longer than to write it. So one item is measured for each
*stride*, and stands for all of it. Strides begin with one item, and grow while items are small. If
large items suddenly follow small ones, a batch may exceed its budget by one stride.

Sizes follow from values alone, so a task cuts the same batches wherever it runs.
"""

import itertools
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import date, datetime
from decimal import Decimal
from operator import length_hint
from typing import Any

BATCH_BYTES = 16 << 20
"""The usual budget. Rows of up to 4 KiB reach the usual limit of 4,096 items first."""
OBJECT_BYTES = 48
"""What an object takes besides its content, with the reference to it."""
STRIDE = 61
"""The longest stride. It is a prime, so that it does not follow a period in the data."""

_FLAT = frozenset([type(None), bool, int, float, str, bytes, bytearray, date, datetime, Decimal])
_VISITS = 1024

Take = Callable[[Iterator[Any], int], list[Any]]
"""Returns the next items of an iterator: so many, or fewer at its end."""


def _listed(items: Iterator[Any], count: int) -> list[Any]:
    return list(itertools.islice(items, count))


class Batcher:
    """Cuts one stream of items. A batch ends with the item that uses up `budget_bytes`. Either
    `take` the batches from an iterator, or collect them yourself and ask `is_filled_by`."""

    def __init__(self, budget_bytes: int = BATCH_BYTES) -> None:
        self._budget_bytes = budget_bytes
        self._held_bytes = 0
        self._stride = 1
        self._longest_stride = STRIDE
        self._unmeasured = 0

    def take(self, items: Iterator[Any], count: int, take: Take = _listed) -> list[Any]:
        """The next batch, of at most `count` items. It is empty only at the end of `items`."""
        batch: list[Any] = []
        self.clear()
        while (wanted := min(self._stride, count - len(batch))) and (some := take(items, wanted)):
            batch += some
            if self._charge(some[-1], len(some)) or len(some) < wanted:
                break
        return batch

    def is_filled_by(self, item: Any) -> bool:
        """Count one more item of the present batch. True if the budget is used up."""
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
        size_bytes = size_of(sample)
        self._held_bytes += count * size_bytes
        if 4 * size_bytes * self._longest_stride > self._budget_bytes:
            self._longest_stride = max(1, self._budget_bytes // (4 * size_bytes))
        self._stride = min(self._stride + 1, self._longest_stride)
        return self._held_bytes >= self._budget_bytes


def batches(
    items: Iterable[Any], count: int, budget_bytes: int = BATCH_BYTES, take: Take = _listed
) -> Iterator[list[Any]]:
    """All items, in batches of at most `count`.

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
    """How many items fit into a budget, if `count` of them have `size_bytes`; at least one."""
    return max(1, count * budget_bytes // max(1, size_bytes))


def array_bytes(array: Any) -> int:
    """The size of an array or a table. pyarrow 21 can't measure views such as string_view, so
    their buffers count whole, also for a slice."""
    try:
        return int(array.nbytes)
    except TypeError:
        return int(array.get_total_buffer_size())


def size_of(value: Any, visits: int = _VISITS) -> int:
    """About the memory of a value with all that it holds, in bytes. It looks into `visits` of the
    containers in it at most, which stand for the others. So it also ends for a cycle.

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
    each = visits // (len(visited) + 1)
    return size_bytes + sum([size_of(one, each) for one in visited]) * len(nested) // len(visited)


def _parts(value: Any) -> Collection[Any] | int:
    """The objects in a value, or else the bytes of its content."""
    if isinstance(value, dict):
        return dict.values(value)
    if isinstance(value, tuple | list | set | frozenset | deque):
        return value
    if isinstance(value, str | bytes):
        return len(value)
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
