"""How operations change the hints for the types of their rows (`mapreduce.api.known_types`)."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, exact_columns
from mapreduce.api.known_types import KnownTypes, hints_in
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    TypesAround,
)


def after_sums(types: KnownTypes, kept: Iterable[str]) -> KnownTypes:
    """The types after sums, counts or means, which inherit none. A later function may give these
    results any name, so of the columns with numbers only the `kept` ones have their types."""
    names = tuple(kept)
    return _change_hints(types, lambda text: _types().without_numbers(text, names))


def beside_tables(types: KnownTypes) -> KnownTypes:
    """After a function that returns tables. They have their own types, but don't tell which of
    their naive times are in UTC."""
    return _change_hints(types, lambda text: _types().only_utc(text))


def renamed(types: KnownTypes, names: Mapping[str, str]) -> KnownTypes:
    """The types after columns have got new names: old -> new."""
    pairs = tuple(names.items())
    return _change_hints(types, lambda text: _types().renamed(text, pairs))


def only(types: KnownTypes, names: Collection[str]) -> KnownTypes:
    """The types after all other columns are gone."""
    return _change_hints(types, lambda text: _types().of_columns(text, lambda name: name in names))


def without(types: KnownTypes, gone: Collection[str]) -> KnownTypes:
    return _change_hints(types, lambda text: _types().of_columns(text, lambda one: one not in gone))


def _change_hints(types: KnownTypes, change: Callable[[str], str]) -> KnownTypes:
    def changed(text: str) -> str:
        exact = (line for line in text.split("\n") if line.startswith(exact_columns.MARKS))
        return "\n".join([*exact, change(hints)]) if (hints := hints_in(text)) else text

    return KnownTypes(types, change=changed)


@dataclass(frozen=True)
class Remember(KeepsRows):
    """Adds a text of known types."""

    text: str

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        types.after.add(self.text)
        return items


def _types() -> Any:
    from mapreduce.data.formats.arrow import travelling_types  # it needs pyarrow

    return travelling_types
