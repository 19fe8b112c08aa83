"""The map task's `PairBuffer` that uses the compiled core and stores pairs as bytes."""

import bisect
import itertools
from collections.abc import Iterable, Iterator

import mapreduce.engine.shuffle.pairs.core._core as _core
from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, Block
from mapreduce.engine.shuffle.borders import RangePartitioner
from mapreduce.engine.shuffle.combining import Fold
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pairs.packing import stored
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.pieces import Group

_PARTITIONED_KEYS = 4096
"""The number of keys that are decoded at a time for a user's partitioner."""


class ByteBuffer(_core.Buffer):
    """A buffer that encodes each pair on arrival, so it copies no objects and knows its size."""

    is_distinct = False

    def __init__(
        self,
        ordering: Ordering,
        partitioning: Partitioning,
        fold: Fold | None,
        *,
        has_combiner: bool,
    ) -> None:
        self._partitioning = partitioning
        self._is_hashed = (
            partitioning.partition is None and partitioning.group_key is ordering.group_key
        )
        partitions = partitioning.partitions if self._is_hashed else 1
        is_sum = fold is not None and fold.is_sum
        super().__init__(ordering, partitions, fold and fold.function, is_sum, has_combiner)

    def pairs(self) -> Iterator[Pair]:
        """Yield all pairs. Pairs with equal keys are in the order in which they were emitted."""
        for index in range(len(self)):
            values = self.values(index, shares_first=True)
            yield from zip(itertools.repeat(self.key(index)), values)

    def groups(self) -> Iterator[Group]:
        self.sort()
        return ((self.key(index), iter(self.values(index))) for index in range(len(self)))

    def pieces(self) -> Iterator[tuple[int, Iterable[Block]]]:
        for partition, (start, stop) in enumerate(itertools.pairwise([0, *self._sorted()])):
            if start < stop:
                yield partition, itertools.starmap(stored, self.blocks(start, stop, BLOCK_BYTES))

    def _sorted(self) -> list[int]:
        """Sort the entries by partition and then by key, and return each partition's end index."""
        partitions, partition, _ = self._partitioning
        indexes = range(len(self))
        if isinstance(partition, RangePartitioner):
            self.sort()

            def partition_at(index: int) -> int:
                return partition(self.key(index), partitions)

            return [bisect.bisect_right(indexes, n, key=partition_at) for n in range(partitions)]
        if not self._is_hashed:
            for start in indexes[::_PARTITIONED_KEYS]:
                keys = list(map(self.key, indexes[start : start + _PARTITIONED_KEYS]))
                self.assign(start, self._partitioning.numbers(keys))
        return self.sort(partitions)
