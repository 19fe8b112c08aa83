"""Stores pairs whose keys are almost all distinct.

To collect such pairs by key takes long and saves nothing, and the reducer groups and sorts all
pairs in any case. So they are stored in chunks that are small enough for the processor's cache.
Each chunk is sorted: the reducer then merges sorted runs, and reads objects in about the order in
which they are in its memory. That halves its time.
"""

import operator
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.ordering import Ordering
from mapreduce.data.shuffle.blocks import encoded_pairs
from mapreduce.data.shuffle.pairs.buffers import check_pair, next_batch, unhashable
from mapreduce.data.shuffle.partitioning import Partitioning
from mapreduce.data.shuffle.piece_writer import PieceWriter
from mapreduce.data.shuffle.sizes import POINTER_BYTES, deep_size
from mapreduce.errors import BadPair
from mapreduce.snapshots import taken

_KEY = operator.itemgetter(0)
PART_BYTES = 1 << 20
"""The memory of the pairs in one chunk, for each partition."""


@dataclass
class PairWriter:
    """Writes pairs to the last run of `writer`, which may be larger than the memory."""

    writer: PieceWriter
    partitioning: Partitioning
    ordering: Ordering
    memory_bytes: int
    records: int = 0
    _batch: int = 1

    def write(self, pairs: Iterator[Pair]) -> None:
        """Write all pairs. Raises `BadPair` for what is not a pair, or has an invalid key."""
        while chunk := self._chunk(pairs):
            try:
                self._write(chunk)
            except BadPair as error:
                error.late()
                raise
            self.records += len(chunk)

    def _chunk(self, pairs: Iterator[Pair]) -> list[Pair]:
        chunk: list[Pair] = []
        held_bytes = 0
        limit_bytes = min(self.memory_bytes, self.partitioning.partitions * PART_BYTES)
        while held_bytes < limit_bytes and (batch := taken(pairs, self._batch)):
            pair_bytes = deep_size(batch[0]) + POINTER_BYTES
            held_bytes += len(batch) * pair_bytes
            self._batch = next_batch(self._batch, pair_bytes, limit_bytes)
            chunk += batch
        return chunk

    def _write(self, chunk: Sequence[Pair]) -> None:
        for partition, part in enumerate(self._partitioned(chunk)):
            if part:
                self.writer.write(partition, encoded_pairs(part))

    def _partitioned(self, chunk: Sequence[Pair]) -> list[list[Pair]]:
        """The pairs of each partition, sorted if keys are compared as they are."""
        keys = _keys_of(chunk)
        is_plain = self.ordering.is_plain(keys)
        if not is_plain:
            self._check(keys)
        parts = self.partitioning.divided(chunk, keys)
        if is_plain:
            for part in parts:
                part.sort(key=_KEY, reverse=self.ordering.descending)
        return parts

    def _check(self, keys: list[Any]) -> None:
        """Raise `BadPair` for invalid keys or ones without an order, while the record is known."""
        for key in keys:
            if wrong := unhashable(key):
                raise wrong
        self.ordering.sorted(keys)


def _keys_of(chunk: Sequence[Any]) -> list[Any]:
    """The keys of the pairs. Raises `NotAPair` for an object that is none."""
    if set(map(type, chunk)) != {tuple} or set(map(len, chunk)) != {2}:
        for pair in chunk:
            check_pair(pair)
    return [key for key, _ in chunk]
