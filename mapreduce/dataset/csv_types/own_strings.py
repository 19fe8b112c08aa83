"""Protects the strings that a user's function stores in CSV fields from a late conversion.

A filter or a key function may modify its row. A later task converts the strings in the row's typed
fields, and would take the function's "7" for text from the file. So such a string travels with a
prefix, which the conversion removes.
"""

from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.dataset.base.operations import Items, KeepsRows

PREFIX = "\ufdd0"
"""A Unicode noncharacter, with which no number, date or boolean begins."""


@dataclass(frozen=True)
class MarkOwnStrings(KeepsRows):
    """Adds `PREFIX` to the strings in fields whose text was converted before a function."""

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
