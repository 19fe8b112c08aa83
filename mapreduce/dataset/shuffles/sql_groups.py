"""SQL that needs whole groups: window functions, and the SQL aggregates of `aggregate`.

The rows are shuffled by their group's key. A reduce task then gives DuckDB batches of whole groups,
because a query for each group would take far longer than the work itself. A batch's limits are
constants, so that every runner cuts the same batches.
"""

import contextlib
import itertools
from collections.abc import Iterator, Sequence
from dataclasses import field
from typing import TYPE_CHECKING, Any

from mapreduce.api import Context, Pair
from mapreduce.data import batching, columnar, sql
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.contract import shown
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, TypesAround
from mapreduce.dataset.verbs.sql_verbs import Evaluator, UsesSql
from mapreduce.errors import JobError
from mapreduce.values.canonical import canonical
from mapreduce.values.frozen import frozen

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.tables.key_ranges import KeyRange

BATCH_ROWS = 1 << 17
"""The maximum number of rows in a batch of several groups."""
GROUP_COPIES = 4
"""DuckDB may use `memory_bytes` plus this many times a large group's size, and then it spills."""

Group = tuple[Any, list[Any]]
"""A key and its items."""


class InGroups(KeepsRows):
    """Turns a reduce task's groups into pairs. Each table of pairs is a batch of whole groups."""

    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, value) for key, values in items for value in values)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        pairs = items.flat_map(_sorted_groups, lambda groups: self.apply(groups, context))
        return pairs.recut(_cut, BATCH_ROWS, batching.BATCH_BYTES)


def _sorted_groups(keys: "KeyRange") -> Iterator[ItemTable]:
    pairs, groups = keys.grouped()
    order, stops = groups.order(), groups.sizes.cumsum()
    starts = stops - groups.sizes
    widths = groups.sizes * (pairs.size_bytes // pairs.size)
    spans = columnar.vectors.portions(widths, keys.portion_bytes)
    return (pairs.take(order[starts[span][0] : stops[span][-1]]) for span in spans)


def _cut(pairs: ItemTable) -> tuple[list[ItemTable], ItemTable]:
    """Cut whole groups into batches. Return them, and the groups that may begin another batch."""
    stops = columnar.groups.runs(pairs.keys).sizes.cumsum()
    batches: list[ItemTable] = []
    start = 0
    while True:
        size = BATCH_ROWS
        while size > 1 and pairs.slice(start, start + size).size_bytes > batching.BATCH_BYTES:
            size //= 2
        if start + size >= pairs.size:
            return batches, pairs.slice(start)
        first, beyond = stops.searchsorted([start, start + size], "right")
        stop = int(stops[max(first, beyond - 1)])
        batches.append(pairs.slice(start, stop))
        start = stop


def _batches(pairs: Iterator[Pair]) -> Iterator[tuple[list[Group], int]]:
    """Yield lists of whole groups, each with its estimated size in bytes."""
    batch: list[Group] = []
    size = size_bytes = 0
    for _, alike in itertools.groupby(pairs, lambda pair: canonical(pair[0])):
        key, first = next(alike)
        items = [first, *(item for _, item in alike)]  # noqa: B031 - it continues after the first
        group_bytes = batching.size_of(first) * len(items)
        is_full = size + len(items) > BATCH_ROWS or size_bytes + group_bytes > batching.BATCH_BYTES
        if batch and is_full:
            yield batch, size_bytes
            batch, size, size_bytes = [], 0, 0
        batch.append((key, items))
        size += len(items)
        size_bytes += group_bytes
    if batch:
        yield batch, size_bytes


@frozen
class OverGroups(UsesSql):
    """Evaluates expressions on the pairs of `InGroups`. Subclasses say what becomes of a batch."""

    remedy: str = field(default="", kw_only=True)
    """The advice for a group that does not fit into memory."""

    def _of_table(self, evaluator: Evaluator, pairs: ItemTable) -> ItemTable:
        with self._within_memory(pairs.keys.item(0), pairs.size_bytes, evaluator.context):
            return self._of_pairs(evaluator, pairs)

    def _of_rows(self, evaluator: Evaluator, pairs: Items) -> Items:
        for groups, size_bytes in _batches(pairs):
            with self._within_memory(groups[0][0], size_bytes, evaluator.context):
                results = self._of_groups(evaluator, groups)
            yield from results

    def _of_pairs(self, evaluator: Evaluator, pairs: ItemTable) -> ItemTable:
        raise NotImplementedError

    def _of_groups(self, evaluator: Evaluator, groups: Sequence[Group]) -> Items:
        raise NotImplementedError

    @contextlib.contextmanager
    def _within_memory(self, key: Any, size_bytes: int, context: Context) -> Iterator[None]:
        """Let DuckDB spill a group that is larger than a batch, and name it if that fails."""
        if size_bytes <= batching.BATCH_BYTES:
            yield
            return
        limit_bytes = context._engine.memory_bytes + GROUP_COPIES * size_bytes
        try:
            with sql.database.spilling(str(context.scratch or ""), limit_bytes):
                yield
        except (JobError, MemoryError) as error:
            if isinstance(error, JobError) and "Out of Memory" not in str(error):
                raise
            raise JobError(
                f"the group {shown(key)} is too large for {self.label}: {self.remedy}, or raise "
                "memory_bytes"
            ) from None


class FieldsBeforeShuffle(UsesSql, KeepsRows):
    """Reports, for an `OverGroups`, the fields of the rows that the map task's filters drop."""

    on_tables = OnTables.PASSES

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        def finish() -> Items:
            self.name_check(context).finish(())
            yield from ()

        return items if isinstance(items, TableStream) else itertools.chain(items, finish())


def flattened(groups: Sequence[Group]) -> tuple[list[Any], list[int]]:
    """Return the items of all groups, and the number of each item's group."""
    items = [item for _, of_group in groups for item in of_group]
    return items, [number for number, (_, of_group) in enumerate(groups) for _ in of_group]
