"""The base class of the plain Python map buffers, which support keys of any type.

    ListBuffer     without a combiner: a list of encoded values for each key
    FoldingBuffer  with a `Fold`: one value for each key
    ChunkBuffer    with another combiner: chunks of encoded values for each key

All encode pairs to the same bytes as the compiled core. The two buffers for combiners also
fill up at the same pair as the core (see `footprint`).
"""

import itertools
import operator
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import Block
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pairs.buffer import Rest
from mapreduce.engine.shuffle.pairs.originals import Originals
from mapreduce.engine.shuffle.pairs.packing import CodedEntry, packed
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.errors import BadPair, NotAPair, is_pair
from mapreduce.values.snapshots import snapshot

BATCH_PAIRS = 4096
NOTHING: Any = object()


class ObjectBuffer(ABC):
    """A `PairBuffer` whose dict `_groups` maps canonical keys to a subclass's form of values."""

    is_uniform = False

    def __init__(self, ordering: Ordering, partitioning: Partitioning) -> None:
        self.records = self.held_bytes = 0
        self._ordering = ordering
        self._partitioning = partitioning
        self._groups: dict[Any, Any] = {}
        self._originals = Originals()

    def __len__(self) -> int:
        return len(self._groups)

    @property
    def is_distinct(self) -> bool:
        return False

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        while True:
            # Each pair consumes one tick, so the remaining ticks give the number of pairs.
            # This is faster than incrementing a counter for each pair.
            ticks = itertools.repeat(True, BATCH_PAIRS)
            batch = itertools.compress(itertools.islice(pairs, BATCH_PAIRS), ticks)
            self._take(batch, limit_bytes)
            taken = BATCH_PAIRS - operator.length_hint(ticks)
            self.records += taken
            if taken and self.held_bytes > limit_bytes:
                return pairs
            if taken < BATCH_PAIRS:
                return None
            if self.is_distinct:
                return pairs

    def pieces(self) -> Iterator[tuple[int, Iterable[Block]]]:
        keys = self._originals.of(self._groups)
        for partition, part in enumerate(self._partitioning.divide(keys, keys)):
            if part:
                yield partition, packed(self._entries(self._with_stored(part)))

    def _with_stored(self, keys: Any) -> Iterator[tuple[Any, Any]]:
        """Sort the keys, and pair each with its entry in `_groups`."""
        keys = self._ordering.sorted(keys)
        return zip(keys, map(self._groups.__getitem__, self._originals.canonical(keys)))

    def _register(self, key: Any) -> Any:
        """Return the canonical form of a key not found in `_groups`, and remember the original."""
        return self._originals.register(snapshot(key), self._groups)

    @abstractmethod
    def _take(self, pairs: Iterable[Pair], limit_bytes: int) -> None:
        """Add pairs until they are exhausted or `held_bytes` exceeds the limit."""

    @abstractmethod
    def _entries(self, stored: Iterable[tuple[Any, Any]]) -> Iterator[CodedEntry]:
        """Encode buffered keys and values as block entries. Raises `BadPair` if unpicklable."""


def refusal(pair: Any, error: Exception) -> Exception:
    """Return the error for mapper output that is not a pair, or whose key can't be looked up."""
    if not is_pair(pair):
        return NotAPair(pair)
    if _is_hashable(pair[0]):
        return error
    bad_pair = BadPair(
        f"{repr(pair[0])[:60]} can't be a key: {error}; a key must be hashable, such as a string, "
        "a number, or a tuple of these"
    )
    bad_pair._is_about = lambda other: not _is_hashable(other[0])
    return bad_pair


def _is_hashable(key: Any) -> bool:
    try:
        hash(key)
    except TypeError:
        return False
    return True
