"""Sorted runs on the local disk, for what a reduce task can't keep in memory.

A run is a file of frames: the length of a block (4 bytes, big-endian), then the block. Runs are in
the order in which their pairs arrived. A merge replaces adjacent runs with one, so the values of
equal keys keep that order.
"""

import heapq
import itertools
import operator
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from mapreduce.data.ordering import Descending, Ordering, Rank
from mapreduce.data.portable_hash import MIXED, Shape, common_shape, shape_of
from mapreduce.data.shuffle.blocks import (
    BLOCK_BYTES,
    Columns,
    Values,
    decoded,
    encoded,
    encoded_entries,
    flattened,
    lists,
)
from mapreduce.data.shuffle.pairs.originals import Originals
from mapreduce.data.shuffle.runs import Runs
from mapreduce.errors import BadPair

FAN_IN = 64
"""The most runs of pairs in one merge. Each needs a block in memory."""

_LEAST_BLOCK_BYTES = 16 << 10

Ranked = tuple[Rank, Rank, Any, list[Any]]
"""The ranks of the key and of the value, then the key and some of its values."""
KEY_RANK = operator.itemgetter(0)


class SortedRuns(Runs):
    """The pairs of one partition. `memory_bytes` limits the memory for blocks during a merge."""

    def __init__(self, scratch: Path, ordering: Ordering, memory_bytes: int) -> None:
        super().__init__(scratch)
        self._ordering = ordering
        # Objects take up to about ten times the memory of their pickles.
        share = memory_bytes // (10 * FAN_IN)
        self._block_bytes = min(BLOCK_BYTES, max(_LEAST_BLOCK_BYTES, share))
        self._shape: Shape = MIXED
        """The common shape of the keys in all runs."""

    def __len__(self) -> int:
        return len(self._runs)

    def write(self, groups: Mapping[Any, list[Any]], originals: Originals) -> None:
        """Sort the groups and write them as a run. Raises `ScratchFailed` if the disk is full."""
        arranged = self._ordering.arranged

        def values_of(keys: Sequence[Any]) -> Values:
            return flattened(arranged(groups[key]) for key in originals.canonical(keys))

        keys = self._ordering.sorted(originals.of(groups))
        shape = shape_of(keys)
        self._shape = common_shape(self._shape, shape) if self._runs else shape
        self._runs.append(self._stored(encoded(keys, values_of, self._block_bytes)))

    def merged(self) -> Iterator[Ranked]:
        """All entries in order of rank. The runs are read lazily."""
        while len(self._runs) > FAN_IN:
            starts = range(0, len(self._runs), FAN_IN)
            self._runs = [self._merged_run(self._runs[at : at + FAN_IN]) for at in starts]
        return self._merge(self._runs)

    def _merged_run(self, runs: Sequence[Path]) -> Path:
        """Replace some runs with one."""
        entries = ((key, values) for _, _, key, values in self._merge(runs))
        merged = self._stored(encoded_entries(entries, self._block_bytes))
        for run in runs:
            run.unlink()
        return merged

    def _merge(self, runs: Sequence[Path]) -> Iterator[Ranked]:
        ranking = self._ordering.ranking(self._shape)
        sources = [self._ranked(run, ranking) for run in runs]
        rank = operator.itemgetter(0, 1) if self._ordering.sort_values else KEY_RANK
        try:
            # heapq.merge is stable: equal entries stay in the order of the sources.
            yield from heapq.merge(*sources, key=rank)
        except TypeError as error:
            raise BadPair(
                f"keys or values can't be compared: {error}; give the job a sort_key, or give "
                "sort_values a function of the value"
            ) from error

    def _ranked(self, run: Path, ranking: Callable[[Any], Rank] | None) -> Iterator[Ranked]:
        """The entries of a run. If values are sorted, there is one entry for each value."""
        blocks = self._blocks(run, decoded)
        return itertools.chain.from_iterable(self._ranked_block(one, ranking) for one in blocks)

    def _ranked_block(
        self, columns: Columns, ranking: Callable[[Any], Rank] | None
    ) -> Iterator[Ranked]:
        keys = columns[0]
        ranks: Iterable[Rank] = keys if ranking is None else map(ranking, keys)
        if self._ordering.descending:
            ranks = map(Descending, ranks)
        if not self._ordering.sort_values:
            return zip(ranks, itertools.repeat(None), keys, lists(columns))
        value_rank = self._ordering.value_rank
        return (
            (rank, value_rank(value), key, [value])
            for rank, key, values in zip(ranks, keys, lists(columns))
            for value in values
        )
