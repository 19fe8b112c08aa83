"""Evaluates a SQL expression on Python rows.

In one column, 3 would become 3.0 beside 0.5, so a row's result would depend on its
neighbours. Rows are therefore evaluated together only if their values have exactly the same
types. Where the rules in `nulls` allow it, a null is grouped and typed like an example value
of its field, called its *stand-in*.
"""

import contextlib
import itertools
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import date
from decimal import Decimal
from types import NoneType
from typing import Any

import pyarrow

import mapreduce.data.sql.nulls as nulls
from mapreduce.columns.exact_columns import Columns
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.sql.evaluation import evaluate as evaluate_columns
from mapreduce.data.sql.evaluation import explained
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.input_types import USUAL_DIGITS, FieldType, with_usual_digits
from mapreduce.data.sql.paths import ITEM, Path, Paths, branches, lower
from mapreduce.errors import JobError
from mapreduce.values.snapshots import are_plain

MANY_QUERIES = 64
"""The number of queries per batch above which they dominate the run time, and we warn."""

Rules = Mapping[Path, str]
"""For each field path, the rule from `nulls` that says which type its nulls may be given."""

_JSON_SCALARS = frozenset([bool, int, float, str])
_ONE_TYPE = frozenset([NoneType, bool, float, str, bytes, date])
"""The Python classes that always map to the same Arrow type, whatever the value."""


def evaluate(
    expression: Expression,
    rows: Sequence[tabular.Row],
    schemas: Sequence[Columns],
    warn: Callable[[str], None] | None = None,
    doubtful: Collection[str] = (),
    *,
    in_pandas: bool = False,
) -> list[Any]:
    """Return the expression's result for each row, or raise `JobError`.

    `in_pandas` is True if the action has times="pandas".
    """
    names = dict.fromkeys(itertools.chain.from_iterable(rows))
    spellings = Counter(map(lower, names))
    rules = dict(expression.null_rules)
    fields = [
        _Field(name, paths, rows, FieldType(name, schemas), rules)
        for name in names
        if (paths := expression.fields.get(lower(name)))
    ]

    def compute(stand_ins: Sequence[list[Any]]) -> list[Any]:
        alike = _places(list(map(_Field.kinds, fields, stand_ins)), len(rows))
        if warn and len(alike) > MANY_QUERIES:
            warn(
                f"`{expression}` is slow, because each pattern of nulls and types in its fields "
                f"takes a query, and a batch has more than {MANY_QUERIES}: give the fields types "
                "with read(types=...), or use a function"
            )
        results = [None] * len(rows)
        for kinds, places in alike.items():
            present = itertools.compress(zip(fields, stand_ins), kinds)
            with explained(expression, {}):
                named = {
                    field.name: field.column(places, examples[places[0]])
                    for field, examples in present
                }
            column = evaluate_columns(expression, named, len(places), doubtful)
            with explained(expression, {}):
                for at, value in zip(places, _values(column, in_pandas), strict=True):
                    results[at] = value
        return results

    if rules and all(spellings[name] <= 1 for name in expression.fields):
        # Giving nulls a borrowed type saves queries, but that type may clash with the rest of
        # a row. After an error, retry with the real values so that only real errors are
        # raised.
        with contextlib.suppress(JobError):
            return compute([field.with_stand_ins() for field in fields])
    return compute([field.values for field in fields])


def _places(kinds: list[list[object]], size: int) -> dict[tuple[object, ...], list[int]]:
    """Group row indexes by their combination of field types. `kinds` has a list per field."""
    alike = defaultdict(list)
    for at, combination in enumerate(zip(*kinds) if kinds else [()] * size):
        alike[combination].append(at)
    return alike


