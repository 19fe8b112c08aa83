"""The bytes that the compiled core needs for the keys of a map task, computed in plain Python.

A combiner runs when the buffer is full, and a sum of floats depends on when that is. So a task with
a combiner counts exactly these bytes, with the core and without. They follow from the layout in
core/table.pxi, sorting.pxi and ranks.pxi; a property test compares the two.
"""

import contextlib
from typing import Any

from mapreduce.engine.shuffle.codes import code_of
from mapreduce.engine.shuffle.ordering import Ordering, call_for
from mapreduce.engine.shuffle.sizes import deep_size
from mapreduce.values.portable_hash import written

UNIT = 8
"""Keys and chunks begin at multiples of this."""
NUMBER_BYTES = 40
"""A folded number and its place in a list."""
_KEY_BYTES = 32 + 2 * 16
"""A `Key`, its `Item`, and a copy of that for the sort."""
_SLOT_BYTES = 8
_FIRST_SLOTS = 4
EMPTY_BYTES = 2 * UNIT + _FIRST_SLOTS * _SLOT_BYTES
"""A buffer without keys."""


class KeyFootprint:
    """Follows the growth of the core's table of keys."""

    def __init__(self, ordering: Ordering) -> None:
        self._sort_key = ordering.sort_key
        self._group_key = ordering.group_key
        self._has_functions = ordering.sort_key is not None or ordering.group_key is not None
        self._count = 0
        self._slots = _FIRST_SLOTS

    def add(self, key: Any) -> int:
        """How many bytes a new key adds."""
        if type(key) is str and len(key) < 256 and key.isascii() and key.isprintable():
            size = 2 * len(key) + 4  # the same, but faster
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
        """What the functions of the ordering add to a key's order."""
        size = 0 if self._group_key is None else _bytes_of(call_for(self._group_key, key))
        if self._sort_key is not None:
            size += _bytes_of(call_for(self._sort_key, key))
            with contextlib.suppress(TypeError):  # partitioning says why it can't be a key
                size += _rank_bytes(written(key))
        return size


def _bytes_of(key: Any) -> int:
    """The length of a key's rank. Without a rank only plain Python takes it: its objects count."""
    try:
        return _rank_bytes(key)
    except TypeError:
        return deep_size(key)


def _rank_bytes(key: Any) -> int:
    kind = type(key)
    if kind is str or kind is bytes:
        data: bytes = key.encode("utf-8", "surrogatepass") if kind is str else key
        return 2 + len(data) + data.count(0) + data.count(1)
    if kind is tuple:
        return 2 + sum(map(_rank_bytes, key))
    if kind is int and key.bit_length() <= 1000:
        rest: int = key - int(float(key))
        return 10 + (rest.bit_length() + 7) // 8
    if kind is float or kind is bool:
        return 10
    if key is None:
        return 1
    raise TypeError
