"""Reports the types that SQL gives to missing times and decimals, so that all tasks must agree.

Without a sample, a task that has read no value of a field must guess its zone or decimal places.
The guess matters only to expressions such as `coalesce(closed, '2030-01-01')`. For those, the run
fails if the values in another task contradict the guess.
"""

import functools
from collections.abc import Sequence

from mapreduce.api import Context, placeholders
from mapreduce.api.exact_columns import unite
from mapreduce.api.kind_conflicts import Seen
from mapreduce.api.known_types import NO_TYPES, ColumnTypes
from mapreduce.api.sightings import Sighting
from mapreduce.data import sql
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import lower


class NullTypeReport:
    """The placeholder types with which one task has evaluated some expressions."""

    def __init__(self, subject: str, expressions: Sequence[Expression], context: Context) -> None:
        self._subject = subject
        self._expressions = expressions
        self._context = context
        self._reported = NO_TYPES
        self._matters = functools.cache(self._depends_on_null_type)

    def add(self, known: ColumnTypes) -> None:
        """Report the types with which a batch is about to be evaluated."""
        if known is self._reported:
            return
        self._reported = known
        for name, kind in unite(known.rows).items():
            for number in (
                range(len(self._expressions)) if placeholders.is_placeholder(kind) else ()
            ):
                if self._matters(number, name, placeholders.vague_for(kind)):
                    self._report(number, name, kind)

    def _depends_on_null_type(self, number: int, name: str, vague: str) -> bool:
        expression = self._expressions[number]
        is_used = lower(name) in expression.fields
        return is_used and sql.evaluation.depends_on_null_type(expression, name, vague)

    def _report(self, number: int, name: str, placeholder: str) -> None:
        kind = placeholders.GUESSES.get(placeholder, placeholders.usual_type(placeholder))
        if kind.startswith("decimal"):
            seen = f"decimal with {placeholders.places(kind)} places"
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
        ).add_to(self._context.sightings, f"null types of {self._subject}.{number}.{lower(name)}")
