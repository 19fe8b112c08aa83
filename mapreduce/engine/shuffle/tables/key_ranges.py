"""The reduce side for `ItemTable`s: cuts a partition into key ranges that fit into memory.

A small partition is one range. A larger partition is spilled as sorted runs, which are merged
with few key comparisons. The merge holds one block of each run, and finds the smallest of the
blocks' last keys. All pairs before that key form a range. The key itself may continue in
later blocks, so it forms a range of its own.
"""

import bisect
import contextlib
import itertools
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from mapreduce.data import batching, columnar
from mapreduce.data.columnar.stream import MAX_TABLE_BYTES
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, Block, spilled_content, unpacked
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.ordering import Descending, Ordering, Rank
from mapreduce.engine.shuffle.pairs.grouping import SortedGroups
from mapreduce.engine.shuffle.pieces import Group
from mapreduce.engine.shuffle.spill_files import Runs, block_bytes_for

HELD_SHARE = 2
"""Pairs are held up to 1/2 of the memory limit, as they are copied once to become one table."""
MERGE_SHARE = 8
"""The blocks that a merge holds, one per spill file, take about 1/8 of the memory limit."""
PORTION_SHARE = 16
"""A table that is passed to the next operation takes at most 1/16 of the memory limit."""
CODE_BYTES = 24
"""The memory per pair needed for grouping: its key's code, group number and sort position."""


