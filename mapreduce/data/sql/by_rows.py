"""Evaluates SQL expressions on Python rows.

In one column, 3 would become 3.0 beside 0.5, so a row's result would depend on its
neighbours. Rows are therefore evaluated together only if their values have exactly the same
types. Where the rules in `nulls` allow it, a null is grouped and typed like an example value
of its field, called its *stand-in*.

A window or an aggregate needs one type for all values of a group. Groups are evaluated together if
they contain the same types.
"""

import contextlib
import functools
import itertools
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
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
from mapreduce.data.formats.arrow.times import DEFAULT_RULES, TimeRules
from mapreduce.data.sql.evaluation import Request, evaluate_all, explained
from mapreduce.data.sql.expression import GROUP, Expression
from mapreduce.data.sql.input_types import USUAL_DIGITS, FieldType, with_usual_digits
from mapreduce.data.sql.paths import ITEM, NameIndex, Path, Paths, branches, lower
from mapreduce.errors import JobError
from mapreduce.values.snapshots import are_plain

MANY_QUERIES = 64
"""The number of queries per batch above which they dominate the run time, and we warn."""

Rules = Mapping[Path, str]
"""For each field path, the rule from `nulls` that says which type its nulls may be given."""
Places = tuple[int, ...]
"""The indexes of some rows in their batch."""

_JSON_SCALARS = frozenset([bool, int, float, str])
_ONE_TYPE = frozenset([NoneType, bool, float, str, bytes, date])
"""The Python classes that always map to the same Arrow type, whatever the value."""


def evaluate(
    expressions: Sequence[Expression],
    rows: Sequence[tabular.Row],
    schemas: Sequence[Columns],
    warn: Callable[[str], None] | None = None,
    doubtful: Collection[str] = (),
    times: TimeRules = DEFAULT_RULES,
    groups: Sequence[int] = (),
) -> list[list[Any]]:
    """Return for each expression a list with its result for each row, or raise `JobError`.

    Windows and aggregates need `groups`, the ascending number of each row's group. An aggregate
    has a result for each group instead.
    """
    are_aggregates = any(expression.scope == "group" for expression in expressions)
    batch = _Batch(rows, schemas)

    def compute(chosen: Sequence[Expression], *, borrows: bool) -> list[list[Any]]:
        fields = [batch.fields_of(expression, borrows=borrows) for expression in chosen]
        # For each group of rows, the expressions to compute, each with the fields in those rows.
        by_places: dict[Places, dict[int, list[_Field]]] = defaultdict(dict)
        for number, expression in enumerate(chosen):
            each = [field.kinds for field in fields[number]]
            if expression.clauses:
                each = [_of_groups(kinds, groups) for kinds in each]
            alike = _places(each, len(rows))
            if warn and len(alike) > MANY_QUERIES:
                warn(_slowness(expression))
            for kinds, places in alike.items():
                by_places[tuple(places)][number] = list(itertools.compress(fields[number], kinds))
        results = [[None] * (groups[-1] + 1 if are_aggregates else len(rows)) for _ in chosen]
        for group, present in by_places.items():
            requests = list(_requests(((chosen[n], present[n]) for n in present), group))
            targets: Iterable[int] = group
            if are_aggregates:
                numbers = [groups[at] for at in group]
                more, targets = {GROUP: columns.of_integers(numbers)}, dict.fromkeys(numbers)
                requests = [(expression, {**named, **more}) for expression, named in requests]
            for number, column in zip(present, evaluate_all(requests, len(group), doubtful)):
                of_expression = results[number]
                with explained(chosen[number], {}):
                    for at, value in zip(targets, _values(column, times), strict=True):
                        of_expression[at] = value
        return results

    def compute_alone(expression: Expression) -> list[Any]:
        if len(expressions) > 1:
            with contextlib.suppress(JobError):
                return compute([expression], borrows=True)[0]
        return compute([expression], borrows=False)[0]

    # Giving nulls a borrowed type saves queries, but that type may clash with the rest of a row.
    # After an error, retry with the real values so that only real errors are raised.
    with contextlib.suppress(JobError):
        return compute(expressions, borrows=True)
    return list(map(compute_alone, expressions))


def _slowness(expression: Expression) -> str:
    return (
        f"`{expression}` is slow, because each pattern of nulls and types in its fields takes a "
        f"query, and a batch has more than {MANY_QUERIES}: give the fields types with "
        "read(types=...), or use a function"
    )


def _requests(
    uses: Iterable[tuple[Expression, Sequence["_Field"]]], places: Places
) -> Iterator[Request]:
    """Yield each expression with its fields' columns for the rows at `places`."""
    column_of = functools.cache(lambda field: field.column(places))
    for expression, fields in uses:
        with explained(expression, {}):
            named = {field.name: column_of(field) for field in fields}
        yield expression, named


