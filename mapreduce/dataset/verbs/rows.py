"""Operations that name the fields of rows: `select`, `drop`, `rename`, and `distinct` of dicts."""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows, Same
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tabular import Row, as_row
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.data.row_loops import classes_of, has_plain_values
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.fields import key_columns, near_miss, nested_advice
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    MakesKeys,
    OnTables,
    Operation,
    TypesAround,
    label_of,
)
from mapreduce.dataset.verbs.column_names import ColumnCheck
from mapreduce.dataset.verbs.groups import FirstValues
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError
from mapreduce.values.canonical import FROZEN_DICTS
from mapreduce.values.frozen import frozen
from mapreduce.values.portable_hash import order
from mapreduce.values.snapshots import IMMUTABLE


def checked_names(method: str, arguments: Iterable[Any]) -> tuple[str, ...]:
    """Return distinct field names, given separately or as one list; else raise `JobError`.

    >>> checked_names("select", ["id", "name"]), checked_names("select", [["id", "name"]])
    (('id', 'name'), ('id', 'name'))
    """
    names = tuple(arguments)
    if len(names) == 1 and isinstance(names[0], list | tuple):
        names = tuple(names[0])
    if not (names and all(isinstance(n, str) for n in names) and len(set(names)) == len(names)):
        raise JobError(
            f'{method} takes one or more field names without duplicates, such as "id", not '
            f"{shown(list(names))}"
        )
    return names


def _lacks(method: str, names: Iterable[str], row: Row) -> JobError:
    name = next(name for name in names if name not in row)
    remedy = "; if some rows lack it, Dataset.read(columns=[...]) gives them None"
    return JobError(
        f"{method} names the field {name!r}, but a row has only {shown(list(row))}"
        + (near_miss(name, row) or nested_advice(name) or remedy)
    )


@frozen
class Select(Operation):
    """Keeps only the named fields of each row, in the given order."""

    names: tuple[str, ...]
    on_tables = OnTables.PASSES

    @property
    def label(self) -> str:
        return label_of("select", *self.names)

    def wanted(self, following: Wanted) -> Wanted:
        return Wanted(self.names)

    def columns_after(self, columns: Columns) -> Columns:
        return {name: columns.get(name, NO_TYPE) for name in self.names}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.only(types, self.names)

    def apply(self, items: Items, context: Context) -> Items:
        names = self.names
        for item in items:
            row = item if type(item) is dict else as_row(item)
            try:
                selected = {name: row[name] for name in names}
            except KeyError:
                raise _lacks("select", names, row) from None
            yield selected

    def of_table(self, table: ItemTable) -> ItemTable:
        row = table.row(self.names)
        return table.with_layout({name: row[name] for name in self.names})


@frozen
class SelectOrNone(Select):
    """Selects the fields of `read(columns=)`, using None for those that a row lacks."""

    is_checked: bool = False
    """True to fail if a name is misspelled. Jobs stored before plan version 5 don't check."""

    @property
    def label(self) -> str:
        return label_of("columns", *self.names)

    def wanted(self, following: Wanted) -> Wanted:
        return super().wanted(following)._replace(may_lack=True)

    def apply(self, items: Items, context: Context) -> Items:
        check = ColumnCheck(self.names if self.is_checked else (), context)
        return itertools.chain(self._select(items, check), check.finish())

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        check = ColumnCheck(self.names if self.is_checked else (), context)

        def select(table: ItemTable) -> ItemTable:
            row = table.row()
            check.look_at(row)
            lacking = (name for name in self.names if name not in row)
            row = row | {name: columnar.arrays.nulls(table.size) for name in lacking}
            return self.of_table(table.with_layout(row))

        parts = items.map(select, lambda rows: self._select(rows, check)).parts
        return TableStream(itertools.chain(parts, check.finish()), context)

    def _select(self, items: Items, check: ColumnCheck) -> Items:
        names = self.names
        is_known = check.known.issuperset
        required = frozenset(names)
        for item in items:
            row = item if type(item) is dict else as_row(item)
            # An empty row is evidence too: it comes from a file that has none of the columns.
            if not (row.keys() >= required and check.is_complete) and not (row and is_known(row)):
                check.look_at(row)
            yield {name: row.get(name) for name in names}


def of_columns(columns: Iterable[str] | None) -> list[SelectOrNone]:
    """Return the operations that implement the `columns` argument of `Dataset.read`."""
    if columns is None:
        return []
    names = checked_names("columns", [columns] if isinstance(columns, str) else columns)
    return [SelectOrNone(names, is_checked=plan_version.current() >= 5)]