class _Field:
    """The values of one field in a batch."""

    def __init__(
        self, name: str, paths: Paths, rows: Sequence[tabular.Row], known: FieldType, rules: Rules
    ) -> None:
        self.name = name
        self._rows = rows
        self._known = known
        self._at = (lower(name),)
        self._paths = paths
        self._rules = rules
        values = [row.get(name) for row in rows]
        is_flat = are_plain(map(type, values))
        values = values if is_flat else tabular.plain(values)
        self._whole = known.column_of(values)
        self.values = values if is_flat else [_narrowed(x, self._at, paths, rules) for x in values]

    def with_stand_ins(self) -> list[Any]:
        if not pyarrow.types.is_null(self._known.of_nulls):
            return self.values
        return _with_stand_ins(self.values, self._at, self._paths, self._rules)

    def kinds(self, stand_ins: list[Any]) -> list[object]:
        """Return a type key for each row's value, or False if the row lacks this field.

        Rows with equal keys can share a column.
        """
        kinds = map(_full_type, stand_ins) if self._whole is None else itertools.repeat(True)
        each = zip(self._rows, stand_ins, kinds)
        return [(value is not None or self.name in row) and kind for row, value, kind in each]

    def column(self, places: Sequence[int], stand_in: Any) -> Column:
        """Build a column of the values at the indexes `places`, typed like `stand_in`."""
        if self._whole is not None:
            return self._whole.take(columns.of_integers(places))
        if stand_in is None:
            return pyarrow.nulls(len(places), self._known.of_nulls)
        try:
            column = column_building.array([*map(self.values.__getitem__, places), stand_in])[:-1]
        except UNFIT as error:
            raise TypeError(
                f"a value of {self.name!r} has no type in SQL: {error}; convert it with map() first"
            ) from None
        with contextlib.suppress(*UNFIT):
            return with_usual_digits(column)
        return column


def _narrowed(value: Any, at: Path, paths: Paths, rules: Rules) -> Any:
    """Return a value without the nested fields that the expression does not use.

    Their types would split batches needlessly, and their values may not fit any column.
    """
    if type(value) not in (dict, list) or (() in paths and rules.get(at) != nulls.PRESENCE):
        return value
    if not (below := branches(paths)):
        return True  # the expression only tests whether this value is null
    if type(value) is dict and ITEM not in below:
        return {
            name: _narrowed(value[name], (*at, step), below[step], rules)
            for name in value
            if (step := lower(name)) in below
        }
    if type(value) is list and ITEM in below:
        return [_narrowed(item, (*at, ITEM), below[ITEM], rules) for item in value]
    return value


def _with_stand_ins(values: list[Any], at: Path, paths: Paths, rules: Rules) -> list[Any]:
    """Replace nulls at or below the path `at` with example values, where `rules` allow it.

    The `values` must have passed through `_narrowed`. The examples only determine types.
    """
    if not (below := branches(paths)):
        if at not in rules:
            return values
        scalars = (value for value in values if type(value) in _JSON_SCALARS)
        stand_in = nulls.EXAMPLES.get(rules[at], next(scalars, None))
        return [stand_in if value is None else value for value in values]
    if ITEM in below or (() in paths and at not in rules):
        return values
    dicts = [value for value in values if type(value) is dict]
    fields = {}
    for name in dict.fromkeys(itertools.chain.from_iterable(dicts)):
        step = lower(name)
        nested = [record.get(name) for record in dicts]
        fields[name] = _with_stand_ins(nested, (*at, step), below[step], rules)
    filled = (dict(zip(fields, row)) for row in zip(*fields.values()))
    return [next(filled, value) if type(value) is dict else value for value in values]


def _full_type(value: Any) -> object:
    """Return a key that is equal only for values whose inferred Arrow types are the same."""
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
    """Convert a result column to Python. Raises ValueError for a time that doesn't fit.

    Converting the whole column to strings, as readers do, would let one row affect the others.
    """
    if not all(columns.is_exact(leaf, in_pandas=in_pandas) for leaf in columns.times_in(column)):
        raise ValueError(
            "a result is a time with nanoseconds, or a year outside 1 to 9999: cast it with "
            "::timestamptz, or if it has no zone with ::timestamp or ::text"
        )
    return columns.values(column, in_pandas=in_pandas)
