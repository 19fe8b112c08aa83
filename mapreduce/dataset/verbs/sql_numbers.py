"""Reports the numeric types that SQL sees, so that the run fails if the input files disagree.

Otherwise `score >= 0.7` would be computed in float32 by a task that has read only an older file,
and in double by a task that has read both. Finding the widest type in advance would take a request
for each file. Integers of all widths are one kind, because they give equal values or an error,
except in functions such as `hash`.
"""

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from mapreduce.api import Context
from mapreduce.columns.kind_conflicts import Seen
from mapreduce.columns.known_types import ColumnTypes
from mapreduce.columns.sightings import Sighting
from mapreduce.data.sql.paths import NameIndex, lower

if TYPE_CHECKING:
    from mapreduce.data.sql.expression import Expression


def report(
    subject: str, expressions: "Iterable[Expression]", known: ColumnTypes, context: Context
) -> None:
    """Report the types of the fields whose numeric type can change an expression's result."""
    index = NameIndex(known.columns)
    for number, expression in enumerate(expressions):
        uses = dict(expression.uncast)
        for name in index.of(uses):
            sees_width = lower(name) in expression.width_sensitive
            types = known.certain_types(name)
            kinds = {_kind(kind, uses[lower(name)], sees_width) for kind in types} - {""}
            Sighting(
                kinds=tuple(Seen(repr(name), kind) for kind in sorted(kinds)),
                name=f"`{expression}`",
                remedy=f"give the field one type first, as with {_cast(name, kinds)}",
            ).add_to(context._engine.sightings, f"types of {subject}.{number}.{lower(name)}")


def _cast(name: str, kinds: set[str]) -> str:
    """Return a cast that loses no digit of decimals. Other tasks may have seen other types."""
    is_exact = any(kind.startswith("decimal") for kind in kinds)
    is_whole = any(re.fullmatch(r"u?int\d+", kind) for kind in kinds)
    target = "decimal(38, 18)" if is_exact else "bigint" if is_whole else "double"
    quoted = name.replace('"', '""')
    cast = {name: f'"{quoted}"::{target}'}
    return f"with_columns({cast})" + (", or ::double if it has fractions" if is_whole else "")


def _kind(type_name: str, is_only_compared: bool, sees_width: bool) -> str:
    """Return the kind of a numeric type, or "" for any other type."""
    if type_name.startswith(("int", "uint")) or type_name == "double":
        if sees_width:
            return type_name
        return "integer or double" if is_only_compared else type_name.strip("u0123456789")
    if type_name.startswith("decimal"):
        return f"decimal with {type_name.rstrip(')').rpartition(',')[2].strip()} places"
    return type_name if type_name in ("float", "halffloat") else ""