def portion_bytes(memory_bytes: int) -> int:
    return min(batching.BATCH_BYTES, memory_bytes // PORTION_SHARE)


@dataclass
class KeyRange:
    """All pairs of a range of consecutive keys. Iteration yields each key with its values."""

    tables: Iterable[ItemTable]
    """The pairs. They are not sorted, but pairs with equal keys are in their original order."""
    kinds: Sequence[ItemTable]
    """The partition's schemas: an empty table for each sequence of compatible input tables."""
    options: GroupingOptions
    is_one_key: bool = False
    """Whether this is one streamed key, whose `tables` are readable once and may exceed memory."""
    _is_counted: bool = field(default=False, init=False)

    def __iter__(self) -> Iterator[Group]:
        blocks = (block for table in self.tables for block in table.divide(BLOCK_BYTES))
        for group in SortedGroups(blocks, self.options):
            self.options.counters["reduce_input_groups"] += not self._is_counted
            yield group

    @property
    def portion_bytes(self) -> int:
        return portion_bytes(self.options.memory_bytes)

    def fits_into_memory(self) -> bool:
        """Return False if this range is a single key with too many pairs to hold in memory.

        Reads ahead only until the limit is exceeded.
        """
        if not self.is_one_key:
            return True
        held: list[ItemTable] = []
        rest = iter(self.tables)
        left_bytes = self.options.memory_bytes // HELD_SHARE
        while left_bytes >= 0 and (table := next(rest, None)) is not None:
            held.append(table)
            left_bytes -= table.size_bytes
        self.tables = itertools.chain(held, rest)
        return left_bytes >= 0

    def grouped(self) -> tuple[ItemTable, "columnar.groups.Groups"]:
        """Return all pairs as one table, and their grouping by key. They must fit into memory."""
        self.tables = list(self.tables)
        self.tables = [pairs := columnar.arrays.concatenate(self.tables)]
        return pairs, self.group(pairs.keys)

    def group(self, keys: ItemTable) -> "columnar.groups.Groups":
        """Group the keys of all pairs in this range, and update the counters and progress."""
        groups = columnar.groups.Groups(keys, self.options.ordering.directions)
        self._count(groups.count, keys.size, *groups.largest())
        return groups

    def in_order(self) -> Iterator[ItemTable]:
        """Return an iterator over tables that contain all pairs, sorted by key."""
        if self.is_one_key:
            return self._of_one_key()
        pairs, groups = self.grouped()
        return _take(pairs, groups.order(), self.portion_bytes)

    def first_pairs(self) -> ItemTable:
        """Return the first pair of each key, in order."""
        if self.is_one_key:
            return next(self._of_one_key()).slice(0, 1)
        pairs, groups = self.grouped()
        return pairs.take(groups.firsts)

    def _of_one_key(self) -> Iterator[ItemTable]:
        size = 0
        for table in self.tables:
            size += table.size
            self._count(int(not self._is_counted), table.size, table.keys.item(0), size)
            yield table

    def _count(self, groups: int, pairs: int, largest_key: object, largest_size: int) -> None:
        self._is_counted = True
        self.options.counters["reduce_input_groups"] += groups
        progress = self.options.progress
        progress.reduced += pairs
        if largest_size > progress.largest_size:
            progress.largest_key = largest_key
            progress.largest_size = largest_size


def key_ranges(tables: Iterable[ItemTable], options: GroupingOptions) -> Iterator[KeyRange]:
    """Yield a partition's pairs as key ranges, in order. Consume each range before the next."""
    limit_bytes = min(MAX_TABLE_BYTES, options.memory_bytes // HELD_SHARE)
    held_bytes = 0
    stretches: list[_Stretch] = []
    with contextlib.ExitStack() as stack:
        for table in tables:
            if not (stretches and stretches[-1].add(table)):
                stretches.append(stack.enter_context(contextlib.closing(_Stretch(table, options))))
            held_bytes += table.size_bytes + table.size * CODE_BYTES
            if held_bytes > limit_bytes:
                for stretch in stretches:
                    stretch.spill()
                held_bytes = 0
        kinds = [stretch.kind for stretch in stretches]
        if any(stretch.has_spilled for stretch in stretches):
            runs = [run for stretch in stretches for run in stretch.open_runs()]
            for range_tables, is_one_key in _merge(runs):
                yield KeyRange(range_tables, kinds, options, is_one_key)
        elif stretches:
            yield KeyRange([stretch.take_held() for stretch in stretches], kinds, options)


def _take(pairs: ItemTable, places: Sequence[int], portion_bytes: int) -> Iterator[ItemTable]:
    size = batching.fitting(pairs.size, pairs.size_bytes, portion_bytes)
    return (pairs.take(places[start : start + size]) for start in range(0, pairs.size, size))


class _Stretch(Runs):
    """Consecutive tables that can be concatenated, such as those of one side of a join."""

    def __init__(self, first: ItemTable, options: GroupingOptions) -> None:
        super().__init__(options.scratch)
        self.kind = columnar.arrays.without_items(first)
        self._held = [first]
        self._options = options
        self._block_bytes = block_bytes_for(options.memory_bytes // MERGE_SHARE)

    @property
    def has_spilled(self) -> bool:
        return bool(self._runs)

    def add(self, table: ItemTable) -> bool:
        """Add a table and return True, or return False if its schema is incompatible."""
        if table.shape != self.kind.shape or table.types != self.kind.types:
            try:
                self.kind = columnar.arrays.concatenate([self.kind, table.slice(0, 0)])
            except NeedsRows:
                return False
        self._held.append(table)
        return True

    def take_held(self) -> ItemTable:
        held = self._held
        self._held = []
        return columnar.arrays.concatenate(held)

    def spill(self) -> None:
        """Write the held tables as a sorted run."""
        if self._held:
            pairs = self.take_held()
            self._options.counters.update(spills=1, spilled_records=pairs.size)
            self._runs.append(self._store_run(map(_encode, self._sort(pairs))))

    def open_runs(self) -> list["_Run"]:
        self.spill()
        self._merge_in_passes(self._merge_runs)
        return list(map(self._open, self._runs))

    def _sort(self, pairs: ItemTable) -> Iterator[ItemTable]:
        order = columnar.groups.codes_of(pairs.keys, self._options.ordering.directions).order()
        return _take(pairs, order, self._block_bytes)

    def _open(self, run: Path) -> "_Run":
        return _Run(self._blocks(run, unpacked), self._options.ordering, self._block_bytes)

    def _merge_runs(self, runs: list[Path]) -> Iterator[Block]:
        for tables, is_one_key in _merge(list(map(self._open, runs))):
            if not is_one_key:
                tables = self._sort(columnar.arrays.concatenate(list(tables)))
            yield from map(_encode, tables)


class KeptTables(Runs):
    """Stores tables for repeated reading: the first in memory, the others on the local disk."""

    count = 0
    _first: Sequence[ItemTable] = ()

    def keep(self, tables: Iterator[ItemTable]) -> None:
        """Store the tables. This must be called only once, with at least one table."""
        self._first = [next(tables)]
        self.count = 1
        for second in tables:
            self._runs.append(
                self._store_run(map(self._counted, itertools.chain([second], tables)))
            )

    def _counted(self, table: ItemTable) -> Block:
        self.count += 1
        return _encode(table)

    def __iter__(self) -> Iterator[ItemTable]:
        return itertools.chain(self._first, *(self._blocks(run, unpacked) for run in self._runs))


def _encode(pairs: ItemTable) -> Block:
    return spilled_content(columnar.arrays.encode(pairs), pairs.size)


def _merge(runs: list["_Run"]) -> Iterator[tuple[Iterable[ItemTable], bool]]:
    """Yield the tables of each key range, and whether it is one key that must be streamed."""
    while runs := [run for run in runs if run.fill()]:
        last = min(run.last_rank() for run in runs)
        if before := [table for run in runs if (table := run.take_before(last)).size]:
            yield before, False
        of_last = itertools.chain.from_iterable([run.take_all(last) for run in runs])
        yield of_last, True
        for _ in of_last:  # skip the pairs that the reducer did not read
            pass


class _Run:
    """A cursor over the sorted pairs of one spill file."""

    def __init__(self, blocks: Iterator[ItemTable], ordering: Ordering, block_bytes: int) -> None:
        self._blocks = blocks
        self._ordering = ordering
        self._block_bytes = block_bytes
        self._pairs = next(blocks)

    def fill(self) -> bool:
        """Read until a full block's worth of pairs is in memory. Return False if none are left.

        Keeping every cursor filled lets each merge step produce a large key range.
        """
        # Check the row count too, because an empty slice may report a shared bitmap's bytes.
        while not self._pairs.size or self._pairs.size_bytes < self._block_bytes:
            if (block := next(self._blocks, None)) is None:
                break
            self._pairs = columnar.arrays.concatenate([self._pairs, block])
        return self._pairs.size > 0

    def last_rank(self) -> Rank:
        return self._rank(self._pairs.size - 1)

    def take_before(self, rank: Rank) -> ItemTable:
        """Remove and return the buffered pairs whose keys sort before `rank`."""
        places = range(self._pairs.size if self._rank(0) < rank else 0)
        return self._take(bisect.bisect_left(places, rank, key=self._rank))

    def take_all(self, rank: Rank) -> Iterator[ItemTable]:
        """Yield all pairs of the key with this rank. Earlier keys must already be consumed."""
        while self.fill() and not rank < self._rank(0):
            yield self._take(bisect.bisect_right(range(self._pairs.size), rank, key=self._rank))

    def _rank(self, place: int) -> Rank:
        rank = self._ordering.rank(self._pairs.keys.item(place))
        return Descending(rank) if self._ordering.descending else rank

    def _take(self, count: int) -> ItemTable:
        taken = self._pairs.slice(0, count)
        self._pairs = self._pairs.slice(count)
        return taken
