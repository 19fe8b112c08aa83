"""`TableStream`, a task's stream of items in columnar form.

**Iterating is the only way to fall back to rows.** Code that is unaware of tables simply
iterates. Code that handles tables starts iterating at the first table for which a kernel
raises `NeedsRows`.
"""

import functools
import importlib.util
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.data import batching, columnar
from mapreduce.data.columnar.tables import ItemTable, NeedsRows

MAX_TABLE_BYTES = 1 << 30
"""The size limit of a table regardless of memory, as a string column must stay below 2 GiB."""

Items = Iterator[Any]
Part = Iterable[Any]
"""A segment of a `TableStream`: either an `ItemTable` or an iterator of rows."""


@functools.cache
def has_kernels() -> bool:
    """Return whether NumPy, which the columnar kernels need besides pyarrow, is installed."""
    return importlib.util.find_spec("numpy") is not None


class TableStream(Iterator[Any]):
    """An iterator over the items in `parts`, each of which is a table or an iterator of rows.

    Consume either the items or `parts`, not both.
    """

    def __init__(
        self, parts: Iterable[Part], context: Context, *, has_rows_last: bool = False
    ) -> None:
        """Wrap `parts`. `has_rows_last` promises that only the last part can be rows."""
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
        """Return a stream of the parts that `of_table` returns for each table.

        After a call raises `NeedsRows`, or at the first part that is rows, all remaining
        items go to `of_rows` instead. `of_table` may raise `NeedsRows` only when called, not
        while its result is iterated, because parts that were passed on can't be taken back.
        """

        def parts() -> Iterator[Part]:
            for part in self.parts:
                try:
                    results = of_table(_as_table(part))
                except NeedsRows as reason:
                    yield of_rows(self._back_to_rows([part], reason))
                    return
                del part  # free the input table, which may be much larger than the results
                yield from (out for out in results if not isinstance(out, ItemTable) or out.size)

        return TableStream(parts(), self.context, has_rows_last=True)

    def map(
        self, of_table: Callable[[Any], Part], of_rows: Callable[[Items], Items] = iter
    ) -> "TableStream":
        """Transform the stream like `flat_map`, where `of_table` returns a single part."""
        return self.flat_map(lambda table: [of_table(table)], of_rows)

    def map_rows(self, of_rows: Callable[[Items], Items]) -> "TableStream":
        """Apply `of_rows` to each part that is rows, and pass tables through unchanged."""
        parts = (of_rows(part) if isinstance(part, Iterator) else part for part in self.parts)
        return TableStream(parts, self.context)

    def gather(self, share: int, enough_items: float = float("inf")) -> "TableStream":
        """Combine tables until they take 1/`share` of the task's memory or `enough_items`.

        Larger tables are faster because each kernel call has a fixed cost.
        """
        budget_bytes = min(MAX_TABLE_BYTES, self.context._engine.memory_bytes // share)

        def cut(table: ItemTable) -> tuple[Iterable[ItemTable], ItemTable | None]:
            return table.divide(2 * budget_bytes), None

        return self.recut(cut, enough_items, budget_bytes)

    def batch(self, size: int, budget_bytes: int) -> "TableStream":
        """Regroup items into tables of `size` items, within `budget_bytes` unless it is 0."""

        def cut(table: ItemTable) -> tuple[Iterable[ItemTable], ItemTable | None]:
            fitting = -(-table.size * budget_bytes // table.object_bytes) or size
            length = min(size, fitting)
            whole = table.size - table.size % length
            return table.slice(0, whole).slices(length), table.slice(whole)

        return self.recut(cut, size, budget_bytes or MAX_TABLE_BYTES)

    def reduce(self, shrink: Callable[[ItemTable], ItemTable]) -> "TableStream":
        """Fold the stream into one part, calling `shrink` to drop items after each table."""
        return self.recut(lambda table: ((), shrink(table)), 1, batching.BATCH_BYTES)

    def recut(
        self,
        cut: Callable[[ItemTable], tuple[Iterable[ItemTable], ItemTable | None]],
        enough_items: float,
        enough_bytes: int,
    ) -> "TableStream":
        """Concatenate tables until they are large enough, then split them with `cut`.

        `cut` returns the tables to pass on, and a remainder to carry over.
        """

        def parts() -> Iterator[Part]:
            held: list[Any] = []
            ready: Iterable[ItemTable]
            size = size_bytes = 0
            for part in itertools.chain(self.parts, [None]):  # None marks the end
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
                del ready  # free the memory before the next tables are read

        return TableStream(parts(), self.context, has_rows_last=True)

    def _back_to_rows(self, taken: list[Part], reason: NeedsRows) -> Items:
        self.context._engine.reasons_for_rows.update(reason.args)
        if self._has_rows_last and len(taken) == 1 and isinstance(taken[0], Iterator):
            return taken[0]  # unwrapped, to preserve an iterator class such as `Copies`
        return itertools.chain.from_iterable(itertools.chain(taken, self.parts))


def _as_table(part: Part) -> Any:
    if isinstance(part, Iterator):
        raise NeedsRows
    if not has_kernels():
        raise NeedsRows("numpy is not installed")
    return part
