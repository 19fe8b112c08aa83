"""Estimates the memory use of Python objects from a sample.

Sizes are those of the objects, not of their pickles: a pair of 12 bytes in a block takes 150 bytes
in memory. Equal objects in the same order give equal estimates, so a task that runs again spills at
the same points.
"""

import sys
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any

POINTER_BYTES = 17
"""The memory of a list for each element, with spare capacity and a copy while a run is written."""
LIST_BYTES = 104
"""The memory of a short list without its elements, including its entry in a dict."""
OBJECT_FACTOR = 10
"""Objects take up to about ten times the memory of their pickles."""
_LEAVES = (str, bytes, int, float, type(None))
_SAMPLED = 64
"""The size of a long container is estimated from this number of elements."""
_DEPTH = 8


def deep_size(value: Any, depth: int = _DEPTH) -> int:
    """The approximate memory use of an object and everything it refers to, in bytes.

    >>> deep_size(["x" * 1000] * 3) > 3000
    True
    """
    size: int = sys.getsizeof(value, 64)
    if isinstance(value, _LEAVES) or depth == 0:
        return size
    if isinstance(value, dict):
        return size + _sizes(value, depth) + _sizes(value.values(), depth, len(value))
    if isinstance(value, list | tuple | set | frozenset):
        return size + _sizes(value, depth)
    attributes = getattr(value, "__dict__", None)
    slots = getattr(type(value), "__slots__", ())
    names = (slots,) if isinstance(slots, str) else slots
    return (
        size
        + deep_size(attributes, depth - 1) * (attributes is not None)
        + sum(deep_size(getattr(value, name, None), depth - 1) for name in names)
    )


def _sizes(values: Iterable[Any], depth: int, count: int | None = None) -> int:
    sizes = [deep_size(value, depth - 1) for value in islice(values, _SAMPLED)]
    total = len(values) if count is None else count  # type: ignore[arg-type]
    return sum(sizes) * total // max(len(sizes), 1)


def sampled_size(values: Sequence[Any], samples: int = 8) -> int:
    """The total memory use of all values in bytes, estimated from evenly distributed samples."""
    if not values:
        return 0
    sampled = values[:: max(1, len(values) // samples)]
    return sum(map(deep_size, sampled)) * len(values) // len(sampled)


class Mean:
    """The mean size of the measured objects."""

    def __init__(self) -> None:
        self._total = self._count = 0

    def add(self, value: Any) -> int:
        """Measure another object. Returns its size."""
        size = deep_size(value)
        self._total += size
        self._count += 1
        return size

    @property
    def size(self) -> int:
        return self._total // max(self._count, 1)
