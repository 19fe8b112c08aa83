"""Maps canonical keys back to the key objects that the mapper emitted.

Buffers group pairs by canonical keys, but user code must receive the originals. A buffer's
dict contains only canonical keys, so a successful lookup with an original key always finds
the right entry. Hot loops therefore convert only the keys that they do not find.
"""

import sys
from collections.abc import Collection, Container, Iterable
from typing import Any

from mapreduce.values.canonical import canonical


class Originals:
    """The first emitted key of each group in a buffer, if it differs from the canonical key."""

    def __init__(self) -> None:
        self._keys: dict[Any, Any] = {}

    def register(self, key: Any, groups: Container[Any]) -> Any:
        """Return the canonical form of `key`, and remember `key` if it starts a new group."""
        stand_in = canonical(key)
        if stand_in is not key and stand_in not in groups:
            self._keys[stand_in] = key
        return stand_in

    def of(self, groups: Collection[Any]) -> Collection[Any]:
        """Return the original key for each canonical key in `groups`."""
        return list(map(self._keys.get, groups, groups)) if self._keys else groups

    def canonical(self, keys: Iterable[Any]) -> Iterable[Any]:
        """Convert original keys back to their canonical forms."""
        return map(canonical, keys) if self._keys else keys

    def held_bytes(self, key_bytes: int) -> int:
        """Estimate the memory of the remembered keys, assuming `key_bytes` for each."""
        return sys.getsizeof(self._keys) + len(self._keys) * key_bytes if self._keys else 0
