"""Helpers with which operations update column type hints; see `mapreduce.columns.known_types`."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from mapreduce.api import Context
from mapreduce.columns.exact_columns import Columns
from mapreduce.columns.known_types import NO_HINT, ColumnTypes, Hint, KnownTypes
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    TypesAround,
)
from mapreduce.values.frozen import frozen


def after_sums(types: KnownTypes, kept: Iterable[str]) -> KnownTypes:
    """Drop the type hints of all numeric columns except `kept`.

    A sum, count or mean must not inherit an input column's type, and a later function may
    give it the name of any such column.
    """
    names = tuple(kept)

    def change(hint: Hint) -> Hint:
        from mapreduce.data.formats.arrow import travelling_types  # it needs pyarrow

        return travelling_types.without_numbers(hint, names)

    return _map_hints(types, change)


def beside_tables(types: KnownTypes) -> KnownTypes:
    """Keep only the UTC hints, for the output of a function that returns tables.

    Those tables carry their own types, but don't record which naive times are in UTC.
    """

    def change(known: ColumnTypes) -> ColumnTypes:
        in_utc = {name: kind for hint in known.hints for name, kind in hint.in_utc.items()}
        return replace(known, hints=[Hint(in_utc=in_utc)])

    return KnownTypes(types, change=change)


def renamed(types: KnownTypes, names: Mapping[str, str]) -> KnownTypes:
    """Rename columns in the type hints. `names` maps old names to new ones."""
    return _map_hints(types, lambda hint: hint.renamed(names))


def only(types: KnownTypes, names: Collection[str]) -> KnownTypes:
    """Keep the type hints of only the given columns."""
    kept = frozenset(names)
    return _map_hints(types, lambda hint: hint.of_columns(lambda name: name in kept))


def without(types: KnownTypes, names: Collection[str]) -> KnownTypes:
    gone = frozenset(names)
    return _map_hints(types, lambda hint: hint.of_columns(lambda name: name not in gone))


def assumed_after(types: ColumnTypes, change: Callable[[Columns], Columns]) -> Hint:
    """Return a hint for the columns that `change` derives from columns with assumed types."""
    if not any(hint.assumed for hint in types.hints):
        return NO_HINT
    from mapreduce.data.formats.arrow import travelling_types  # it needs pyarrow

    return travelling_types.assumed_after(types, change)


def _map_hints(types: KnownTypes, change: Callable[[Hint], Hint]) -> KnownTypes:
    return KnownTypes(types, change=lambda known: known.map_hints(change))


@frozen
class Remember(KeepsRows):
    """Passes items through, and declares their column types."""

    text: str
    """The encoded `ColumnTypes`, because operations are stored and fingerprinted."""

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        types.after.add(ColumnTypes.decode(self.text))
        return items
