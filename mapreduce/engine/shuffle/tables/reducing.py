"""Applies a named reducer to a partition whose pieces are Arrow tables."""

import bisect
import itertools
import math
import operator
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import pyarrow

import mapreduce.engine.shuffle.tables.blocks as table_blocks
import mapreduce.values.aggregates as aggregates
from mapreduce.api import REDUCERS, Pair
from mapreduce.data.columnar.arrays import concatenate
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.arrow.tables import TablePairs
from mapreduce.engine.shuffle.blocks import unpacked
from mapreduce.engine.shuffle.columns import ReducedGroups
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.pairs.grouping import SortedGroups
from mapreduce.engine.shuffle.piece_reader import decode_block, read_ahead
from mapreduce.engine.shuffle.pieces import Fetch, Group, Piece
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.shuffle.tables.folding import (
    AGGREGATES,
    MEMORY_SHARE,
    FoldedTable,
    as_part,
    fold,
    has_plain_values,
    joined,
    key_order,
    merged,
    runs_of,
    sorted_results,
)
from mapreduce.engine.shuffle.tables.key_ranges import KeyRange, key_ranges

_ROWS_SHARE = 2
"""Rows that are reduced in memory take at most 1/2 of the limit, as sorting needs the rest."""
ROWS = 1 << 16
"""The approximate number of rows that are converted to Python objects at a time."""
_AS_PY = operator.methodcaller("as_py")


def reduce_tables(
    aggregate: str, pieces: Sequence[Piece], fetch: Fetch, options: GroupingOptions
) -> Iterator[Group]:
    """Apply the named reducer `aggregate` to table pieces, and return `ReducedGroups`.

    If the tables have incompatible schemas, their pairs are only grouped by key.
    """
    memory_bytes = options.memory_bytes
    counters = options.counters
    progress = options.progress
    blocks = progress.reading(read_ahead(pieces, fetch))
    folding = (
        as_part(aggregate, table_blocks.read(decode_block(block, unpacked))) for block in blocks
    )
    parts = merged(aggregate, folding, memory_bytes // MEMORY_SHARE)
    first = list(itertools.islice(parts, 2))
    if len(first) == 1 and isinstance(first[0], FoldedTable):
        return ReducedGroups(_results(first[0].table, counters))
    tables: Iterable[Any] = map(_table, itertools.chain(first, parts))
    reducing = Reducing(aggregate, counters, progress)
    if sum(piece.size_bytes for piece in pieces) <= memory_bytes // _ROWS_SHARE:
        tables = list(joined(tables, memory_bytes))
        if len(tables) == 1:
            return ReducedGroups(reducing.table(tables.pop()))
    else:
        ranges = key_ranges(map(_as_pairs, tables), options)
        ranges = itertools.chain([first_range := next(ranges)], ranges)
        if len(first_range.kinds) == 1:
            return ReducedGroups(itertools.chain.from_iterable(map(reducing.range, ranges)))
        tables = (_as_table(pairs) for keys in ranges for pairs in keys.tables)
    batches = itertools.chain.from_iterable(table.to_batches(ROWS) for table in tables)
    return SortedGroups(map(table_blocks.as_objects, batches), options)


def _table(part: Any) -> Any:
    return part.table if isinstance(part, FoldedTable) else part


def _as_pairs(table: Any) -> ItemTable:
    named = {name: table[name].combine_chunks() for name in table.column_names}
    return ItemTable.of((named["key"], named), table.num_rows)


def _as_table(pairs: ItemTable) -> Any:
    return pyarrow.table(pairs.values.row())


class Reducing(NamedTuple):
    """Applies the named reducer `aggregate` to tables. Results are sorted by key."""

    aggregate: str
    counters: Counter[str]
    progress: ReduceProgress

    def table(self, table: Any) -> Iterable[Pair]:
        """Reduce every key in a table."""
        if isinstance(as_part(self.aggregate, table), FoldedTable):
            folded = fold(table, AGGREGATES[self.aggregate].of_partials)
            if folded is not None:
                self.progress.reduced += table.num_rows
                return _results(folded, self.counters)
        return itertools.chain.from_iterable(map(self._sorted, _sorted_parts(table)))

    def range(self, keys: KeyRange) -> Iterator[Pair]:
        """Reduce every key in a key range."""
        if not keys.is_one_key:
            yield from self.table(_as_table(concatenate(list(keys.tables))))
            return
        tables = map(_as_table, keys.tables)
        first = next(tables)
        key = first["key"][0].as_py()
        values = itertools.chain.from_iterable(map(self._values, itertools.chain([first], tables)))
        self.counters["reduce_input_groups"] += 1
        try:
            yield from REDUCERS[self.aggregate]().reduce(key, values) or ()
        except Exception as error:
            self._note_key(error, key)
            raise

    def _sorted(self, table: Any) -> Iterator[Pair]:
        """Reduce sorted rows by calling a Python function on each key's list of values.

        This gives exactly the results of the reducer's `reduce` method. Arrow's results would
        differ, because Python's `sum` compensates for rounding errors since version 3.12.
        """
        functions = _OF_PLAIN_VALUES if has_plain_values(table) else _FUNCTIONS
        runs = runs_of(table["key"])
        keys = runs.values.to_pylist()
        ends = runs.run_ends.to_pylist()
        values = self._values(table)
        value_lists = map(values.__getitem__, map(slice, [0, *ends], ends))
        results: list[Any] = []
        try:
            results.extend(map(functions[self.aggregate], value_lists))
        except Exception as error:
            self._note_key(error, keys[len(results)])
            raise
        self.counters["reduce_input_groups"] += len(keys)
        return zip(keys, results)

    def _values(self, table: Any) -> list[Any]:
        self.progress.reduced += table.num_rows
        return table_blocks.values_of(table)

    def _note_key(self, error: Exception, key: Any) -> None:
        """Add a note with the reducer's name and the key to an exception."""
        error.add_note(f'in the reducer "{self.aggregate}", at the key {key!r}')


def _mean(values: Sequence[float]) -> float:
    return math.fsum(values) / len(values)


_FUNCTIONS: dict[str, Callable[[Any], Any]] = {
    "sum": aggregates.total,
    "count": aggregates.count,
    "min": aggregates.minimum,
    "max": aggregates.maximum,
    "mean": aggregates.mean,
    "list": list,
}
_OF_PLAIN_VALUES: dict[str, Callable[[Any], Any]] = {
    "sum": sum,
    "count": len,
    "min": min,
    "max": max,
    "mean": _mean,
    "list": list,
}
"""Faster equivalents of `_FUNCTIONS`, for tables that pass `has_plain_values`."""


def _sorted_parts(table: Any) -> Iterator[Any]:
    """Yield the rows sorted by key, in tables of about `ROWS` rows that never split a key."""
    order = key_order(table["key"])
    ends = runs_of(table["key"].take(order)).run_ends
    start = 0
    while start < table.num_rows:
        place = bisect.bisect_left(ends, start + ROWS, hi=len(ends) - 1, key=_AS_PY)
        stop = ends[place].as_py()
        yield table.take(order[start:stop])
        start = stop


def _results(folded: Any, counters: Counter[str]) -> Iterable[Pair]:
    """Return the final pairs for a table with one row per key, and count the groups."""
    counters["reduce_input_groups"] += folded.num_rows
    return TablePairs(sorted_results(folded))
