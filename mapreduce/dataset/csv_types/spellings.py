"""Restores the text of CSV fields that a user's function has only passed on.

A function must see the version 1.10 as the float 1.1, but a CSV output must still say 1.10. So the
task records the text of each value that it converts, and looks the values up after its last
function. Values are found by identity, because 1.1 and 1.10 are equal. Python shares its objects
for None, booleans and small integers, so these receive the last text that they had in the field of
the same name. After an operation that reads ahead, that may be another row's spelling of
the same value, such as NA for an empty field.
"""

import functools
from collections.abc import Collection, Iterable
from datetime import date, datetime
from typing import Any, Literal

from mapreduce.api import Context
from mapreduce.columns.exact_columns import NO_TYPE, UNREAD, Columns
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import Items, KeepsRows
from mapreduce.dataset.csv_types.conversion import Converter
from mapreduce.dataset.csv_types.notations import BY_NAME, Notation, spelled
from mapreduce.dataset.csv_types.source_types import FieldName
from mapreduce.values.frozen import frozen

ROWS = 1 << 14
"""How far back a task finds a text if it reads ahead. Batches of SQL and functions are smaller."""
MAX_VALUES = 1 << 19
"""The limit on the values in that many rows, which bounds the memory for wide rows."""
MIN_ROWS = 8
"""How far back any task finds a text. A joined row is recorded once for each of its sources."""
PREFIX = "\ufdd0"
"""A Unicode noncharacter, with which no number, date or boolean begins."""

_UNSHARED = frozenset([float, date, datetime])


class Spellings:
    """The text of the values in the rows that a task has converted most recently."""

    def __init__(
        self, field_count: int, regional: Collection[FieldName], *, reads_ahead: bool
    ) -> None:
        """`regional` are the fields whose text would be misread in a field of another notation."""
        rows = min(ROWS, MAX_VALUES // max(1, field_count)) if reads_ahead else MIN_ROWS
        self._window = rows * field_count
        self._max_recorded = (2 * rows + 8 * MIN_ROWS) * field_count
        self._regional = regional
        self._recorded: list[tuple[dict[int, str], int, str, Any]] = []
        """The entries of `_by_field`. Holding their values keeps the ids from being used again."""
        self._by_field: dict[FieldName, dict[int, str]] = {}
        self._by_id: dict[int, Any] = {}

    def recording(self, name: FieldName, convert: Converter) -> Converter:
        """Return a converter that also records the text of each value."""
        is_plain = name not in self._regional
        texts = self._by_field.setdefault(name, {})
        recorded = self._recorded

        def record(text: Any) -> Any:
            value = convert(text)
            if type(text) is str and PREFIX not in text:
                recorded.append((texts, key := id(value), text, value))
                texts[key] = text
                if is_plain and type(value) in _UNSHARED:
                    self._by_id[key] = text
                if len(recorded) > self._max_recorded:
                    self._forget_oldest()
            return value

        return record

    def _forget_oldest(self) -> None:
        del self._recorded[: -self._window]
        for texts in self._by_field.values():
            texts.clear()
        for texts, key, text, _ in self._recorded:
            texts[key] = text
        self._by_id = {key: text for _, key, text, _ in self._recorded if key in self._by_id}

    def of_values(self, values: Iterable[Any]) -> list[Any]:
        """Return the text of each float and date that was read, and any other value itself."""
        text_of = self._by_id.get
        # A float that prints like its text stays a float, so that the writer records no string.
        return [text if (text := text_of(id(v))) and text != str(v) else v for v in values]

    def of_field(self, name: FieldName, value: Any) -> Any:
        """Return the text of a value that was read from the field `name`, or the value itself."""
        return self._by_field.get(name, {}).get(id(value), value)

    def of_row(self, row: dict[Any, Any], *, finds_moved: bool) -> dict[Any, Any]:
        """Return a copy of a row in which each value that was read is replaced by its text."""
        row = row.copy()
        for name, texts in self._by_field.items():
            text = texts.get(id(row[name])) if name in row else None
            # A float such as 1.234 stays a float, as in `of_values`.
            if text is not None and (text[-4:-3] != "." or text != str(row[name])):
                row[name] = text
        if finds_moved and not self._by_id.keys().isdisjoint(map(id, row.values())):
            return dict(zip(row, self.of_values(row.values())))
        return row


@frozen
class Respell(KeepsRows):
    """Replaces the values in each row by their text, unless later operations need their types."""

    typed: Wanted
    """The fields whose types later operations need."""
    rows_are: Literal["items", "values", "output"]
    """Where the rows are: the items, the values of pairs, or the items just before the writer."""
    notations: tuple[tuple[FieldName, str], ...]
    """The fields whose text has a regional notation, each with the name of that notation."""
    spellings: Spellings | None = None
    """The record that the task's `Inferred` operation fills."""
    separators: tuple[tuple[FieldName, str], ...] = ()
    """The fields with regional dates, each with the character between a date's parts."""
    is_converted_again: bool = False
    """True if a later task converts the text. A moved or computed value must then stay a value."""
    has_csv_types = True

    @functools.cached_property
    def _regional(self) -> list[tuple[FieldName, Notation, str]]:
        separators = dict(self.separators)
        return [
            (name, BY_NAME[notation], separators.get(name, "/"))
            for name, notation in self.notations
        ]

    def columns_after(self, columns: Columns) -> Columns:
        is_kept = self.typed.includes
        return {n: kind if is_kept(n) or kind == UNREAD else NO_TYPE for n, kind in columns.items()}

    def apply(self, items: Items, context: Context) -> Items:
        if self.rows_are == "values":
            return ((key, self._respelled(row)) for key, row in items)
        return map(self._respelled, items)

    def _respelled(self, row: Any) -> Any:
        assert self.spellings is not None
        if type(row) is list and self.rows_are == "output":
            return list(self._respelled(dict(enumerate(row))).values())
        if type(row) is tuple and self.rows_are == "output":
            return tuple(self.spellings.of_values(row))
        if type(row) is not dict:
            return row
        respelled = self.spellings.of_row(row, finds_moved=not self.is_converted_again)
        for name, notation, separator in () if self.is_converted_again else self._regional:
            # A computed or moved value takes its field's notation, or 1.234 would pass for 1234.
            if name in row and self.spellings.of_field(name, value := row[name]) is value:
                respelled[name] = spelled(value, notation, separator)
        if self.typed.names != () or self.typed.any_case:
            respelled |= {name: row[name] for name in row if self.typed.includes(str(name))}
        return respelled


@frozen
class MarkOwnStrings(KeepsRows):
    """Protects the strings that a filter or key function has stored in its row.

    A later task would convert the function's "7" like text from the file. So such a string travels
    with `PREFIX`, which that conversion removes.
    """

    names: tuple[str, ...]
    """The fields that a late conversion converts again."""
    in_pairs: bool
    """True if the rows are the values of pairs."""

    def apply(self, items: Items, context: Context) -> Items:
        if self.in_pairs:
            return ((key, self._marked(row)) for key, row in items)
        return map(self._marked, items)

    def _marked(self, row: Any) -> Any:
        for name in self.names if type(row) is dict else ():
            if type(row.get(name)) is str:
                row = {**row, name: PREFIX + row[name]}
        return row


def unless_marked(convert: Converter, value: object) -> Any:
    """Convert a value, or remove the prefix that `MarkOwnStrings` has added."""
    is_marked = type(value) is str and value.startswith(PREFIX)
    return str(value).removeprefix(PREFIX) if is_marked else convert(value)
