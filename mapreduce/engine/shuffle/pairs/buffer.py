"""The interface of a map task's buffer for its output."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import Block
from mapreduce.engine.shuffle.combining import KeyValues

Rest = Iterator[Pair] | None
"""The pairs that a buffer has not consumed yet, or None if the input is exhausted."""
CombineKey = Callable[[Any, KeyValues], KeyValues]
"""A function that takes a key and its values, and returns the combined values."""


class PairBuffer(Protocol):
    """A buffer that groups a mapper's pairs by key. It can't be used after calling `pieces`."""

    def __len__(self) -> int:
        """Return the number of distinct keys."""

    @property
    def records(self) -> int:
        """The number of pairs that were added to the buffer."""

    @property
    def held_bytes(self) -> int:
        """The memory use of the pairs."""

    @property
    def is_uniform(self) -> bool:
        """Whether all values are the same immutable object, such as the 1 of a word count."""

    @property
    def is_distinct(self) -> bool:
        """Whether the buffer should be flushed early because almost all keys are distinct.

        Collecting more pairs would save nothing, and sorting is three times as fast while the
        objects fit into the CPU cache.
        """

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        """Add pairs to the buffer, and return the remaining pairs, or None at the end.

        Stops early if the buffer is full, `is_distinct` becomes true, or the buffer does not
        support a pair. Raises `BadPair` for a non-pair or an unhashable key.
        """

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        """Combine the values of each key that has at least `least` values.

        Returns the number of values that those keys had before and after combining.
        """

    def pieces(self) -> Iterator[tuple[int, Iterable[Block]]]:
        """Yield each non-empty partition's number and its sorted, encoded blocks."""
