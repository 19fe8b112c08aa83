"""Operations that name the fields of rows: `select`, `drop`, `rename`, and `distinct` of dicts."""

import operator
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.api.known_types import KnownTypes
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tabular import Row, as_row
from mapreduce.data.formats.wanted import Columns, Wanted
from mapreduce.data.portable_hash import order
from mapreduce.dataset import remembered
from mapreduce.dataset.operations import Items, Operation, label_of
from mapreduce.errors import JobError
from mapreduce.snapshots import IMMUTABLE, snapshot


def checked_names(method: str, given: Iterable[Any]) -> tuple[str, ...]:
    """Different names, given one by one or as one list. Raises `JobError` for anything else.

    >>> checked_names("select", ["id", "name"]), checked_names("select", [["id", "name"]])
    (('id', 'name'), ('id', 'name'))
    """
    names = tuple(given)
    if len(names) == 1 and isinstance(names[0], list | tuple):
        names = tuple(names[0])
    if not (names and all(isinstance(one, str) for one in names) and len(set(names)) == len(names)):
        raise JobError(
            f'{method} takes the names of different fields, such as "id", not {shown(list(names))}'
        )
    return names


def _lacks(method: str, names: Iterable[str], row: Row) -> JobError:
    name = next(name for name in names if name not in row)
    return JobError(
        f"{method} names the field {name!r}, but a row has only {shown(list(row))}; if some rows "
        "lack it, Dataset.read(columns=[...]) gives them None"
    )


@dataclass(frozen=True)
class Select(Operation):
    """Rows with only these fields, in this order."""

    names: tuple[str, ...]

    @property
    def label(self) -> str:
        return label_of("select", *self.names)

    def wanted(self, following: Wanted | None) -> Wanted:
        if following is None or not set(following.names) <= set(self.names):
            return Wanted(self.names)
        return Wanted(self.names, takes_columns=following.takes_columns)

    def apply(self, items: Items, context: Context) -> Items:
        names = self.names
        for item in items:
            if type(item) is Columns:
                yield item
                continue
            row = item if type(item) is dict else as_row(item)
            try:
                selected = {name: row[name] for name in names}
            except KeyError:
                raise _lacks("select", names, row) from None
            yield selected


class SelectOrNone(Select):
    """`read(columns=)`: a field that a row lacks is None. If no row has it, the name may be wrong,
    so there is a warning."""

    @property
    def label(self) -> str:
        return label_of("columns", *self.names)

    def wanted(self, following: Wanted | None) -> Wanted:
        return super().wanted(following)._replace(may_lack=True)

    def apply(self, items: Items, context: Context) -> Items:
        names, unseen = self.names, set(self.names)
        for item in items:
            if type(item) is Columns:
                unseen.clear()
                yield item
                continue
            row = item if type(item) is dict else as_row(item)
            if unseen:
                unseen.difference_update(row)
            yield {name: row.get(name) for name in names}
        context.shared_warnings += (
            f"no row has the field {name!r} that `columns` names, so it is always None"
            for name in sorted(unseen)
        )


def of_columns(columns: Iterable[str] | None) -> list[SelectOrNone]:
    """The operations for this option of `read`."""
    if columns is None:
        return []
    return [
        SelectOrNone(checked_names("columns", [columns] if isinstance(columns, str) else columns))
    ]


@dataclass(frozen=True)
class Drop(Operation):
    names: tuple[str, ...]

    @property
    def label(self) -> str:
        return label_of("drop", *self.names)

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


@dataclass(frozen=True)
class Rename(Operation):
    """Fields get new names, and keep their places."""

    names: Mapping[str, str]
    """Old -> new."""

    @property
    def label(self) -> str:
        return label_of("rename", *self.names)

    def typed(self, items: Items, types: KnownTypes, context: Context) -> tuple[Items, KnownTypes]:
        return self.apply(items, context), remembered.renamed(types, self.names)

    def apply(self, items: Items, context: Context) -> Items:
        old, new_name = self.names.keys(), self.names.get
        for item in items:
            row = as_row(item)
            if not old <= row.keys():
                raise _lacks("rename", old, row)
            renamed = {new_name(name, name): value for name, value in row.items()}
            if len(renamed) < len(row):
                taken = next(name for name in self.names.values() if name in row.keys() - old)
                raise JobError(f"rename would give a row two fields {taken!r}: drop one first")
            yield renamed


def renaming(names: object) -> Rename:
    """Raises `JobError` unless `names` maps names to different names."""
    if not isinstance(names, Mapping):
        raise JobError(f'rename takes a dict such as {{"old": "new"}}, not {shown(names)}')
    return Rename(
        dict(zip(checked_names("rename", names), checked_names("rename", names.values())))
    )


# Equal rows --------------------------------------------------------------------------------------


class _RowKey(tuple[Any, ...]):
    """A key that stands for a dict. The shuffle compares the tuple, and keeps the first of equal
    keys, so `row` is the first of equal dicts."""

    row: Row


class DistinctKeys(Operation):
    """Pairs of each item and 1. A dict, which can't be a key, gets a stand-in."""

    @property
    def label(self) -> str:
        return "distinct()"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            if type(item) is dict:
                key = _RowKey(_frozen(item))
                key.row = snapshot(item)
                yield key, 1
            else:
                yield item, 1


class DistinctItems(Operation):
    def apply(self, items: Items, context: Context) -> Items:
        keys = map(operator.itemgetter(0), items)
        return (key.row if type(key) is _RowKey else key for key in keys)


def _frozen(value: Any) -> Any:
    """A hashable form that is equal for equal values, whatever the order of a dict's fields."""
    if type(value) in IMMUTABLE:
        return value
    if isinstance(value, dict):
        fields = sorted(value.items(), key=lambda field: order(field[0]))
        return b"\0dict", *(_frozen(part) for field in fields for part in field)
    if isinstance(value, list):
        return b"\0list", *map(_frozen, value)
    if isinstance(value, tuple):
        return tuple(map(_frozen, value))
    return frozenset(value) if isinstance(value, set) else value
