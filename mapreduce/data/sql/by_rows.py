"""Evaluates an expression on rows.

In one column, 3 would become 3.0 beside 0.5, and its result would depend on its neighbour. So rows
are evaluated together only if their values have the same full types.
"""

import contextlib
import itertools
from collections import defaultdict
from collections.abc import Sequence
from datetime import date
from decimal import Decimal
from types import NoneType
from typing import Any

import pyarrow

from mapreduce.api.exact_columns import Columns
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.sql.evaluation import Warn, explained
from mapreduce.data.sql.evaluation import evaluate as evaluate_columns
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.input_types import USUAL_DIGITS, FieldType, with_usual_digits
from mapreduce.data.sql.paths import ITEM, Paths, branches, lower
from mapreduce.values.snapshots import are_plain

_ONE_TYPE = frozenset([NoneType, bool, float, str, bytes, date])
"""The classes whose values all have the same type."""


def evaluate(
    expression: Expression,
    rows: Sequence[tabular.Row],
    schemas: Sequence[Columns],
    warn: Warn = None,
    *,
    in_pandas: bool = False,
) -> list[Any]:
    """The result for each row. `in_pandas` is for times="pandas". Raises `JobError`."""
    fields = [
        _Field(name, paths, rows, FieldType(name, schemas))
        for name in dict.fromkeys(itertools.chain.from_iterable(rows))
        if (paths := expression.fields.get(lower(name)))
    ]
    alike = defaultdict(list)
    for at, kinds in enumerate(zip(*(one.kinds for one in fields)) if fields else [()] * len(rows)):
        alike[kinds].append(at)
    results = [None] * len(rows)
    for kinds, places in alike.items():
        with explained(expression, {}):
            named = {one.name: one.column(places) for one in itertools.compress(fields, kinds)}
        column = evaluate_columns(expression, named, len(places), warn)
        with explained(expression, {}):
            for at, value in zip(places, _values(column, in_pandas), strict=True):
                results[at] = value
    return results


class _Field:
    """The values of one field in a batch."""

    def __init__(
        self, name: str, paths: Paths, rows: Sequence[tabular.Row], known: FieldType
    ) -> None:
        self.name, self._known = name, known
        values = [row.get(name) for row in rows]
        is_flat = are_plain(map(type, values))
        values = values if is_flat else tabular.plain(values)
        self._whole = known.column_of(values)
        self._values = values if is_flat else [_narrowed(value, paths) for value in values]
        kinds = map(_full_type, self._values) if self._whole is None else itertools.repeat(True)
        self.kinds = [name in row and kind for row, kind in zip(rows, kinds)]
        """Equal for rows that can share a column; False for those that lack the field."""

    def column(self, places: Sequence[int]) -> Column:
        if self._whole is not None:
            return self._whole.take(columns.of_integers(places))
        if self._values[places[0]] is None:
            return pyarrow.nulls(len(places), self._known.of_nulls)
        try:
            column = column_building.array([self._values[at] for at in places])
        except UNFIT as error:
            raise TypeError(
                f"a value of {self.name!r} has no type in SQL: {error}; convert it with map() first"
            ) from None
        with contextlib.suppress(*UNFIT):
            return with_usual_digits(column)
        return column


def _narrowed(value: Any, paths: Paths) -> Any:
    """Without nested fields that no path leads to. They would divide batches, and may have values
    that no column can hold."""
    if () in paths:
        return value
    below = branches(paths)
    if type(value) is dict and ITEM not in below:
        named = (name for name in value if lower(name) in below)
        return {name: _narrowed(value[name], below[lower(name)]) for name in named}
    if type(value) is list and ITEM in below:
        return [_narrowed(item, below[ITEM]) for item in value]
    return value


def _full_type(value: Any) -> object:
    """Equal only for values that get the same type, each in a column of its own."""
    if (kind := type(value)) in _ONE_TYPE:
        return kind
    if kind is int:
        return kind if value < 1 << 63 else "uint64"
    if kind is Decimal:
        _, digits, exponent = value.as_tuple()
        return kind, exponent, max(len(digits), value.adjusted() + 1) > USUAL_DIGITS
    if kind is dict:
        return kind, tuple(value), *map(_full_type, value.values())
    if isinstance(value, list | tuple | set) or str(getattr(value, "dtype", "")) == "object":
        return list, *dict.fromkeys(map(_full_type, value))
    return column_building.variant_of(value)


def _values(column: Column, in_pandas: bool) -> list[Any]:
    """Elsewhere one such time makes strings of its whole column, and so of its neighbours."""
    if not all(columns.is_exact(one, in_pandas=in_pandas) for one in columns.times_in(column)):
        raise ValueError(
            "a result is a time with nanoseconds, or with a year that Python lacks: cast it with "
            "::timestamp or ::text"
        )
    return columns.values(column, in_pandas=in_pandas)
