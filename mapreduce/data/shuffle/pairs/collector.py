"""The map side: collects pairs by key, then combines, partitions and sorts them and stores pieces.

When the buffer exceeds its memory limit, the combiner shrinks it. If that is not enough, the buffer
is spilled as one sorted run, with a piece for each partition. Unlike Hadoop, we don't merge the
runs of a map task here. The reducer merges runs in any case, whether they are from one task or from
several. Another merge would read and write all data again, only to save the reducer some round
trips, which are batched anyway.
"""

import itertools
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.ordering import PLAIN, Ordering
from mapreduce.data.pieces import MEMORY_BYTES, Group, Piece
from mapreduce.data.shuffle.blocks import encoded
from mapreduce.data.shuffle.columns import Repeated
from mapreduce.data.shuffle.combining import CombineAll, Combiner
from mapreduce.data.shuffle.lines.text import LinePairs
from mapreduce.data.shuffle.pairs.buffers import (
    BATCH_PAIRS,
    CountingBuffer,
    ListBuffer,
    PairBuffer,
    Rest,
)
from mapreduce.data.shuffle.pairs.pair_writer import PairWriter
from mapreduce.data.shuffle.partial_aggregation import PartialAggregation
from mapreduce.data.shuffle.partitioning import Partitioning
from mapreduce.data.shuffle.piece_writer import PieceWriter
from mapreduce.errors import BadPair


@dataclass
class Collector:
    """Collects the output of one map attempt and stores it as pieces.

    `combine` is the combiner, if any. `memory_bytes` limits the memory for pairs.

    >>> stored = []
    >>> writer = PieceWriter(0, 1, lambda *block: stored.append(block))
    >>> collector = Collector(writer, Partitioning(1))
    >>> collector.collect([("to", 1), ("be", 1), ("to", 1)])
    >>> [(piece.partition, piece.records) for piece in collector.finish()]
    [(0, 3)]
    """

    writer: PieceWriter
    partitioning: Partitioning
    combine: Combiner | PartialAggregation | None = None
    ordering: Ordering = PLAIN
    memory_bytes: int = MEMORY_BYTES

    def __post_init__(self) -> None:
        self.counters = Counter[str]()
        """Those of the job. `spills` are runs that were written because the memory was full."""
        self._held: PairBuffer = CountingBuffer(self.combine)
        self._direct: PairWriter | None = None
        """Writes all pairs once it is clear that almost all keys are distinct."""

    def collect(self, pairs: Iterable[Pair]) -> None:
        """Collect all pairs. Raises `BadPair` for what is not a pair, or has no hashable key."""
        if isinstance(pairs, LinePairs):
            for lines in pairs.lines():
                self._collect_column(*lines.columns())
        else:
            self._collect(iter(pairs))

    def _collect_column(self, keys: Sequence[Any], values: Sequence[Any]) -> None:
        held = self._held
        is_taken = False
        if isinstance(values, Repeated) and isinstance(held, CountingBuffer):
            is_taken = held.gather_same(keys, values.value)
        if not is_taken:
            self._collect(zip(keys, values))
        elif held.held_bytes > self.memory_bytes:
            self._make_room()

    def _collect(self, rest: Rest) -> None:
        while rest is not None:
            if self._direct is not None:
                return self._direct.write(rest)
            self._held, rest = _gathered(self._held, rest, self.memory_bytes)
            if rest is not None and isinstance(self._held, ListBuffer) and self._held.is_distinct:
                self._write_directly(self._held)
            elif rest is not None:
                self._make_room()
        return None

    def finish(self) -> tuple[Piece, ...]:
        """Write the last run. Returns all pieces, in order of run and partition."""
        if self._direct is None:
            self._write_run()
        else:
            self.counters["map_output_records"] += self._direct.records
        return self.writer.pieces

    def _write_directly(self, held: ListBuffer) -> None:
        """Write the buffer's pairs and all further pairs without grouping them."""
        self.writer.runs += 1
        self._direct = PairWriter(self.writer, self.partitioning, self.ordering, self.memory_bytes)
        self._direct.write(held.pairs())
        self._held = CountingBuffer(self.combine)

    def _make_room(self) -> None:
        self._held.shrink()
        if self._held.held_bytes > self.memory_bytes // 2:
            self.counters.update(spills=1, spilled_records=self._write_run())

    def _write_run(self) -> int:
        """Write the buffer as a run. Returns its number of records."""
        before, held = self.writer.runs, self._held
        self.counters["map_output_records"] += held.records
        try:
            if held.groups and isinstance(self.combine, CombineAll):
                self._write_combined(held, self.combine)
            elif held.groups:
                self._write_pieces(held.keys)
        except BadPair as error:
            error.late()
            raise
        self.counters.update(
            combine_input_records=held.combine_input_records,
            combine_output_records=held.combine_output_records,
        )
        self._held = CountingBuffer(self.combine)
        return sum(piece.records for piece in self.writer.pieces if piece.run >= before)

    def _write_combined(self, held: PairBuffer, combine: CombineAll) -> None:
        """Write the combiner's results for all groups."""
        keys = self.ordering.sorted(held.keys)
        self.counters["combine_input_records"] += held.records
        results = Collector(self.writer, self.partitioning, None, self.ordering, self.memory_bytes)
        results.collect(combine.function(_groups(keys, held)))
        results.finish()
        self.counters["combine_output_records"] += results.counters["map_output_records"]

    def _write_pieces(self, keys: Collection[Any]) -> None:
        self.writer.runs += 1
        for partition, part in enumerate(self.partitioning.divided(keys, keys)):
            if part:
                blocks = encoded(self.ordering.sorted(part), self._held.values_of)
                self.writer.write(partition, blocks)


def _gathered(held: PairBuffer, pairs: Iterator[Pair], limit_bytes: int) -> tuple[PairBuffer, Rest]:
    """Take pairs until they end, exceed the limit, or have almost all distinct keys. Changes the
    kind of buffer when necessary."""
    rest = held.gather(pairs, limit_bytes)
    if rest is not None and isinstance(held, CountingBuffer) and held.held_bytes <= limit_bytes:
        held = held.with_other_values()
        rest = held.gather(rest, limit_bytes)
    return held, rest


def _groups(keys: list[Any], held: PairBuffer) -> Iterator[Group]:
    """The keys with their values from the buffer."""
    for start in range(0, len(keys), BATCH_PAIRS):
        batch = keys[start : start + BATCH_PAIRS]
        counts, values = held.values_of(batch)
        rest = iter(values)
        for key, count in zip(batch, counts or itertools.repeat(1)):
            yield key, itertools.islice(rest, count)
