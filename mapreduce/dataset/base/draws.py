"""Reproducible random numbers for the items of `sample`, `shuffle` and `split`.

Each number is a hash of the item's value, because an item's position depends on the plan.

`shuffle` takes two steps, because it must find the copies of an item before it can spread them.
"""

import hashlib
import random
from typing import Any

from mapreduce.dataset.base.item_text import ItemText
from mapreduce.values.portable_hash import written

REMEMBERED = 1 << 17
"""How many item hashes a task remembers in order to recognise duplicates."""


class Draws:
    """Assigns each item a random number from 0 to 1.

    An item's first occurrence in a task gets a hash of its value. Duplicates get independent
    numbers, because a sample would otherwise contain either all copies of an item or none.
    """

    def __init__(self, seed: str, split: str) -> None:
        self._seeded = hashlib.blake2b(seed.encode(), digest_size=6)
        self._for_copy = random.Random(f"{seed} {split}").random
        self._seen: set[bytes] = set()
        self._text_of = ItemText().of

    def of_value(self, item: Any) -> float:
        """Return a number that depends only on the item's value, even for duplicates."""
        return int.from_bytes(self._digest(item)) / (1 << 48)

    def of_key(self, key: Any) -> float:
        """Return a number that is the same for equal keys. Raises TypeError for an invalid key.

        The number must not change between releases, because users rely on it to keep a test set.
        """
        if isinstance(key, tuple) and len(key) == 1:  # `key=["user"]` must agree with `key="user"`
            [key] = key
        hashed = self._seeded.copy()
        hashed.update(written(key))
        return int.from_bytes(hashed.digest()) / (1 << 48)

    def of(self, item: Any) -> float:
        digest = self._digest(item)
        if digest in self._seen:
            return self._for_copy()
        if len(self._seen) == REMEMBERED:
            self._seen.clear()
        self._seen.add(digest)
        return int.from_bytes(digest) / (1 << 48)

    def _digest(self, item: Any) -> bytes:
        hashed = self._seeded.copy()
        hashed.update(self._text_of(item).encode(errors="surrogatepass"))
        return hashed.digest()
