"""The map side for pairs in `ItemTable`s: partitions them, and stores them as pieces."""

import bisect
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from mapreduce.api import Pair
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, Block, encoded_content
from mapreduce.engine.shuffle.contract import MapOutputCollector
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Piece

RUN_SHARE = 4
"""A batch takes up to 1/4 of the memory limit, because it is copied and its keys are encoded."""


@dataclass
class ItemCollector:
    """Stores the tables of a `Dataset` as pieces.

    Plain rows go to the fallback collector `rest`, which shares `writer`. The operations that
    made the tables have already checked the keys and done the combiner's work.
    """

    writer: PieceWriter
    partitioning: Partitioning
    """Must be the default hash partitioning, or the range partitioning of a total order."""
    ordering: Ordering
    rest: MapOutputCollector

    def __post_init__(self) -> None:
        self.counters = self.rest.counters

    def collect(self, pairs: Iterable[Pair]) -> None:
        assert isinstance(pairs, TableStream)
        for part in pairs.gather(RUN_SHARE).parts:
            if isinstance(part, ItemTable):
                self._write_run(part)
            else:
                self.rest.collect(part)
            del part  # free its memory before the next part is gathered

    def finish(self) -> tuple[Piece, ...]:
        return self.rest.finish()

    def _write_run(self, pairs: ItemTable) -> None:
        self.counters["map_output_records"] += pairs.size
        if self.writer.runs:  # every batch after the first counts as a spill
            self.counters.update(spills=1, spilled_records=pairs.size)
        self.writer.runs += 1
        divide = self._by_hash if self.partitioning.is_default else self._by_range
        for partition, table in divide(pairs) if self.partitioning.partitions > 1 else [(0, pairs)]:
            blocks = (block for rows in table.divide(BLOCK_BYTES) for block in _encode(rows))
            self.writer.write(partition, blocks, is_table=True)

    def _by_hash(self, pairs: ItemTable) -> Iterator[tuple[int, ItemTable]]:
        count = self.partitioning.partitions
        numbers = columnar.hashing.partitions_of(pairs.keys, count)
        return columnar.groups.divide(pairs, numbers, count)

    def _by_range(self, pairs: ItemTable) -> Iterator[tuple[int, ItemTable]]:
        """Sort the pairs, and yield each partition's slice, found by binary search."""
        pairs = pairs.take(columnar.groups.codes_of(pairs.keys, self.ordering.directions).order())

        def partition_at(place: int) -> int:
            return self.partitioning.numbers([pairs.keys.item(place)])[0]

        start = 0
        while start < pairs.size:
            partition = partition_at(start)
            stop = bisect.bisect_right(range(pairs.size), partition, start, key=partition_at)
            yield partition, pairs.slice(start, stop)
            start = stop


def _encode(pairs: ItemTable) -> Iterator[Block]:
    """Encode pairs as one block, or as several if one would be too large for the store."""
    key = pairs.keys.item(0) if pairs.size == 1 else None  # only needed for an error message
    if block := encoded_content(columnar.arrays.encode(pairs), pairs.size, key):
        yield block
    else:
        for half in pairs.slices(-(-pairs.size // 2)):
            yield from _encode(half)
