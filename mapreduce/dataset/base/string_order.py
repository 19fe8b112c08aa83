"""Warns when numbers in a CSV field are sorted as strings, because `types=` omits the field.

Each task checks its first 1,000 rows, and warns only if comparing their values as numbers would
give a different order.

Rows are not checked after a shuffle, a join, or a function that returns new rows.
"""

import contextlib
import itertools
from collections import defaultdict
from collections.abc import Collection, Iterator

from mapreduce.api import Context
from mapreduce.api.known_types import KnownTypes
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats.delimited.strict_types import DEFAULT_NULLS
from mapreduce.dataset.base.operations import Items, Operation

SAMPLE_ROWS = 1000
"""Each task checks only its first rows."""
MAX_NUMBER_CHARACTERS = 40


def watch(operation: Operation, items: Items, types: KnownTypes, context: Context) -> Items:
    """Return the same items, and warn if the operation misorders the numbers among them."""
    is_checked = False

    def check_rows(rows: Items) -> Iterator[Items]:
        for first in itertools.islice(rows, 1):  # the columns are known once a row is read
            sample = itertools.chain([first], itertools.islice(rows, SAMPLE_ROWS - 1))
            yield _checked(operation, sample, types.value.untyped, context)
            yield rows

    def check_part(part: Part) -> Part:
        nonlocal is_checked
        if is_checked:
            return part
        is_checked = True
        if not isinstance(part, ItemTable):
            return itertools.chain.from_iterable(check_rows(iter(part)))
        with contextlib.suppress(NeedsRows):
            sample = part.slice(0, SAMPLE_ROWS)
            if names := _ordered_fields(operation, types.value.untyped):
                row = sample.row(names)
                rows = iter(sample.with_layout({name: row[name] for name in names}))
                list(_checked(operation, rows, names, context))
        return part

    if isinstance(items, TableStream):
        return items.map_parts(check_part)
    return iter(check_part(items))


def _ordered_fields(operation: Operation, undeclared: Collection[str]) -> set[str]:
    return {name for ordering in operation.orderings(undeclared) for name in ordering.fields}


def _checked(
    operation: Operation, rows: Items, undeclared: Collection[str], context: Context
) -> Items:
    """Yield the rows, and then warn of each ordering that their values show to be wrong."""
    names = _ordered_fields(operation, undeclared)
    seen: dict[str, set[str]] = defaultdict(set)
    for row in rows:
        for name in names if type(row) is dict else ():
            if type(value := row.get(name)) is str:
                seen[name].add(value[:MAX_NUMBER_CHARACTERS])
        yield row
    for fields, constants in operation.orderings(undeclared):
        strings = set(constants).union(*(seen[name] for name in fields))
        if _are_misordered(strings - {"", *DEFAULT_NULLS}):
            entries = ", ".join(f"{name!r}: float" for name in fields)
            nulls = sorted(strings.intersection(DEFAULT_NULLS))
            context.warnings.append(
                f"{operation.label} orders the numbers in {' and '.join(map(repr, fields))} as "
                f"strings, so '9' is above '10': add types={{{entries}}}"
                f"{f', nulls={nulls}' if nulls else ''} to read, or str if you mean string order"
            )


def _are_misordered(strings: set[str]) -> bool:
    """Return whether most strings are numbers, and their numeric order differs from string order.

    >>> [_are_misordered(set(line.split())) for line in ("9 10", "09 10", "-1 -2", "9 10 a b")]
    [True, False, True, False]
    """
    numbers = []
    for text in sorted(strings):
        with contextlib.suppress(ValueError):
            numbers.append(float(text))
    return 2 * len(numbers) > len(strings) and any(a > b for a, b in itertools.pairwise(numbers))
