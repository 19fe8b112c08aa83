"""The map side for tables: folds and partitions them, and stores them as pieces."""

import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any
from zlib import crc32

import pyarrow
import pyarrow.compute as pc
from pyarrow import types

from mapreduce.api import Pair
from mapreduce.data.formats.arrow import columns
from mapreduce.data.pieces import MEMORY_BYTES, Piece
from mapreduce.data.shuffle.columns import Results
from mapreduce.data.shuffle.contract import Collector
from mapreduce.data.shuffle.partitioning import Partitioning
from mapreduce.data.shuffle.piece_writer import PieceWriter
from mapreduce.data.shuffle.tables.folding import (
    AGGREGATES,
    MEMORY_SHARE,
    FoldedTable,
    Part,
    folded,
    is_empty,
    key_order,
    merged,
    runs_of,
    unfolded,
)
from mapreduce.data.shuffle.tables.spilled import encoded
from mapreduce.errors import BadPair


@dataclass
class TableCollector:
    """Folds the tables that a mapper returns for `aggregate`, and stores them as sorted runs.
    Without a combiner, tables are folded only if that can't change the output. From the first pair
    on that can't be stored in columns, all go to `rest`, which has the same writer."""

    writer: PieceWriter
    partitioning: Partitioning
    rest: Collector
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
        """Returns all pieces, in order of run and partition."""
        return self.rest.finish()

    def _store(self, results: Results) -> Iterator[Pair]:
        """Store tables. Returns the pairs that are left."""
        aggregate, limit_bytes = self.aggregate, self.memory_bytes // MEMORY_SHARE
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
        if self.writer.runs:  # the memory was full before this run
            self.counters.update(spills=1, spilled_records=table.num_rows)
        order = key_order(table["key"])  # the reducer groups sorted runs faster
        numbers = self._numbers(table["key"].take(order))
        order = order.take(pc.sort_indices(numbers))
        self.writer.runs += 1
        start = 0
        for partition, count in _counts(numbers):
            blocks = encoded(table.take(order[start : start + count]))
            self.writer.write(partition, blocks, is_table=True)
            start += count

    def _numbers(self, keys: Any) -> Any:
        """The partition of each key in a sorted column. That of equal keys is computed once."""
        runs = runs_of(keys)
        numbers = self._numbers_of_different(runs.values)
        each = pyarrow.RunEndEncodedArray.from_arrays(runs.run_ends, numbers)
        return pc.run_end_decode(each)

    def _numbers_of_different(self, keys: Any) -> Any:
        if self.partitioning.is_default and _are_hashed_in_columns(keys):
            return partitions_of_integers(keys.cast(pyarrow.int64()), self.partitioning.partitions)
        try:
            return pyarrow.array(self.partitioning.numbers(columns.values(keys)))
        except BadPair as error:
            error.late()
            raise


def _are_hashed_in_columns(keys: Any) -> bool:
    """True for columns that `partitions_of_integers` accepts."""
    if keys.null_count or not types.is_integer(keys.type) or types.is_uint64(keys.type):
        return False
    return bool(pc.min(keys).as_py() > -(1 << 63))


def _counts(numbers: Any) -> list[tuple[int, int]]:
    """The different numbers in ascending order, and how often each occurs."""
    return sorted(tuple(entry.values()) for entry in numbers.value_counts().to_pylist())


# Partitions of integers --------------------------------------------------------------------------

_ONES = 0xFFFFFFFF
_TABLE = pyarrow.array(crc32(bytes([byte ^ 0xFF])) ^ 0xFF000000 for byte in range(256))


def partitions_of_integers(keys: Any, partitions: int) -> Any:
    """The partitions of an int64 column without nulls, computed without a loop over the keys. No
    key may be -2**63, which has no absolute value.

    They are those of `portable_hash`. The canonical form of an integer is the letter i and then the
    integer in as many bytes as it needs, the highest first. The CRC-32 of all forms is computed
    together, byte by byte, with the usual table (RFC 1952, section 8).
    """
    sizes = pc.abs(keys)
    checksums = pyarrow.repeat(crc32(b"i") ^ _ONES, len(keys))
    for place in reversed(range(pc.max(sizes).as_py().bit_length() // 8 + 1)):
        byte = pc.shift_right(keys, 8 * place)
        index = pc.bit_wise_and(pc.bit_wise_xor(checksums, byte), 0xFF)
        added = pc.bit_wise_xor(_TABLE.take(index), pc.shift_right(checksums, 8))
        if place:  # smaller integers have no byte here
            added = pc.if_else(pc.greater_equal(sizes, 1 << (8 * place - 1)), added, checksums)
        checksums = added
    hashes = pc.bit_wise_xor(checksums, _ONES)
    return pc.subtract(hashes, pc.multiply(pc.divide(hashes, partitions), partitions))
