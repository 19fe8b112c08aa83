"""Buffers group pairs by canonical keys, while user code gets the keys that the mapper emitted.

A buffer's dict has only canonical keys. A key that is found in it therefore belongs to that entry,
and a loop has to convert only the keys that it does not find.
"""

import sys
from collections.abc import Collection, Container, Iterable
from typing import Any

from mapreduce.values.canonical import canonical


class Originals:
    """The first key of each group in a buffer, where that is not the canonical key itself."""

    def __init__(self) -> None:
        self._keys: dict[Any, Any] = {}

    def register(self, key: Any, groups: Container[Any]) -> Any:
        """The canonical key. Remembers `key` if it begins a new one of the `groups`."""
        stand_in = canonical(key)
        if stand_in is not key and stand_in not in groups:
            self._keys[stand_in] = key
        return stand_in

    def of(self, groups: Collection[Any]) -> Collection[Any]:
        """The original key of each group."""
        return list(map(self._keys.get, groups, groups)) if self._keys else groups

    def canonical(self, keys: Iterable[Any]) -> Iterable[Any]:
        """The reverse of `of`."""
        return map(canonical, keys) if self._keys else keys

    def held_bytes(self, key_bytes: int) -> int:
        """The estimated memory use, if each key has this size."""
        return sys.getsizeof(self._keys) + len(self._keys) * key_bytes if self._keys else 0