def _places(kinds: Sequence[Sequence[object]], size: int) -> dict[tuple[object, ...], list[int]]:
    """Group row indexes by their combination of field types. `kinds` has a list per field."""
    alike = defaultdict(list)
    for at, combination in enumerate(zip(*kinds) if kinds else [()] * size):
        alike[combination].append(at)
    return alike


def _of_groups(kinds: Sequence[object], groups: Sequence[int]) -> list[object]:
    """Replace the type key of each row by the set of the types in its group."""
    in_group = defaultdict(set)
    for group, kind in set(zip(groups, kinds)):
        if kind and kind is not NoneType:
            in_group[group].add(kind)
    frozen = {group: frozenset(of_group) for group, of_group in in_group.items()}
    return [frozen.get(group, NoneType) for group in groups]


class _Batch:
    """The rows of a batch. Each field is extracted once for all expressions that use it alike."""

    def __init__(self, rows: Sequence[tabular.Row], schemas: Sequence[Columns]) -> None:
        self._rows = rows
        self._schemas = schemas
        self._index = NameIndex(dict.fromkeys(itertools.chain.from_iterable(rows)))
        self._fields: dict[object, _Field] = {}

    def fields_of(self, expression: Expression, *, borrows: bool) -> list["_Field"]:
        """Return the fields that an expression uses. With `borrows`, nulls have stand-ins."""
        names = self._index.of(expression.fields)
        borrows &= not expression.clauses and len(set(map(lower, names))) == len(names)
        paths = expression.fields
        rules: dict[str, dict[Path, str]] = defaultdict(dict)
        for path, rule in expression.null_rules:
            rules[path[0]][path] = rule
        return [self._field(n, paths[lower(n)], rules[lower(n)], borrows) for n in names]

    def _field(self, name: str, paths: Paths, rules: Rules, borrows: bool) -> "_Field":
        key = name, paths, tuple(rules.items()), borrows
        if key not in self._fields:
            known = FieldType(name, self._schemas)
            self._fields[key] = _Field(name, paths, self._rows, known, rules, borrows=borrows)
        return self._fields[key]


class _Field:
    """The values of one field in a batch."""

    def __init__(
        self,
        name: str,
        paths: Paths,
        rows: Sequence[tabular.Row],
        known: FieldType,
        rules: Rules,
        *,
        borrows: bool,
    ) -> None:
        self.name = name
        self._known = known
        at = (lower(name),)
        values = [row.get(name) for row in rows]
        is_flat = are_plain(map(type, values))
        values = values if is_flat else tabular.plain(values)
        self._whole = known.column_of(values)
        self._values = values if is_flat else [_narrowed(x, at, paths, rules) for x in values]
        self._stand_ins = self._values
        if borrows and rules and pyarrow.types.is_null(known.of_nulls):
            self._stand_ins = _with_stand_ins(self._values, at, paths, rules)
        kinds = map(_full_type, self._stand_ins) if self._whole is None else itertools.repeat(True)
        each = zip(rows, self._stand_ins, kinds)
        self.kinds = [(value is not None or name in row) and kind for row, value, kind in each]
        """A type key for each row's value, or False if the row lacks this field.

        Rows with equal keys can share a column.
        """

    def column(self, places: Places) -> Column:
        """Build a column of the values at `places`, which are alike or form whole groups."""
        if self._whole is not None:
            return self._whole.take(columns.of_integers(places))
        stand_ins = map(self._stand_ins.__getitem__, places)
        stand_in = next((value for value in stand_ins if value is not None), None)
        if stand_in is None:
            return pyarrow.nulls(len(places), self._known.of_nulls)
        try:
            column = column_building.array([*map(self._values.__getitem__, places), stand_in])[:-1]
        except UNFIT as error:
            if len({self.kinds[at] for at in places} - {False, NoneType}) > 1:
                raise TypeError(
                    f"{self.name!r} has values of different types in one group: {error}; cast it "
                    "in an earlier with_columns, as with ::text or ::double"
                ) from None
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


def _values(column: Column, times: TimeRules) -> list[Any]:
    """Convert a result column to Python. Raises ValueError for a time that doesn't fit."""
    if (form := columns.form_of([column], times)) == "text":
        raise ValueError(
            "a result is a time that Python can't represent, such as a year outside 1 to 9999: "
            "cast it with ::text, or with ::timestamp or ::timestamptz to drop its nanoseconds"
        )
    return columns.values(column, form)
