"""The warning that an expression compares a string with a number."""

from collections.abc import Iterator, Mapping

from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats.arrow.column_types import family
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import Path


def warnings(expression: Expression, used: Mapping[Path, Column]) -> Iterator[str]:
    """Yield a warning if the expression compares a string with a number.

    `used` maps the field paths in the expression to their columns.
    """
    families: dict[Path | str, str] = {path: family(column.type) for path, column in used.items()}
    sides = ({families.get(op, op) for op in operands} for operands in expression.comparisons)
    if any({"text", "number"} <= kinds for kinds in sides):
        yield (
            f"`{expression}` compares a string with a number, so '19.99' may count as 20: convert "
            "the text, as with read(types=...) or ::double"
        )
