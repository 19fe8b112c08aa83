"""Operations that reduce a task's items to one or a few: `top`, `limit`, `reduce` and `count`."""

import functools
import heapq
import itertools
from collections.abc import Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.fields import Field, key_in, used_by
from mapreduce.dataset.base.operations import (
    FOLD_SHARE,
    Call,
    Function,
    Items,
    KeepsRows,
    MayDraw,
    OnTables,
    Operation,
    TypesAround,
    check_function,
    fail,
    label_of,
)
from mapreduce.dataset.verbs.keying import KeyBy
from mapreduce.values.canonical import comparable
from mapreduce.values.frozen import frozen


@frozen
class Top(KeepsRows, MayDraw):
    """Yields the `count` largest items, in descending order."""

    count: int
    key: Function | None
    holds = True

    def __post_init__(self) -> None:
        if self.key is not None:
            check_function("top", self.key)

    @property
    def functions(self) -> tuple[object, ...]:
        return (self.key,)

    @property
    def label(self) -> str:
        return label_of("top", self.count, self.key)

    @property
    def may_change(self) -> bool:
        return self.key is not None

    @property
    def looks_at(self) -> Wanted:
        return used_by(self.key)

    def apply(self, items: Items, context: Context) -> Items:
        ranked = KeyBy("top", self.key).apply(items, context)
        # Read the input even for a count of 0, so that the empty output has column types.
        largest = heapq.nlargest(self.count or 1, ranked, key=lambda pair: comparable(pair[0]))
        yield from (item for _, item in largest[: self.count])

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(isinstance(self.key, Field))

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        largest = items.gather(FOLD_SHARE).reduce(self.of_table)
        return largest.map(lambda table: table, lambda rows: self.apply(rows, context))

    def of_table(self, table: ItemTable) -> ItemTable:
        keys = table.with_layout(key_in(table, self.key, allows_nan=True))
        return table.take(columnar.groups.largest(keys, self.count))


@frozen
class First(KeepsRows):
    count: int
    stops_early = True
    on_tables = OnTables.PASSES

    @property
    def label(self) -> str:
        return label_of("limit", self.count)

    def apply(self, items: Items, context: Context) -> Items:
        if not self.count:
            next(items, None)  # read one item, so that the empty output has column types
        yield from itertools.islice(items, self.count)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if isinstance(items, TableStream):
            return TableStream(self._first_parts(items.parts), context)
        return self.apply(items, context)

    def _first_parts(self, parts: Iterator[Part]) -> Iterator[Part]:
        left = self.count
        for part in parts:
            if not isinstance(part, ItemTable):
                rest = itertools.chain(part, itertools.chain.from_iterable(parts))
                yield itertools.islice(rest, left)
                return
            if first := part.slice(0, left):
                yield first
            left -= first.size
            if not left:
                return


class FoldItems(Call):
    """Reduces all items to one with the user's function; yields nothing for an empty input."""

    method = "reduce"
    holds = True

    def apply(self, items: Items, context: Context) -> Items:
        for first in items:
            yield functools.reduce(functools.partial(self._call, context), items, first)

    def _call(self, context: Context, so_far: Any, item: Any) -> Any:
        try:
            return self.function(so_far, item)
        except Exception as error:
            fail(self.function, error, item, context)


class CountItems(Operation):
    """Yields the number of input items as its only item."""

    on_tables = OnTables.GAINS

    def wanted(self, following: Wanted) -> Wanted:
        return Wanted(())

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        parts = items.parts if isinstance(items, TableStream) else [items]
        yield sum(p.size if isinstance(p, ItemTable) else sum(1 for _ in p) for p in parts)
