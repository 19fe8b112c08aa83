"""Warns if an operation orders numbers that are texts, as all fields of CSV are without `types`."""

import contextlib
import itertools
from collections.abc import Iterable

from mapreduce.api import Context
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.dataset.base.operations import Items, Operation
from mapreduce.dataset.base.untyped_texts import GAPS

SAMPLE_ROWS = 1000
"""Each task looks at its first rows only."""
NUMBER_CHARACTERS = 40
_WORDS_FOR_GAPS = GAPS - {""}
"""They sort above all numbers. The empty text sorts first, as None does."""


def watched(operation: Operation, items: Items, context: Context) -> Items:
    """The same items, for an operation that `orders` some fields."""
    texts: dict[str, set[str]] = {name: set() for name in operation.orders}

    def sample(rows: Items) -> Items:
        for row in itertools.islice(rows, SAMPLE_ROWS):
            for name, seen in texts.items() if type(row) is dict else ():
                if type(value := row.get(name)) is str:
                    seen.add(value[:NUMBER_CHARACTERS])
            yield row
        while texts:
            name, seen = texts.popitem()
            if _are_misordered(seen):
                nulls = f", nulls={sorted(gaps)}" if (gaps := seen & _WORDS_FOR_GAPS) else ""
                context.warnings.append(
                    f"{operation.label} orders the numbers in {name!r} as texts, so '9' is above "
                    f"'10': convert them, as with read(types={{{name!r}: float}}{nulls}); if you "
                    "mean the order of texts, order them by a function instead of the name"
                )

    def of_part(part: Part) -> Part:
        if not isinstance(part, ItemTable):
            return itertools.chain(sample(rows := iter(part)), rows) if texts else part
        if texts and part.size:
            list(sample(_text_rows(part.slice(0, SAMPLE_ROWS), texts)))
        return part

    return items.map_parts(of_part) if isinstance(items, TableStream) else iter(of_part(items))


def _text_rows(table: ItemTable, names: Iterable[str]) -> Items:
    """Rows with only those of the fields that have texts."""
    with contextlib.suppress(NeedsRows):
        row = table.row(names)
        if columns := {name: row[name] for name in names if "string" in str(row[name].type)}:
            return iter(table.with_layout(columns))
    return iter(())


def _are_misordered(texts: set[str]) -> bool:
    """True if most are numbers, and they or their gaps have another order than their texts.

    >>> [_are_misordered(set(one.split())) for one in ("9 10 NA", "09 10", "-1 -2", "9 10 a b")]
    [True, False, True, False]
    """
    numbers = []
    for text in sorted(texts):
        with contextlib.suppress(ValueError):
            numbers.append(float(text))
    is_wrong = texts & _WORDS_FOR_GAPS or any(a > b for a, b in itertools.pairwise(numbers))
    return 2 * len(numbers) > len(texts) and bool(is_wrong)
