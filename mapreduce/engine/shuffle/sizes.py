"""Estimates the memory use of Python objects from a sample.

Sizes are those of the objects, not of their pickles: a pair of 12 bytes in a block takes 150 bytes
in memory. Equal objects in the same order give equal estimates, so a task that runs again spills at
the same points.

Python can't see the memory of some objects, such as arrays and data frames. So the estimate
for an object of an unknown class is at least the size of its pickle.

The estimate is too low for tuples. If all keys are distinct tuples of five short strings, the pairs
take up to 2.5 times the memory budget.
"""

import contextlib
import pickle
import sys
from collections.abc import Collection, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import islice
from typing import Any

POINTER_BYTES = 17
"""The memory per list element, including spare capacity and a copy made while spilling."""
LIST_BYTES = 104
"""The memory of a short list without its elements, including its entry in a dict."""
OBJECT_FACTOR = 10
"""Objects take up to about ten times the memory of their pickles."""
_LEAVES = (str, bytes, int, float, type(None))
_SMALL = frozenset([date, datetime, time, timedelta, Decimal])
"""Common classes without hidden buffers, which need not be pickled to measure them."""
_SAMPLED = 64
"""The size of a long container is estimated from this number of elements."""
_DEPTH = 8


def deep_size(value: Any, depth: int = _DEPTH, is_attribute: bool = False) -> int:
    """Estimate the memory of an object and everything that it refers to, in bytes.

    With `is_attribute`, the object is not measured by pickling, because its owner will be.

    >>> deep_size(["x" * 1000] * 3) > 3000
    True
    """
    if type(value) is str and not value.isascii():
        value += " "  # a new string, because the original's size includes any cached UTF-8
    size: int = sys.getsizeof(value, 64)
    if isinstance(value, _LEAVES) or depth == 0:
        return size
    if isinstance(value, dict):
        return (
            size + _sizes(value, depth, is_attribute) + _sizes(value.values(), depth, is_attribute)
        )
    if isinstance(value, list | tuple | set | frozenset):
        return size + _sizes(value, depth, is_attribute)
    attributes = getattr(value, "__dict__", None)
    if type(attributes) is dict:
        # The size of an object's own dict depends on how many objects the class has created.
        attributes = dict(attributes.items())
    slots = getattr(type(value), "__slots__", ())
    names = (slots,) if isinstance(slots, str) else slots
    size += deep_size(attributes, depth - 1, True) * (attributes is not None)
    size += sum(deep_size(getattr(value, name, None), depth - 1, True) for name in names)
    return size if is_attribute or type(value) in _SMALL else max(size, _pickled_bytes(value))


class _CountingFile:
    size_bytes = 0

    def write(self, data: Any) -> None:
        self.size_bytes += memoryview(data).nbytes


def _pickled_bytes(value: Any) -> int:
    """Return the size of an object's pickle, without copying large buffers."""
    file = _CountingFile()
    with contextlib.suppress(Exception):  # an object's own methods may raise anything
        pickle.dump(value, file, protocol=5)
    return file.size_bytes


def _sizes(values: Collection[Any], depth: int, is_attribute: bool) -> int:
    sizes = [deep_size(value, depth - 1, is_attribute) for value in islice(values, _SAMPLED)]
    return sum(sizes) * len(values) // max(len(sizes), 1)


def sampled_size(values: Sequence[Any], samples: int = 8) -> int:
    """Estimate the total memory of all values in bytes, from evenly spaced samples."""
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


class FoldedSizes(Mean):
    """The mean size of a fold's results other than numbers, estimated from a sample.

    Both map buffers for folds use this class, so that they fill up at the same pair.
    """

    FIRST_INTERVAL = 2
    """The second result is the first to be measured.

    The compiled core may notice the first result only after it has read further pairs.
    """
    _MAX_INTERVAL = 4096

    def __init__(self) -> None:
        super().__init__()
        self._interval = 1

    def measure(self, result: Any, limit_bytes: int) -> int:
        """Measure a result, and return the number of results until the next measurement."""
        affordable = limit_bytes // (8 * self.add(result))
        self._interval = max(1, min(2 * self._interval, self._MAX_INTERVAL, affordable))
        return self._interval
