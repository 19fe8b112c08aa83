"""Reports the kinds of a shuffle's keys, so that the run fails if they can't match or be ordered.

See `mapreduce.columns.kind_conflicts` for the decision.
"""

import datetime
import functools
import numbers
import re
import uuid
from collections.abc import Iterator, Sequence
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.kind_conflicts import (
    NUMBER,
    SPELLED_DATE,
    SPELLED_NUMBER,
    STRING,
    UNKNOWN,
    Seen,
)
from mapreduce.columns.known_types import ColumnTypes, KnownTypes
from mapreduce.columns.placeholders import usual_type
from mapreduce.columns.sightings import Sighting
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemLayout, ItemTable, Made, NeedsRows, Same
from mapreduce.data.sql.paths import NameIndex, lower
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, TypesAround
from mapreduce.values.canonical import canonical, has_nan
from mapreduce.values.frozen import frozen

_STRING_PATTERNS = {
    SPELLED_NUMBER: r" *[+-]?(?:\d+(?:\.\d*)?|\.\d+) *",
    SPELLED_DATE: r"\d{4}-\d\d-\d\d(?:[ T]\d\d:\d\d.*)?",
    STRING: r"(?s:.+)",
}
"""The kinds of strings. The empty string has none, because CSV has it for a missing value."""
_STRING_KINDS = ("", *_STRING_PATTERNS)
_match_string = re.compile("|".join(f"({p})" for p in _STRING_PATTERNS.values()), re.A).fullmatch
_COLUMN_KINDS = {
    ("int", "uint", "halffloat", "float", "double", "decimal", "bool"): NUMBER,
    ("string", "large_string", "utf8"): STRING,
    ("binary", "large_binary"): "bytes",
    ("timestamp",): "datetime",
    ("date",): "date",
    ("duration",): "timedelta",
}
"""The kinds by the prefixes of Arrow's type names."""
_KINDS: dict[type, str] = {
    numbers.Number: NUMBER,
    str: STRING,
    bytes: "bytes",
    datetime.datetime: "datetime",
    datetime.date: "date",
    datetime.time: "time",
    datetime.timedelta: "timedelta",
    uuid.UUID: "UUID",
}


# Joins -------------------------------------------------------------------------------------------


@frozen
class NoteKinds(KeepsRows):
    """Passes on the pairs of one side of a join, and reports the kinds of their keys."""

    subject: str
    """The join's unique name in the job."""
    side: str
    call: str
    """The join as messages name it."""
    on_tables = OnTables.PASSES

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        report = _Report(self, context)
        if isinstance(items, TableStream):
            return items.map(report.of_table, report.of_pairs)
        return report.of_pairs(items)


class _Report:
    """The kinds of the keys that one task has seen on one side of a join."""

    def __init__(self, operation: NoteKinds, context: Context) -> None:
        self._operation = operation
        self._context = context
        self._seen: set[tuple[str, str]] = set()

    def of_pairs(self, items: Items) -> Items:
        shapes: set[object] = set()
        for item in items:
            match item:
                case key, _ if type(key) not in shapes and (shape := _shape_of(key)) not in shapes:
                    shapes.add(shape)
                    self._add_value(key, "")
            yield item

    def _add_value(self, value: Any, position: str) -> None:
        value = canonical(value)
        if isinstance(value, tuple):
            self._add(f"a tuple of {len(value)}", position)
            for number, part in enumerate(value if not position else (), 1):
                self._add_value(part, f" {number}")
        elif isinstance(value, str):
            if kind := _kind_of_string(value):
                self._add(STRING, position)
                self._add(kind, position)
        elif value is not None and not has_nan(value):
            self._add(_kind_of_value(value), position)

    def of_table(self, table: ItemTable) -> ItemTable:
        key = table.pair()[0]
        if type(key) is tuple:
            self._add(f"a tuple of {len(key)}", "")
            for number, part in enumerate(key, 1):
                self._add_column(part, f" {number}")
        else:
            self._add_column(key, "")
        return table

    def _add_column(self, column: ItemLayout, position: str) -> None:
        if isinstance(column, tuple | dict | Made):
            raise NeedsRows("the keys of a join are nested")
        if isinstance(column, Same):
            examples = [column.value]
        else:
            unseen = (
                p for kind, p in _STRING_PATTERNS.items() if (kind, position) not in self._seen
            )
            examples = columnar.arrays.first_matches(column, unseen)
        for value in examples:
            self._add_value(value, position)

    def _add(self, kind: str, position: str) -> None:
        if (kind, position) in self._seen:
            return
        self._seen.add((kind, position))
        place = f"part{position} of its keys" if position else "its keys"
        remedy = "convert the keys of one side, as with read(types=...) or with_columns"
        seen = Seen(place, kind, self._operation.side)
        sighting = Sighting(kinds=(seen,), name=self._operation.call, remedy=remedy)
        sighting.add_to(self._context._engine.sightings, self._operation.subject)


