"""The map side for tables: folds and partitions them, and stores them as pieces."""

import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import numpy

import mapreduce.engine.shuffle.tables.blocks as table_blocks
from mapreduce.api import Pair
from mapreduce.data.columnar import hashing
from mapreduce.data.columnar.groups import ASCENDING, Groups, divide
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.columnar.vectors import Vector, column_of
from mapreduce.data.formats.arrow import table_frames
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, Block, encoded_content
from mapreduce.engine.shuffle.columns import Results
from mapreduce.engine.shuffle.contract import MapOutputCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import MEMORY_BYTES, Piece
from mapreduce.engine.shuffle.tables.folding import (
    AGGREGATES,
    MEMORY_SHARE,
    FoldedTable,
    Part,
    folded,
    is_empty,
    keys_of,
    merged,
    unfolded,
)
from mapreduce.errors import BadPair


@dataclass
class TableCollector:
    """Pre-aggregates a mapper's tables for the named reducer `aggregate`, and stores them.

    Without a combiner, tables are aggregated only if that can't change the output. Once a
    pair can't be stored in columns, it and all later pairs go to the fallback collector
    `rest`, which shares `writer`.
    """

    writer: PieceWriter
    partitioning: Partitioning
    rest: MapOutputCollector
    aggregate: str | None = None
    has_combiner: bool = False
    memory_bytes: int = MEMORY_BYTES

    def __post_init__(self) -> None:
        self.counters = self.rest.counters

    def collect(self, pairs: Iterable[Pair]) -> None:
        """Collect the `Results` of a mapper."""
        assert isinstance(pairs, Results)
        self.rest.collect(self._store(pairs))

    def finish(self) -> tuple[Piece, ...]:
        """Flush the fallback collector, and return all pieces by run and partition."""
        return self.rest.finish()

    def _store(self, results: Results) -> Iterator[Pair]:
        """Store the leading results as tables, and return the rest as pairs."""
        aggregate = self.aggregate
        limit_bytes = self.memory_bytes // MEMORY_SHARE
        is_exact = not self.has_combiner
        parts: Iterator[Part] = itertools.filterfalse(is_empty, results.results)
        if aggregate in AGGREGATES:
            parts = folded(aggregate, parts, limit_bytes, is_exact=is_exact)
            parts = merged(aggregate, parts, limit_bytes)
        if not self.has_combiner:
            parts = unfolded(parts, limit_bytes)
        for part in parts:
            if isinstance(part, FoldedTable):
                self._write(part)
                continue
            pairs = iter(part)
            for first in pairs:
                rest = itertools.chain.from_iterable(map(self._pairs, parts))
                return itertools.chain((first,), pairs, rest)
        return iter(())

    def _pairs(self, part: Part) -> Iterable[Pair]:
        if not isinstance(part, FoldedTable):
            return part
        self._count(part.records - part.table.num_rows, 0)
        return part.pairs()

    def _count(self, records: int, combined: int) -> None:
        self.counters["map_output_records"] += records
        if self.has_combiner:
            self.counters["combine_input_records"] += records
            self.counters["combine_output_records"] += combined

    def _write(self, part: FoldedTable) -> None:
        table = part.table
        self._count(part.records, table.num_rows)
        if self.writer.runs:  # every sorted run after the first counts as a spill
            self.counters.update(spills=1, spilled_records=table.num_rows)
        groups = Groups(keys_of(table), ASCENDING)
        order = groups.order()  # the reducer groups sorted runs faster
        numbers = self._partitions(groups.keys)[groups.numbers[order]]
        self.writer.runs += 1
        indexes = ItemTable.of(column_of(order), len(order))
        for partition, rows in divide(indexes, numbers, self.partitioning.partitions):
            slices = table_frames.divided(table.take(rows.layout), BLOCK_BYTES)
            blocks = itertools.chain.from_iterable(map(_encode, slices))
            self.writer.write(partition, blocks, is_table=True)

    def _partitions(self, keys: ItemTable) -> Vector:
        if self.partitioning.is_default:
            return hashing.partitions_of(keys, self.partitioning.partitions)
        try:
            return numpy.array(self.partitioning.numbers(list(keys)))
        except BadPair as error:
            error._late()
            raise


def _encode(table: Any) -> Iterator[Block]:
    """Encode a table as one block, or as several if one would be too large for the store."""
    key = table["key"][0].as_py()
    if block := encoded_content(table_blocks.written(table), table.num_rows, key):
        yield block
    else:
        half = table.num_rows // 2
        yield from _encode(table[:half])
        yield from _encode(table[half:])