@frozen
class Drop(Operation):
    names: tuple[str, ...]
    on_tables = OnTables.PASSES

    @property
    def label(self) -> str:
        return label_of("drop", *self.names)

    def wanted(self, following: Wanted) -> Wanted:
        return following.minus(self.names)

    def columns_after(self, columns: Columns) -> Columns:
        return {name: kind for name, kind in columns.items() if name not in self.names}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.without(types, self.names)

    def apply(self, items: Items, context: Context) -> Items:
        for item in items:
            row = as_row(item)
            rest = row.copy()
            try:
                for name in self.names:
                    del rest[name]
            except KeyError:
                raise _lacks("drop", self.names, row) from None
            yield rest

    def of_table(self, table: ItemTable) -> ItemTable:
        row = table.row(self.names)
        return table.with_layout({name: row[name] for name in row if name not in self.names})


@frozen
class Rename(Operation):
    """Renames fields, keeping their order."""

    names: Mapping[str, str]
    """Maps old field names to new ones."""
    method: str = "rename"
    on_tables = OnTables.PASSES

    @property
    def label(self) -> str:
        return label_of("rename", *self.names)

    def wanted(self, following: Wanted) -> Wanted:
        used = tuple(old for old, new in self.names.items() if following.includes(new))
        return following.minus(self.names).union(Wanted(used))

    def columns_after(self, columns: Columns) -> Columns:
        return {self.names.get(name, name): kind for name, kind in columns.items()}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.renamed(types, self.names)

    def apply(self, items: Items, context: Context) -> Items:
        old = self.names.keys()
        new_name = self.names.get
        for item in items:
            row = as_row(item)
            if not old <= row.keys():
                raise _lacks(self.method, old, row)
            renamed = {new_name(name, name): value for name, value in row.items()}
            if len(renamed) < len(row):
                taken = next(name for name in self.names.values() if name in row.keys() - old)
                raise JobError(
                    f"{self.method} would give a row two fields {taken!r}: drop one first"
                )
            yield renamed

    def of_table(self, table: ItemTable) -> ItemTable:
        row = table.row(self.names)
        renamed = {self.names.get(name, name): column for name, column in row.items()}
        if len(renamed) < len(row):
            raise NeedsRows
        return table.with_layout(renamed)


def renaming(names: object) -> Rename:
    """Check the argument of `Dataset.rename`, and return its operation."""
    if not isinstance(names, Mapping):
        raise JobError(f'rename takes a dict such as {{"old": "new"}}, not {shown(names)}')
    return Rename(
        dict(zip(checked_names("rename", names), checked_names("rename", names.values())))
    )


# Removing duplicate rows -------------------------------------------------------------------------


_DICT = b"\0dict"


@dataclass(frozen=True)
class _AddableRow:
    """A row for which addition keeps the first row."""

    row: Row

    def __add__(self, later: object) -> "_AddableRow":
        return self


class DistinctKeys(KeepsRows, MakesKeys):
    """Yields (item, 1) for `distinct`, or (hashable form, row) if the item is a dict."""

    on_tables = OnTables.FOLDS
    looks_at = ALL
    may_be_added = True
    """True in jobs that an earlier release stored, because 0.2 and 0.3 combined with `add`."""

    def __init__(self) -> None:
        self.may_be_added = False

    @property
    def label(self) -> str:
        return "distinct()"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            if type(item) is dict or type(item) in FROZEN_DICTS:
                yield _frozen(item), _AddableRow(item) if self.may_be_added else item
            else:
                yield item, 1

    def of_table(self, table: ItemTable) -> ItemTable:
        if type(row := table.layout) is not dict:
            raise NeedsRows("distinct() has pairs, and names no field")
        names = sorted(row)
        fields = zip(map(Same, names), key_columns(table, names))
        key = Same(_DICT), *itertools.chain.from_iterable(fields)
        return columnar.groups.first_pairs(table.with_layout((key, row)))


def first_of(first: Any, _: Any) -> Any:
    """Keep the first value; this is the combiner of `distinct`."""
    return first


class DistinctItems(FirstValues):
    def apply(self, items: Items, context: Context) -> Items:
        for key, values in items:
            first = next(values)
            if type(first) is _AddableRow:
                first = first.row
            yield key if type(first) is int else first


def _frozen(value: Any) -> Any:
    """Return a hashable form that is equal for equal values, whatever a dict's field order."""
    if type(value) in IMMUTABLE:
        return value
    if type(value) is dict and has_plain_values(value) and classes_of(value) == {str}:
        return _DICT, *itertools.chain.from_iterable(sorted(value.items()))  # the usual row
    if isinstance(value, dict) or type(value) in FROZEN_DICTS:
        fields = sorted(value.items(), key=lambda field: order(field[0]))
        return _DICT, *(_frozen(part) for field in fields for part in field)
    if isinstance(value, list):
        return b"\0list", *map(_frozen, value)
    if isinstance(value, tuple):
        return tuple(map(_frozen, value))
    return frozenset(value) if isinstance(value, set) else value
