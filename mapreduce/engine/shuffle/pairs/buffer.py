"""The interface of a map task's buffer for its output."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import Block
from mapreduce.engine.shuffle.combining import KeyValues

Rest = Iterator[Pair] | None
"""The pairs that a buffer has not taken; None after the last pair."""
CombineKey = Callable[[Any, KeyValues], KeyValues]
"""Returns what to keep of the values of a key."""


class PairBuffer(Protocol):
    """Groups pairs by key. After `pieces` it is not used again."""

    def __len__(self) -> int:
        """The number of keys."""

    @property
    def records(self) -> int:
        """The number of pairs that were taken."""

    @property
    def held_bytes(self) -> int:
        """The memory use of the pairs."""

    @property
    def is_uniform(self) -> bool:
        """True if all values are one immutable object, such as the 1 of a word count."""

    @property
    def is_distinct(self) -> bool:
        """True if it should be written before it is full, because almost all keys are distinct. To
        collect more would save nothing, and objects are sorted three times as fast in the cache."""

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        """Take pairs until they end, or the buffer is full, `is_distinct` or refuses one. Raises
        `BadPair` for an object that is not a pair, or whose key is not hashable."""

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        """Combine the values of each key that has at least `least`. Returns how many values were
        replaced, and by how many."""

    def pieces(self) -> Iterator[tuple[int, Iterable[Block]]]:
        """Each partition that has keys, with its blocks."""
