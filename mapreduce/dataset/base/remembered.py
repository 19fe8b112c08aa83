"""How operations change the known types of their rows (`mapreduce.api.known_types`).

A text exists only where pyarrow has made it, so an empty one must not import that.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.api.known_types import KnownTypes
from mapreduce.dataset.base.operations import Items, Operation


def after_sums(types: KnownTypes, kept: Iterable[str]) -> KnownTypes:
    """The types after sums, counts or means, which inherit none. A later function may give these
    results any name, so of the columns with numbers only the `kept` ones have their types."""
    names = tuple(kept)
    return KnownTypes(types, change=lambda text: text and _types().without_numbers(text, names))


def beside_tables(types: KnownTypes) -> KnownTypes:
    """After a function that returns tables. They have their own types, but don't tell which of
    their naive times are in UTC."""
    return KnownTypes(types, change=lambda text: text and _types().only_utc(text))


def renamed(types: KnownTypes, names: Mapping[str, str]) -> KnownTypes:
    """The types after columns have got new names: old -> new."""
    pairs = tuple(names.items())
    return KnownTypes(types, change=lambda text: text and _types().renamed(text, pairs))


@dataclass(frozen=True)
class Remember(Operation):
    """Adds a text of known types."""

    text: str

    def apply(self, items: Items, context: Context) -> Items:
        return items

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        after = KnownTypes(types)
        after.add(self.text)
        return after


def _types() -> Any:
    from mapreduce.data.formats.arrow import travelling_types  # it needs pyarrow

    return travelling_types
