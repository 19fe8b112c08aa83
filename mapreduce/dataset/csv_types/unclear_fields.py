"""Refuses to order or add the text of an unclear CSV field, as defined in `readings`.

The plan knows which fields a key may stem from, but not whether a function has converted it. So
tasks look at the keys themselves, and refuse only a string that is spelled like the unclear field.
"""

import itertools
from collections.abc import Mapping
from typing import Any, NamedTuple

from mapreduce.api import Context
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tabular import as_row
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Function, Items, KeepsRows, OnTables
from mapreduce.dataset.csv_types import remedies
from mapreduce.dataset.csv_types.notations import ANY_DATE, ANY_NUMBER, THOUSANDS
from mapreduce.dataset.csv_types.strict_types import FLOAT
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen


class Suspect(NamedTuple):
    """An unclear field from which a key may stem."""

    name: Any
    has_numbers: bool
    has_dates: bool
    marks: tuple[str, ...]
    problem: str
    """Why the field is unclear, and the remedy."""
    is_copy: bool = True
    """False if a function or expression has made the key, perhaps from other fields."""
    entries: str = ""
    """The user's `types`; see `Typed.entries`."""

    def refusal(self, event: str, purpose: str) -> JobError:
        """Return the error for an `event`. Declaring the field as `str` serves the `purpose`."""
        remedy = f"{self.problem}, or types={{{self.name!r}: str}} {purpose}"
        return JobError(
            f"{event}: the field {self.name!r} was read as strings, because "
            + remedies.keeping(self.entries, remedy)
        )

    def classify(self, text: str) -> str:
        """Return "regional", "plain" or "mark" if the field may contain a string, and else ""."""
        if text in self.marks:
            return "mark"
        if self.has_numbers and ANY_NUMBER.fullmatch(text):
            return "plain" if FLOAT.accepts(text) and not THOUSANDS.fullmatch(text) else "regional"
        # A date that begins with its year sorts correctly, and may be a function's conversion.
        is_date = self.has_dates and ANY_DATE.fullmatch(text) and not text[:4].isdigit()
        return "regional" if is_date else ""


Suspects = tuple[Suspect, ...]


class _Inspector:
    """Collects the evidence in one task that keys stem from an unclear field."""

    def __init__(self, label: str) -> None:
        self._label = label
        self._forms: set[tuple[Suspect, str]] = set()
        self._last_number = ""

    def inspect(self, text: str, suspects: Suspects) -> None:
        """Raise `JobError` if a key shows that it is the text of one of `suspects`."""
        for suspect in suspects:
            form = suspect.classify(text)
            if form and (
                suspect.is_copy or form == "regional" or self._is_harmful(suspect, form, text)
            ):
                source = "" if suspect.is_copy else ", which may stem from an unclear field"
                event = f"{self._label} can't order or add the string {shown(text)}{source}"
                raise suspect.refusal(event, "if you mean the strings")

    def _is_harmful(self, suspect: Suspect, form: str, text: str) -> bool:
        """Return whether the computed keys so far include numbers beside a mark, or out of order.

        A "2024" or a "-" alone shows nothing, because other fields contain those too.
        """
        self._forms.add((suspect, form))
        if form == "plain":
            last = self._last_number or text
            self._last_number = text
            if float(last) != float(text) and (last < text) != (float(last) < float(text)):
                return True
        return {(suspect, "plain"), (suspect, "mark")} <= self._forms


def fields_of(item: Any) -> Mapping[Any, Any]:
    return dict(enumerate(item)) if type(item) is list else as_row(item)


def _strings_in(key: Any) -> list[str]:
    parts = key if isinstance(key, tuple | list) else (key,)
    return [part for part in parts if type(part) is str]


@frozen
class RefuseUnclear(KeepsRows):
    """Checks the fields that the next operation orders or adds."""

    call: str
    suspects: Mapping[str | None, Suspects]
    """The suspects for each field. The name None stands for the item itself."""

    @property
    def on_tables(self) -> OnTables:
        return OnTables.PASSES.only_if(None not in self.suspects)

    @property
    def looks_at(self) -> Wanted:
        return ALL if None in self.suspects else Wanted((), any_case=tuple(map(str, self.suspects)))

    def apply(self, items: Items, context: Context) -> Items:
        inspect = _Inspector(self.call).inspect
        for item in items:
            for name, suspects in self.suspects.items():
                for text in _strings_in(item if name is None else fields_of(item).get(name)):
                    inspect(text, suspects)
            yield item

    def of_table(self, table: ItemTable) -> ItemTable:
        inspect = _Inspector(self.call).inspect
        for name, column in table.row().items():
            if name in self.suspects and columnar.parsing.is_text(column):
                for text in column.unique().drop_null().to_pylist():
                    inspect(text, self.suspects[name])
        return table


class CheckedKey:
    """A user's key function, whose results are checked.

    `by_field` has the suspects for a result that is the value of one of those fields, and `others`
    the suspects for any other result.
    """

    def __init__(
        self, function: Function, call: str, by_field: Mapping[Any, Suspects], others: Suspects
    ) -> None:
        self.func = self.__wrapped__ = function  # labels and messages unwrap these attributes
        self._by_field = by_field
        self._others = others
        self._all = tuple(dict.fromkeys(itertools.chain(others, *by_field.values())))
        self._inspector = _Inspector(call)

    def __call__(self, item: Any) -> Any:
        key = self.func(item)
        for text in _strings_in(key):
            if any(suspect.classify(text) for suspect in self._all):
                self._inspector.inspect(text, self._suspects(text, item))
        return key

    def _suspects(self, text: str, item: Any) -> Suspects:
        names = (name for name, value in fields_of(item).items() if value is text)
        # Python shares short strings, so a clear field may have the very same object.
        of_fields = (self._by_field.get(name, self._others) for name in names)
        return min(of_fields, key=len, default=self._others)
