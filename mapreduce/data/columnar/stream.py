"""`TableStream`: the items of a task, while they are in tables.

**There is one way back to rows: to iterate.** Code that knows nothing of tables does that anyway.
Code that knows them does it from the first table for which a kernel raises `NeedsRows`.
"""

import functools
import importlib.util
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.data import batching, columnar
from mapreduce.data.columnar.tables import ItemTable, NeedsRows

MOST_BYTES = 1 << 30
"""The limit of a table whatever the memory is. A column of strings can't have 2 GiB."""

Items = Iterator[Any]
Part = Iterable[Any]
"""Some items: a table, or an iterator of rows."""


@functools.cache
def has_kernels() -> bool:
    """False in an installation with pyarrow alone."""
    return importlib.util.find_spec("numpy") is not None


class TableStream(Iterator[Any]):
    """An iterator over the items in `parts`. Read either the items or the parts."""

    def __init__(
        self, parts: Iterable[Part], context: Context, *, has_rows_last: bool = False
    ) -> None:
        """`has_rows_last`: no part follows the first one that has rows."""
        self._has_rows_last = has_rows_last
        self.parts = iter(parts)
        self.context = context
        self._items = itertools.chain.from_iterable(self.parts)

    def __iter__(self) -> Items:
        return self._items

    def __next__(self) -> Any:
        return next(self._items)

    def flat_map(
        self, of_table: Callable[[Any], Iterable[Part]], of_rows: Callable[[Items], Items] = iter
    ) -> "TableStream":
        """The parts that `of_table` returns for each table. Once a call has raised `NeedsRows`, or
        a part has rows, `of_rows` gets all remaining items. Only the call may raise that: once
        its first part is passed on, there is no way back."""

        def parts() -> Iterator[Part]:
            for part in self.parts:
                try:
                    results = of_table(_as_table(part))
                except NeedsRows as reason:
                    yield of_rows(self._back_to_rows([part], reason))
                    return
                del part  # the results may be much smaller
                yield from (one for one in results if not isinstance(one, ItemTable) or one.size)

        return TableStream(parts(), self.context, has_rows_last=True)

    def map(
        self, of_table: Callable[[Any], Part], of_rows: Callable[[Items], Items] = iter
    ) -> "TableStream":
        """`flat_map` with one part for each table."""
        return self.flat_map(lambda table: [of_table(table)], of_rows)

    def map_rows(self, of_rows: Callable[[Items], Items]) -> "TableStream":
        """The tables as they are, and what `of_rows` makes of each other part."""
        parts = (of_rows(one) if isinstance(one, Iterator) else one for one in self.parts)
        return TableStream(parts, self.context)

    def map_parts(self, of_part: Callable[[Part], Part]) -> "TableStream":
        """`of_part` must give a table for a table, and rows for rows."""
        parts = map(of_part, self.parts)
        return TableStream(parts, self.context, has_rows_last=self._has_rows_last)

    def gather(self, share: int, enough_items: float = float("inf")) -> "TableStream":
        """The same items in tables of up to 1/`share` of the task's memory: each call of a kernel
        has a fixed cost."""
        budget_bytes = min(MOST_BYTES, self.context.memory_bytes // share)

        def cut(table: ItemTable) -> tuple[Iterable[ItemTable], ItemTable | None]:
            return table.divide(2 * budget_bytes), None

        return self._recut(cut, enough_items, budget_bytes)

    def batch(self, size: int, budget_bytes: int) -> "TableStream":
        """The same items in tables of `size`, as `batching.batches` cuts rows. 0: no budget."""

        def cut(table: ItemTable) -> tuple[Iterable[ItemTable], ItemTable | None]:
            fitting = -(-table.size * budget_bytes // table.object_bytes) or size
            length = min(size, fitting)
            whole = table.size - table.size % length
            return table.slice(0, whole).slices(length), table.slice(whole)

        return self._recut(cut, size, budget_bytes or MOST_BYTES)

    def reduce(self, shrink: Callable[[ItemTable], ItemTable]) -> "TableStream":
        """A single part. `shrink` drops items that don't matter from the tables so far."""
        return self._recut(lambda table: ((), shrink(table)), 1, batching.BATCH_BYTES)

    def _recut(
        self,
        cut: Callable[[ItemTable], tuple[Iterable[ItemTable], ItemTable | None]],
        enough_items: float,
        enough_bytes: int,
    ) -> "TableStream":
        """Joins tables until they are large enough. `cut` returns what to pass on, and to keep."""

        def parts() -> Iterator[Part]:
            held: list[Any] = []
            ready: Iterable[ItemTable]
            size = size_bytes = 0
            for part in itertools.chain(self.parts, [None]):  # None: the end
                held += [] if part is None else [part]
                try:
                    if part is None:
                        ready = held and [columnar.arrays.concatenate(held)]
                        kept = None
                    else:
                        size += _as_table(part).size
                        size_bytes += held[-1].size_bytes
                        if size < enough_items and size_bytes < enough_bytes:
                            continue
                        ready, kept = cut(columnar.arrays.concatenate(held))
                except NeedsRows as reason:
                    yield self._back_to_rows(held, reason)
                    return
                held = [kept] if kept else []
                size, size_bytes = (kept.size, kept.size_bytes) if kept else (0, 0)
                yield from ready
                del ready  # before the next tables are read

        return TableStream(parts(), self.context, has_rows_last=True)

    def _back_to_rows(self, taken: list[Part], reason: NeedsRows) -> Items:
        self.context.reasons_for_rows.update(reason.args)
        if self._has_rows_last and len(taken) == 1 and isinstance(taken[0], Iterator):
            return taken[0]  # with its class, such as `Copies`
        return itertools.chain.from_iterable(itertools.chain(taken, self.parts))


def _as_table(part: Part) -> Any:
    if isinstance(part, Iterator):
        raise NeedsRows
    if not has_kernels():
        raise NeedsRows("numpy is not installed")
    return part