def _shape_of(key: Any) -> object:
    """Return a cheap summary of a key. Keys with equal summaries have the same kinds."""
    if isinstance(key, str):
        return _kind_of_string(key)
    if isinstance(key, tuple):
        return tuple(map(_shape_of, key))
    if isinstance(key, float):
        return float, key == key
    if isinstance(key, datetime.datetime | datetime.time):
        return type(key), key.tzinfo is None
    return type(key)


def _kind_of_string(text: str) -> str:
    match = _match_string(text)
    return _STRING_KINDS[match.lastindex or 0] if match else ""


def _kind_of_value(value: Any) -> str:
    kind = _kind_of_class(type(value))  # type: ignore[arg-type]  # classes are hashable
    return f"{kind} with a zone" if getattr(value, "tzinfo", None) else kind


@functools.lru_cache(maxsize=256)
def _kind_of_class(key_class: type) -> str:
    return next((name for kind, name in _KINDS.items() if issubclass(key_class, kind)), UNKNOWN)


# Sorts and groups --------------------------------------------------------------------------------


class KeyColumns:
    """Reports the kinds that a map task's schemas give to the key fields of its shuffle.

    A kind is reported only when a key has it, because the type of a column without values is often
    arbitrary. Once all kinds are reported, no further keys are examined.
    """

    def __init__(
        self, fields: Sequence[str], types: KnownTypes, subject: str, context: Context
    ) -> None:
        self._fields = fields
        self._types = types
        self._subject = subject
        self._context = context
        self._last_types: ColumnTypes | None = None
        self._reported: set[tuple[str, str]] = set()
        self._awaited: set[tuple[str, str]] = set()
        """The fields and kinds that the schemas contain, but no key has had yet."""

    def watch(self, pairs: Items) -> Items:
        """Return the same pairs, and report their kinds as they pass."""
        if isinstance(pairs, TableStream):
            return pairs.map(self._of_table, self._of_pairs)
        return self._of_pairs(pairs)

    def _of_pairs(self, pairs: Items) -> Items:
        for pair in pairs:
            if self._types.value is not self._last_types:
                self._read_types()
            if self._awaited:
                for name, value in self._by_field(pair[0]):
                    self._add(name, value)
            yield pair

    def _of_table(self, table: ItemTable) -> ItemTable:
        self._read_types()
        for name, column in self._by_field(table.pair()[0]) if self._awaited else ():
            for value in columnar.arrays.first_matches(column, ["(?s:.*)"]):
                self._add(name, value)
        return table

    def _by_field(self, key: Any) -> Iterator[tuple[str, Any]]:
        return zip(self._fields, key if type(key) is tuple else (key,))

    def _read_types(self) -> None:
        self._last_types = self._types.value
        self._awaited = {
            (name, kind)
            for name in self._fields
            for type_name in _key_types(self._last_types, name)
            if (kind := _kind_of_column(usual_type(type_name)))
        } - self._reported

    def _add(self, name: str, value: Any) -> None:
        if value is None or (name, kind := _kind_of_value(value)) not in self._awaited:
            return
        self._awaited.remove((name, kind))
        self._reported.add((name, kind))
        remedy = (
            "each type would be ordered and grouped apart. Convert the field to one type first, "
            "as with read(types=...) or with_columns"
        )
        seen = Seen(repr(name), kind)
        sighting = Sighting(kinds=(seen,), name="a sort or grouping", remedy=remedy)
        sighting.add_to(self._context._engine.sightings, self._subject)


def _key_types(types: ColumnTypes, name: str) -> Iterator[str]:
    """Yield the types that the inputs give to a key field. Hints also pass through functions."""
    if name not in types.columns:  # SQL may spell it in another case.
        name = next(iter(NameIndex(types.columns).of([lower(name)])), name)
    yield from types.certain_types(name)
    hinted = (hint.schema.get(name, "") for hint in types.hints)
    yield from (kind for kind in hinted if kind.startswith(("timestamp", "duration")))


def _kind_of_column(type_name: str) -> str:
    kind = next((kind for start, kind in _COLUMN_KINDS.items() if type_name.startswith(start)), "")
    return f"{kind} with a zone" if kind and "tz=" in type_name else kind
