"""Helpers with which operations update column type hints; see `mapreduce.api.known_types`."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, exact_columns
from mapreduce.api.exact_columns import Columns
from mapreduce.api.known_types import KnownTypes, hints_in
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    TypesAround,
)


def after_sums(types: KnownTypes, kept: Iterable[str]) -> KnownTypes:
    """Drop the type hints of all numeric columns except `kept`.

    A sum, count or mean must not inherit an input column's type, and a later function may
    give it the name of any such column.
    """
    names = tuple(kept)
    return _change_hints(types, lambda text: _types().without_numbers(text, names))


def beside_tables(types: KnownTypes) -> KnownTypes:
    """Keep only the UTC hints, for the output of a function that returns tables.

    Those tables carry their own types, but don't record which naive times are in UTC.
    """
    return _change_hints(types, lambda text: _types().only_utc(text))


def renamed(types: KnownTypes, names: Mapping[str, str]) -> KnownTypes:
    """Rename columns in the type hints. `names` maps old names to new ones."""
    pairs = tuple(names.items())
    return _change_hints(types, lambda text: _types().renamed(text, pairs))


def only(types: KnownTypes, names: Collection[str]) -> KnownTypes:
    """Keep the type hints of only the given columns."""
    return _change_hints(types, lambda text: _types().of_columns(text, lambda name: name in names))


def without(types: KnownTypes, gone: Collection[str]) -> KnownTypes:
    return _change_hints(types, lambda text: _types().of_columns(text, lambda col: col not in gone))


def assumed_after(text: str, change: Callable[[Columns], Columns]) -> str:
    """Return hints for the columns that `change` derives from columns with assumed types."""
    return _types().assumed_after(text, change) if hints_in(text) else ""


def _change_hints(types: KnownTypes, change: Callable[[str], str]) -> KnownTypes:
    def changed(text: str) -> str:
        exact = (line for line in text.split("\n") if line.startswith(exact_columns.MARKS))
        return "\n".join([*exact, change(hints)]) if (hints := hints_in(text)) else text

    return KnownTypes(types, change=changed)


@dataclass(frozen=True)
class Remember(KeepsRows):
    """Passes items through, and declares their column types, given in `KnownTypes` syntax."""

    text: str

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        types.after.add(self.text)
        return items


def _types() -> Any:
    from mapreduce.data.formats.arrow import travelling_types  # it needs pyarrow

    return travelling_types
