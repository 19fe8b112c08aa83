"""Refuses to compare an integer with a string that has a fraction, which DuckDB would round."""

from collections.abc import Mapping

from pyarrow import types

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column
from mapreduce.data.sql.expression import FRACTION, INTEGER, WITH_FRACTION, Expression
from mapreduce.data.sql.paths import Path
from mapreduce.errors import JobError


def check(expression: Expression, used: Mapping[Path, Column]) -> None:
    """Raise `JobError` for such a comparison. `used` maps the expression's paths to columns."""

    def is_integer(operand: Path | str) -> bool:
        if isinstance(operand, str) or operand not in used:
            return operand == INTEGER
        return bool(types.is_integer(used[operand].type))

    def has_fraction(operand: Path | str) -> bool:
        if isinstance(operand, str) or operand not in used:
            return operand == FRACTION
        is_string = types.is_string(used[operand].type) or types.is_large_string(used[operand].type)
        return is_string and bool(columnar.arrays.first_matches(used[operand], [WITH_FRACTION]))

    for operands in expression.comparisons:
        if any(map(is_integer, operands)) and any(map(has_fraction, operands)):
            raise JobError(
                f"`{expression}` compares an integer with a string that has a fraction, so '19.99' "
                "would count as 20: convert the string, as with read(types=...) or ::double"
            )
