"""The bytes that the compiled core needs for the keys of a map task, computed in plain Python.

A combiner runs when the buffer is full, and the rounding of a float sum depends on when that
happens. So a task with a combiner must count the same bytes with and without the core. The
sizes follow from the layout in core/table.pxi, sorting.pxi and ranks.pxi. A property test
compares the two implementations.
"""

import contextlib
from datetime import date, datetime
from typing import Any

from mapreduce.engine.shuffle.codes import code_of
from mapreduce.engine.shuffle.ordering import Ordering, call_for
from mapreduce.engine.shuffle.sizes import deep_size
from mapreduce.values.canonical import is_named_tuple
from mapreduce.values.portable_hash import record_reader, written

UNIT = 8
"""The alignment of keys and chunks in the compiled buffer, in bytes."""
NUMBER_BYTES = 40
"""The memory of a key's folded number, including its list slot."""
_KEY_BYTES = 32 + 2 * 16
"""The core's fixed overhead per key: a `Key` struct, an `Item` struct and its copy for sorting."""
_SLOT_BYTES = 8
_FIRST_SLOTS = 4
EMPTY_BYTES = 2 * UNIT + _FIRST_SLOTS * _SLOT_BYTES
"""The size of an empty compiled buffer."""


class KeyFootprint:
    """Simulates how the memory of the compiled core's hash table grows with each key."""

    def __init__(self, ordering: Ordering) -> None:
        self._sort_key = ordering.sort_key
        self._group_key = ordering.group_key
        self._has_functions = ordering.sort_key is not None or ordering.group_key is not None
        self._count = 0
        self._slots = _FIRST_SLOTS

    def add(self, key: Any) -> int:
        """Record a new key, and return the number of bytes that it adds."""
        if type(key) is str and len(key) < 256 and key.isascii() and key.isprintable():
            size = 2 * len(key) + 4  # a faster equivalent of the general case below
        else:
            size = _bytes_of(key) + len(code_of(key))
        if self._has_functions:
            size += self._results_bytes(key)
        self._count += 1
        if 2 * self._count == self._slots:
            size += self._slots * _SLOT_BYTES
            self._slots *= 2
        return _KEY_BYTES + size + -size % UNIT

    def _results_bytes(self, key: Any) -> int:
        """Return the extra bytes that the core stores for a key's `group_key` and `sort_key`."""
        size = 0 if self._group_key is None else _bytes_of(call_for(self._group_key, key))
        if self._sort_key is not None:
            size += _bytes_of(call_for(self._sort_key, key))
            with contextlib.suppress(TypeError):  # partitioning reports an invalid key later
                size += _rank_bytes(written(key))
        return size


def _bytes_of(key: Any) -> int:
    """Return the size of a key's rank, the byte string by which the compiled core sorts it.

    Keys that the core does not support are kept as Python objects, so their memory is returned.
    """
    try:
        return _rank_bytes(key)
    except TypeError:
        return deep_size(key)


def _rank_bytes(key: Any) -> int:
    kind: Any = type(key)
    if kind is str or kind is bytes:
        data: bytes = key.encode("utf-8", "surrogatepass") if kind is str else key
        return 2 + len(data) + data.count(0) + data.count(1)
    if kind is tuple or (isinstance(key, tuple) and is_named_tuple(kind)):
        return 2 + sum(map(_rank_bytes, key))
    if kind is int and key.bit_length() <= 1000:
        rest: int = key - int(float(key))
        return 10 + (rest.bit_length() + 7) // 8
    if kind is float or kind is bool:
        return 10
    if key is None:
        return 1
    if kind is date or kind is datetime:
        return 5 if kind is date else 9
    if reader := record_reader(kind):
        return _rank_bytes(reader(key))
    raise TypeError
