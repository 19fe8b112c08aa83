"""Warns of comparisons that mislead because numbers and gaps have come as texts, as in CSV."""

from collections.abc import Iterator, Mapping

import pyarrow
import pyarrow.compute

from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats.arrow import strings
from mapreduce.data.formats.arrow.column_types import family
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import Path, dotted

NUMBER = r"^\s*[+-]?(?:\d+(?:[.,]\d+)*\.?|\.\d+)(?:[eE][+-]?\d+)?\s*$"
"""Also with a decimal comma, or with separators of thousands. For both `re` and Arrow."""


def warnings(expression: Expression, used: Mapping[Path, Column]) -> Iterator[str]:
    """`used` has the flat columns that the expression names."""
    families: dict[Path | str, str] = {path: family(column.type) for path, column in used.items()}
    sides = ({families.get(one, one) for one in operands} for operands in expression.comparisons)
    if any({"text", "number"} <= found for found in sides):
        yield (
            f"`{expression}` compares a text with a number, so '19.99' may count as 20: convert "
            "the text, as with read(types=...) or ::double"
        )
    for paths in expression.orderings:
        if all(families.get(path) == "text" and _has_number(used[path]) for path in paths):
            yield (
                f"`{expression}` orders texts that look like numbers, so '9' is above '10': "
                f"convert {' and '.join(map(dotted, paths))}, as with read(types=...) or ::double; "
                "if you mean the order of texts, write ::text"
            )
    for path in () if expression.spells("") else expression.null_tests:
        if families.get(path) == "text" and _has_only_empty_gaps(used[path]):
            yield (
                f"`{expression}` looks for nulls in {dotted(path)}, whose empty texts are not "
                f"null: if they are gaps, as in CSV, write nullif({dotted(path)}, '')"
            )


def _has_only_empty_gaps(texts: Column) -> bool:
    return not texts.null_count and bool(
        pyarrow.compute.equal(texts, strings.scalar("")).true_count
    )


def _has_number(texts: Column) -> bool:
    return bool(pyarrow.compute.match_substring_regex(texts, NUMBER).true_count)
