"""Reports the types that SQL gives to missing times and decimals, so that all tasks must agree.

Without a sample, a task that has read no value of a field must guess its zone or decimal places.
The guess matters only to expressions such as `coalesce(closed, '2030-01-01')`. For those, the run
fails if the values in another task contradict the guess. Values with more places than the sample
had contradict it in the same way.
"""

import functools
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING

from mapreduce.api import Context
from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import unite
from mapreduce.columns.kind_conflicts import Seen
from mapreduce.columns.known_types import ColumnTypes
from mapreduce.columns.sightings import Sighting
from mapreduce.data import sql
from mapreduce.data.sql.paths import NameIndex, lower

if TYPE_CHECKING:
    from mapreduce.data.sql.expression import Expression


class NullTypeReport:
    """The placeholder types with which one task has evaluated some expressions."""

    def __init__(self, subject: str, expressions: "Sequence[Expression]", context: Context) -> None:
        self._subject = subject
        self._expressions = expressions
        self._context = context
        self._reported: set[tuple[int, str, str]] = set()
        self._matters = functools.cache(self._depends_on_null_type)

    def add(self, known: ColumnTypes, values_of: Callable[[str], Iterable[object]]) -> None:
        """Report the types with which a batch is about to be evaluated, and those of its values.

        `values_of` returns the values that a field has in the batch.
        """
        columns = unite(known.rows)
        index = NameIndex(name for name in columns if placeholders.is_placeholder(columns[name]))
        for number, expression in enumerate(self._expressions):
            for name in index.of(expression.fields):
                placeholder = columns[name]
                vague = placeholders.vague_for(placeholder)
                if self._matters(number, name, placeholders.GUESSES[vague]):
                    self._report(number, name, placeholder)
                    if vague == placeholders.ANY_DECIMAL:
                        (widest,) = placeholders.merged({placeholder, *_decimals(values_of(name))})
                        self._report(number, name, widest)

    def _depends_on_null_type(self, number: int, name: str, kind: str) -> bool:
        return sql.evaluation.depends_on_null_type(self._expressions[number], name, kind)

    def _report(self, number: int, name: str, placeholder: str) -> None:
        kind = placeholders.GUESSES.get(placeholder, placeholders.usual_type(placeholder))
        if (number, name, kind) in self._reported:
            return
        self._reported.add((number, name, kind))
        if kind.startswith("decimal"):
            # The places may differ, provided that none are too few.
            places = placeholders.places(kind) if self._matters(number, name, kind) else "more"
            seen = f"decimal with {places} places"
            cast = "decimal(18, 6)"
        else:
            seen = "datetime with a zone" if "tz=" in kind else "datetime"
            cast = "timestamptz"
        quoted = name.replace('"', '""')
        columns = {name: f'"{quoted}"::{cast}'}
        Sighting(
            kinds=(Seen(repr(name), seen),),
            name=f"`{self._expressions[number]}`",
            remedy=(
                "missing values don't show their type, so give the field one type first, as with "
                f"with_columns({columns})"
            ),
        ).add_to(
            self._context._engine.sightings, f"null types of {self._subject}.{number}.{lower(name)}"
        )


def _decimals(values: Iterable[object]) -> set[str]:
    return placeholders.of_values(value for value in values if isinstance(value, Decimal))
