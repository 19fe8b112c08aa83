"""`join(on=)`: keys the rows, joins them as pairs, and merges each match into one row.

A row without a match gets None for the other side's fields. Rows may differ in their fields, so
the names are collected from that side first, and are sent to every task.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from mapreduce.api import Context, Pair
from mapreduce.columns.exact_columns import NO_TYPE, UNKNOWN, UNREAD, Columns, unite
from mapreduce.columns.known_types import ColumnTypes, Hint, KnownTypes
from mapreduce.columns.sightings import UNKNOWN_FIELDS, Sighting
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats.tabular import Row, as_row
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.fields import function_of, key_in
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    MakesKeys,
    OnTables,
    Operation,
    TypesAround,
    label_of,
)
from mapreduce.dataset.plan.nodes import Apply, Join, Node, Shuffle
from mapreduce.dataset.verbs.groups import AllValues
from mapreduce.dataset.verbs.keying import OneKey
from mapreduce.dataset.verbs.rows import Rename, Select, checked_names
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

LEFT, RIGHT = "<", ">"
"""The two sides of a join, as stored operations name them."""
_ABSENT_SIDES = {"left": (1,), "right": (0,), "outer": (0, 1)}
"""For each kind of join, the sides that a result may lack: 0 is left, and 1 is right."""


def with_left_names(
    right: Node, on: str | Sequence[str] | Mapping[str, str], how: str
) -> tuple[Node, tuple[str, ...]]:
    """Rename the right side's key fields to the left side's; return the node and those names."""
    if not isinstance(on, Mapping):
        return right, checked_names("on", [on])
    ours = checked_names("on", on)
    theirs = checked_names("on", on.values())
    if how in ("semi", "anti"):  # keep only the key, so the rename can't collide with a field
        right = Apply((right,), (Select(theirs),))
    return Apply((right,), (Rename(dict(zip(theirs, ours)), "join"),)), ours


def keyed(sides: tuple[Node, Node], on: tuple[str, ...]) -> list[Node]:
    """Return nodes that turn the rows of each side into (key, row) pairs."""
    return [Apply((rows,), (_KeyedRows(on, mark),)) for rows, mark in zip(sides, (LEFT, RIGHT))]


def is_keyed(side: Node) -> bool:
    """Return whether a side of a join comes from `keyed`, so that its values contain its keys."""
    return isinstance(side, Apply) and isinstance(side.operations[-1], _KeyedRows)


def merged(joined: Node, sides: tuple[Node, Node], on: tuple[str, ...], how: str) -> Node:
    """Return a node that turns the joined pairs into rows, with None for an unmatched side."""
    if how in ("semi", "anti"):
        return Apply((joined,), (_Values(),))
    for side in _ABSENT_SIDES.get(how, ()):
        names = Apply((sides[side],), (_FieldNames(),))
        in_one_task = Shuffle((names,), OneKey(), AllValues(), {"reducers": 1})
        all_names = Apply((in_one_task,), (_AllFieldNames(), OneKey()))
        with_names = Join((Apply((joined,), (OneKey(),)), all_names), "inner", True, {})
        joined = Apply((with_names,), (_FillAbsent(side, on),))
    return Apply((joined,), (_Merge(on),))


@frozen
class _KeyedRows(KeepsRows, MakesKeys):
    on: tuple[str, ...]
    mark: str = LEFT
    """Which side of the join this is. In pickles of earlier releases, both sides are `LEFT`."""
    on_tables = OnTables.GAINS

    @property
    def label(self) -> str:
        return label_of("on", *self.on)

    @property
    def looks_at(self) -> Wanted:
        return Wanted(self.on)

    @property
    def compares(self) -> Wanted:
        return self.looks_at

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        def as_side(known: ColumnTypes) -> ColumnTypes:
            rows = known.rows or [UNKNOWN]
            if self.mark == LEFT:
                return replace(known, rows=(), left=[*known.left, *rows])
            return replace(known, rows=(), right=[*known.right, *rows])

        return KnownTypes(types, change=as_side)

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        key_of = function_of(self.on[0] if len(self.on) == 1 else self.on)
        return ((key_of(row), row) for row in map(as_row, items))

    def of_table(self, table: ItemTable) -> ItemTable:
        key_of = function_of(self.on[0] if len(self.on) == 1 else self.on)
        return table.with_layout((key_in(table, key_of), table.row()))


def _joined(hints: Sequence[Hint], *sides: Sequence[Columns]) -> ColumnTypes:
    """Return the types of rows that combine the columns of the given join sides."""
    return ColumnTypes(hints, rows=[unite(unite(side or [UNKNOWN]) for side in sides)])


class _Values(KeepsRows):
    completes_join = True
    on_tables = OnTables.GAINS

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return KnownTypes(types, change=lambda known: _joined(known.hints, known.left))

    def apply(self, items: Items, context: Context) -> Items:
        return (row for _, row in items)

    def of_table(self, table: ItemTable) -> ItemTable:
        return table.values


class _FieldNames(Operation):
    """Yields a single row that maps every field seen in the input to None."""

    on_tables = OnTables.GAINS

    def wanted(self, following: Wanted) -> Wanted:
        return ONLY_NAMES

    def columns_after(self, columns: Columns) -> Columns:
        # The values are never used, so an unread column can be given any real type.
        return {name: "bool" if kind == UNREAD else kind for name, kind in columns.items()}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.only(types, ())

    def apply(self, items: Items, context: Context) -> Items:
        nulls: Row = {}
        for row in map(as_row, items):
            if not row.keys() <= nulls.keys():
                nulls |= dict.fromkeys(row)
        yield nulls

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        return self.apply(iter(items.map(lambda table: table.slice(0, 1))), context)


class _AllFieldNames(_FieldNames):
    """Merges the field names from all tasks.

    If the join side has no rows, this yields a tuple of its schema's column names instead.
    """

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        for nulls in super().run(items, types, context):
            known = types.before.value.complete_columns
            if not nulls and not known:
                context._engine.sightings[UNKNOWN_FIELDS] = Sighting(is_found=True)
            if not nulls and (not known or NO_TYPE in known.values()):
                context._engine.warnings.append(
                    "a side of a join has no rows, so its fields or their types are unknown, and "
                    "are missing from the result: declare them, as with read(columns=..., "
                    "types=...)"
                )
            yield nulls or tuple(known)


@frozen
class _FillAbsent(KeepsRows):
    """Replaces a missing join side by a row of None values with the other side's key fields."""

    side: int
    on: tuple[str, ...]
    completes_join = True
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for _, ((key, both), nulls) in items:
            if both[self.side] is None:
                present = both[1 - self.side]
                filled = self._nulls(nulls, present) | {name: present[name] for name in self.on}
                both = (present, filled) if self.side else (filled, present)
            yield key, both

    def of_table(self, table: ItemTable) -> ItemTable:
        (key, both), nulls = table.values.pair()
        if type(both[self.side]) is dict:
            return table.with_layout((key, both))
        own, other = (columnar.joins.where_present(both[at]) for at in (self.side, 1 - self.side))
        assert other is not None  # a joined pair never lacks both sides
        names = list(self._nulls(nulls.value, other) | dict.fromkeys(self.on))
        filled = dict(own or {name: columnar.arrays.nulls(table.size) for name in names})
        if list(filled) != names:
            raise NeedsRows("the tables of one side of a join have different columns")
        is_present = columnar.joins.presence(both[self.side], table.size)
        for name in self.on:
            filled[name] = columnar.arrays.choose(name, is_present, filled[name], other[name])
        return table.with_layout((key, (both[0], filled) if self.side else (filled, both[1])))

    def _nulls(self, names: Row | tuple[str, ...], other: Row) -> Row:
        """Return the all-None row for a missing side.

        `names` is a tuple if that side has no rows at all. Then non-key fields that would
        collide with `other` are left out.
        """
        if isinstance(names, dict):
            return names
        return {name: None for name in names if name in self.on or name not in other}


@frozen
class _Merge(KeepsRows):
    on: tuple[str, ...]
    completes_join = True
    on_tables = OnTables.GAINS

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return KnownTypes(types, change=lambda known: _joined(known.hints, known.left, known.right))

    def apply(self, items: Items, context: Context) -> Items:
        on = self.on
        for _, (left, right) in items:
            row = left | right
            if len(row) != len(left) + len(right) - len(on):
                name = next(name for name in left if name in right and name not in on)
                raise JobError(
                    f"both sides of the join have the field {name!r}: add it to `on`, or drop or "
                    f'rename it on one side, as in other.rename({{{name!r}: "other_{name}"}})'
                )
            for name in on:  # prefer the left key, as equal keys may differ in type
                row[name] = left[name]
            yield row

    def of_table(self, table: ItemTable) -> ItemTable:
        left, right = table.values.pair()
        if left.keys() & right.keys() != set(self.on):
            raise NeedsRows
        return table.with_layout(left | right | left)
