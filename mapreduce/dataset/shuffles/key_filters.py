"""The *key filter* of a join, which drops pairs that can't match before they are shuffled.

An extra step reads the small side and builds a bitmap of its keys, which is broadcast to the
mappers of the large side. `plan.filtered_joins` decides which joins receive a filter.

Pairs are dropped only if all keys of the small side are in tables, and are of the same kind as
the pairs' own keys. So 7.0 still meets 7.
"""

import itertools
from collections.abc import Iterator
from typing import cast

from mapreduce.api import Context, Pair
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import Part, TableStream, has_kernels
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, Operation, TypesAround
from mapreduce.dataset.shuffles.joins import UsesSmallSide
from mapreduce.values.frozen import frozen

MAX_KEPT_SHARE = 0.75
"""If more than this share of a table may match, copying these pairs would save no time."""


class ToBitmaps(Operation):
    """Yields (kind of keys, bitmap). The kind is "" if the task has keys that no bitmap holds."""

    on_tables = OnTables.GAINS

    @property
    def label(self) -> str:
        return "join(keys)"

    def wanted(self, following: Wanted) -> Wanted:
        return ONLY_NAMES

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return KnownTypes()

    def run(self, items: Items, types: TypesAround, context: Context) -> Iterator[Pair]:
        parts = items.parts if isinstance(items, TableStream) else [items]
        for kind, group in itertools.groupby(parts, _kind_of):
            if kind:
                yield kind, columnar.key_bitmaps.build(cast("Iterator[ItemTable]", group))
            elif any(True for part in group for _ in part):
                yield kind, b""
                return


class UniteBitmaps(Operation):
    """Yields one (kind of keys, bitmap) for all tasks, unless their keys differ in kind."""

    @property
    def label(self) -> str:
        return "build key filter"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        united = {kind: kind and columnar.key_bitmaps.unite(bitmaps) for kind, bitmaps in items}
        if len(united) == 1 and all(united):
            yield from united.items()


@frozen
class KeyFilter(UsesSmallSide, KeepsRows):
    """Drops pairs whose keys are not in the broadcast bitmap.

    This operation has no `label`, because a mapper's name seeds its step's random numbers.
    """

    on_tables = OnTables.PASSES

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return items
        bitmaps = context.broadcast(self.index)

        def keep_possible_matches(pairs: ItemTable) -> ItemTable:
            if (kind := _kind_of(pairs)) not in bitmaps:
                return pairs
            kept = columnar.key_bitmaps.possible_matches(pairs, bitmaps[kind][0])
            return pairs.take(kept) if len(kept) <= MAX_KEPT_SHARE * pairs.size else pairs

        return items.map(keep_possible_matches)


def _kind_of(part: Part) -> str:
    if isinstance(part, ItemTable) and part.size and has_kernels():
        return columnar.key_bitmaps.kind_of(part)
    return ""
