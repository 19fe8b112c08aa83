"""Evaluates SQL expressions on Arrow columns.

Only the columns that the expressions use are passed to DuckDB, and only the results are read
back. A round trip would alter other columns: timestamps would lose their zones.

Each query has a high fixed cost, so expressions share one where they can. If a shared query fails,
each of its expressions is evaluated alone, which tries other types or names the bad expression.
"""

import contextlib
import functools
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pyarrow
from pyarrow import types

import mapreduce.data.sql.comparisons as comparisons
import mapreduce.data.sql.doubtful_types as doubtful_types
import mapreduce.data.sql.nulls as nulls
from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.data.columnar.tables import Column, ItemTable
from mapreduce.data.columnar.vectors import numbered
from mapreduce.data.formats.arrow import intervals
from mapreduce.data.formats.arrow.column_casts import UNFIT, as_lists, cast, map_leaves
from mapreduce.data.formats.arrow.column_types import family, schema_of, type_name
from mapreduce.data.formats.arrow.columns import is_exact, values
from mapreduce.data.sql.database import BinderError, Error, cause, table_of
from mapreduce.data.sql.expression import GROUP, POSITION, Expression
from mapreduce.data.sql.input_types import FieldType, empty_columns
from mapreduce.data.sql.paths import ITEM, NameIndex, Path, Paths, branches, dotted, lower, spelling
from mapreduce.data.sql.results import Selected, columns_of
from mapreduce.errors import JobError

MAX_SHARED = 128
"""The maximum number of expressions in one query, which limits the work that an error wastes."""

Request = tuple[Expression, Mapping[str, Column]]
"""An expression, with the columns of the fields that it uses."""

_ERRORS = Error, OSError, *UNFIT  # Arrow's streams raise OSError
_OFFSETS = "::timestamp and ::date are only for times without an offset from UTC"
_OTHER_GUESSES = {
    placeholders.ANY_DATETIME: "timestamp[us,tz=UTC]",
    placeholders.ANY_DECIMAL: "decimal128(38,6)",
}


def of_table(
    expressions: Sequence[Expression],
    table: ItemTable,
    schemas: Sequence[Columns],
    doubtful: Collection[str],
    groups: Column | None = None,
) -> list[Column]:
    """Evaluate expressions on an `ItemTable` whose rows each have one of the `schemas`.

    Aggregates need `groups`, the ascending number of each row's group.
    """
    row = table.row()
    index = NameIndex(row)
    retyped = functools.cache(lambda name: FieldType(name, schemas).retype(row[name]))
    more = {} if groups is None else {GROUP: groups}
    requests = [(e, {n: retyped(n) for n in index.of(e.fields)} | more) for e in expressions]
    return evaluate_all(requests, table.size, doubtful)


def result_types(expressions: Sequence[Expression], schema: Columns) -> list[str]:
    """Return the type name of each expression's result for a schema, or `NO_TYPE` if unknown."""
    index = NameIndex(schema)
    used = [{name: schema[name] for name in index.of(e.fields)} for e in expressions]
    shared = _shared_results(list(zip(expressions, map(empty_columns, used))), 0)
    return list(map(_result_type, expressions, used, shared))


def _result_type(expression: Expression, used: Columns, result: Column | None) -> str:
    try:
        result = evaluate(expression, empty_columns(used), 0) if result is None else result
    except JobError:  # the actual values may still suit the expression; if not, a task fails
        return NO_TYPE
    kind = type_name(result.type)
    if expression.is_cast or not any(map(placeholders.is_placeholder, used.values())):
        return kind
    if not (vague := placeholders.vague_for(kind)):
        return NO_TYPE if "<" in kind else kind  # a nested type has no placeholder
    return vague if vague in used.values() else placeholders.usually(kind)


def depends_on_null_type(expression: Expression, name: str, kind: str) -> bool:
    """Return whether a null of the type `kind` would give another result in a wider type."""
    rule = dict(expression.null_rules).get((lower(name),))
    if rule in (nulls.PRESENCE, nulls.ANY_TYPE):
        return False
    if rule == "string" and len(expression.fields) > 1:
        return True  # `coalesce` casts the string, and the other fields would hide that below

    def result_for(of_null: str) -> Any:
        column = pyarrow.nulls(1, FieldType(name, [{name: placeholders.usually(of_null)}]).of_nulls)
        return values(evaluate(expression, {name: column}, 1))[0]

    try:
        guessed = result_for(kind)
        other = _OTHER_GUESSES[placeholders.vague_for(kind)]
        return guessed is not None and bool(guessed != result_for(other))
    except (JobError, *UNFIT):  # the evaluation of the real values reports what is wrong
        return False


def evaluate_all(
    requests: Sequence[Request], size: int, doubtful: Collection[str] = ()
) -> list[Column]:
    """Return what `evaluate` returns for each request, with as few queries as possible."""
    return [
        evaluate(*request, size, doubtful) if result is None else result
        for request, result in zip(requests, _shared_results(requests, size))
    ]


def evaluate(
    expression: Expression, columns: Mapping[str, Column], size: int, doubtful: Collection[str] = ()
) -> Column:
    """Evaluate an expression for `size` rows, or raise `JobError`. Absent fields are null.

    If the expression fails, other types are tried for the `doubtful` columns without values.
    """
    try:
        return _evaluate(expression, columns, size)
    except JobError:
        if expression.scope != "row" and (result := _in_any_type(expression, columns, size)):
            return result
        for retyped in doubtful_types.with_other_types(columns, doubtful):
            with contextlib.suppress(JobError):
                return _without_guess(expression, _evaluate(expression, retyped, size))
        raise


def _in_any_type(expression: Expression, columns: Mapping[str, Column], size: int) -> Column | None:
    """Evaluate a group that has no values in some fields, if their types make no difference."""
    absent = expression.fields.keys() - set(map(lower, columns))
    columns = dict.fromkeys(sorted(absent), pyarrow.nulls(size)) | dict(columns)
    untyped = [name for name, column in columns.items() if types.is_null(column.type)]
    results = {}
    for retyped in doubtful_types.with_other_types(columns, untyped):
        with contextlib.suppress(JobError):
            result = _without_guess(expression, _evaluate(expression, retyped, size))
            if all(types.is_null(retyped[name].type) for name in untyped):
                return result
            results[repr(values(result))] = result
    return results.popitem()[1] if len(results) == 1 else None


def _evaluate(expression: Expression, columns: Mapping[str, Column], size: int) -> Column:
    inputs = _inputs_of(expression, columns, size)
    with explained(expression, inputs.used):
        try:
            result = _compute(inputs, inputs.with_typed_nulls, size)
        except BinderError:
            if not _null_types(expression):
                raise
            # Retry with untyped nulls. In `day + coalesce(terms, 30)`, for example, DuckDB
            # rejects a null that is typed as bigint.
            result = _compute(inputs, inputs.named, size)
    return inputs.checked(result)


class _Inputs(NamedTuple):
    """An expression, with its columns in the form that DuckDB needs."""

    expression: Expression
    named: Mapping[str, Column]
    """The column of each field, by its lower-case name."""
    with_typed_nulls: Mapping[str, Column]
    """The same columns, in which nulls have the types that `Expression.null_rules` gives them."""
    used: Mapping[Path, Column]
    """The flat columns that the expression refers to."""

    @property
    def selected(self) -> Selected:
        has_decimals = self.expression.has_decimals or self.uses(types.is_decimal)
        return Selected(self.expression.query or self.expression.text, has_decimals)

    def uses(self, is_chosen: Callable[[Any], bool]) -> bool:
        return any(is_chosen(column.type) for column in self.used.values())

    def checked(self, result: Column) -> Column:
        """Return the final result, given DuckDB's result, or raise `JobError`."""
        comparisons.check(self.expression, self.used)
        # DuckDB guesses a type for expressions on untyped nulls, such as int32 for `x + 1`.
        return _without_guess(self.expression, result) if self.uses(types.is_null) else result


def _inputs_of(expression: Expression, columns: Mapping[str, Column], size: int) -> _Inputs:
    used: dict[Path, Column] = {}
    null_types = _null_types(expression)
    index = NameIndex(columns)
    with explained(expression, used):
        named = {}
        for name, paths in expression.fields.items():
            actual_name = spelling(name, index.of([name]))
            column = pyarrow.nulls(size) if actual_name is None else columns[actual_name]
            column = cast(column, _with_paths(column.type, paths))
            used |= _leaves(column, (name,), paths)
            # Split off whole days, or SQL's day() of a duration would always be 0.
            named[name] = intervals.from_durations(column)
        if expression.scope == "group":
            named[GROUP] = columns.get(GROUP, pyarrow.nulls(size))
        with_typed_nulls = {
            name: cast(column, _with_null_types(column.type, (name,), null_types))
            for name, column in named.items()
        }
    if expression.checks_durations:
        _refuse_nanoseconds(expression, used, index)
    return _Inputs(expression, named, with_typed_nulls, used)


def _refuse_nanoseconds(
    expression: Expression, used: Mapping[Path, Column], index: NameIndex
) -> None:
    """Raise `JobError` if DuckDB would truncate a duration whose value the expression needs."""
    for path, column in used.items():
        if column.type != pyarrow.duration("ns") or is_exact(column):
            continue
        if (path, nulls.PRESENCE) not in expression.null_rules:
            name = spelling(path[0], index.of(path[:1]))
            rounding = (
                ", or round the column first, as in map_batches(lambda df: df.assign("
                f'**{{{name!r}: df[{name!r}].dt.round("us")}}), format="pandas")'
            )
            raise JobError(
                f"can't compute {expression}: {dotted(path)} has a duration with nanoseconds, "
                "which SQL would cut off. Use a function" + (rounding if len(path) == 1 else "")
            )
    for paths in expression.differences:
        times = [used[p] for p in paths if p in used and _is_naive_timestamp(used[p].type)]
        if len(times) == 2 and any(c.type.unit == "ns" and not is_exact(c) for c in times):
            later, earlier = map(dotted, paths)
            raise JobError(
                f"can't compute {expression}: the times have nanoseconds, which SQL would round. "
                f"Write epoch_ns({later}) - epoch_ns({earlier}) for a number of nanoseconds, or "
                f"{later}::timestamp - {earlier}::timestamp for a rounded duration"
            )


def _is_naive_timestamp(kind: Any) -> bool:
    return bool(types.is_timestamp(kind) and not kind.tz)


def _null_types(expression: Expression) -> Mapping[Path, str]:
    return {path: rule for path, rule in expression.null_rules if rule in nulls.EXAMPLES}


class _SharedQuery:
    """Expressions that agree on the columns of their fields, and so can be computed together."""

    def __init__(self, clauses: str) -> None:
        self._clauses = clauses
        self._members: dict[int, _Inputs] = {}
        self._columns: dict[str, Column] = {}

    def accepts(self, inputs: _Inputs) -> bool:
        return inputs.expression.clauses == self._clauses and all(
            self._columns[name] is column or self._columns[name].equals(column)
            for name, column in inputs.with_typed_nulls.items()
            if name in self._columns
        )

    def add(self, place: int, inputs: _Inputs) -> None:
        self._members[place] = inputs
        self._columns |= inputs.with_typed_nulls

    def results(self, size: int) -> dict[int, Column]:
        """Return each expression's result by its place, or nothing if any expression fails."""
        members = self._members.values()
        parameters = dict(item for inputs in members for item in inputs.expression.values.items())
        try:
            with _source(self._clauses, self._columns, size) as table:
                columns = columns_of([inputs.selected for inputs in members], table, parameters)
            return dict(zip(self._members, map(_Inputs.checked, members, columns)))
        except (JobError, *_ERRORS):
            return {}


def _shared_results(requests: Sequence[Request], size: int) -> list[Column | None]:
    """Return the result of each request, or None for a request that must be evaluated alone.

    The expressions must be from one operation, so that equal parameters have equal values.
    """
    results: dict[int, Column] = {}
    for start in range(0, len(requests), MAX_SHARED) if len(requests) > 1 else ():
        queries: list[_SharedQuery] = []
        for place, request in enumerate(requests[start : start + MAX_SHARED], start):
            expression, columns = request
            if not expression.may_share_query:
                continue
            with contextlib.suppress(JobError):
                inputs = _inputs_of(expression, columns, size)
                query = next((query for query in queries if query.accepts(inputs)), None)
                if query is None:
                    queries.append(query := _SharedQuery(expression.clauses))
                query.add(place, inputs)
        for query in queries:
            results |= query.results(size)
    return list(map(results.get, range(len(requests))))


def _without_guess(expression: Expression, result: Column) -> Column:
    """Discard the type of a result that has no values, unless the expression is a cast."""
    is_empty = result.null_count == len(result)
    return pyarrow.nulls(len(result)) if is_empty and not expression.is_cast else result


def _compute(inputs: _Inputs, columns: Mapping[str, Column], size: int) -> Column:
    def query(named: Mapping[str, Column]) -> Column:
        with _source(inputs.expression.clauses, named, size) as table:
            return columns_of([inputs.selected], table, inputs.expression.values)[0]

    try:
        return query(columns)
    except BinderError:
        if not inputs.uses(_is_zoned_ns):
            raise
    return query({name: map_leaves(col, _is_zoned_ns, _in_us) for name, col in columns.items()})


@contextlib.contextmanager
def _source(clauses: str, columns: Mapping[str, Column], size: int) -> Iterator[str]:
    """Yield the part of a query on these columns that follows FROM."""
    more = {POSITION: numbered(0, size)} if clauses else {}
    with table_of({**columns, **more}, size) as table:
        yield f"{table} {clauses}"


def _is_zoned_ns(kind: Any) -> bool:
    """Return whether a type is a zoned nanosecond timestamp.

    DuckDB lacks some operations for this type, including subtraction.
    """
    return bool(types.is_timestamp(kind) and kind.tz and kind.unit == "ns")


def _in_us(times: Column) -> Column:
    try:
        return times.cast(pyarrow.timestamp("us", times.type.tz))
    except pyarrow.ArrowInvalid:
        raise ValueError(
            "DuckDB can't do that for times with a zone and nanoseconds: cast each time to "
            "microseconds with ::timestamptz"
        ) from None


@contextlib.contextmanager
def explained(expression: Expression, used: Mapping[Path, Column]) -> Iterator[None]:
    """Convert errors to a `JobError` that lists the `used` fields' types and a remedy."""
    try:
        yield
    except _ERRORS as error:
        kinds = {path: column.type for path, column in used.items()}
        listing = ", ".join(f"{dotted(path)} is {type_name(kind)}" for path, kind in kinds.items())
        raise JobError(
            f"can't compute {expression}: {cause(error)}{listing and f' ({listing})'}"
            + _remedy(error, kinds)
        ) from None


def _remedy(error: Exception, used: Mapping[Path, Any]) -> str:
    if "Recursion level" in str(error):
        return "; a field is nested too deeply for SQL: use a function instead"
    has_texts = any(family(kind) == "text" for kind in used.values())
    # Don't suggest try(...) here, because it would make every row null.
    if "convert string" in str(error) and not has_texts:
        return (
            "; a string in the expression is used where another type is needed: if a field is not "
            "a string, remove any nullif(..., '') around it"
        )
    if not isinstance(error, BinderError):
        return "; try(...) gives null instead" if "Conversion Error" in str(error) else ""
    if "lambda arrow" in str(error):  # the lambda's variable was mistaken for a field
        return ""
    if untyped := [dotted(path) for path, kind in used.items() if types.is_null(kind)]:
        return (
            f"; a row lacks {untyped[0]} or has None there, which has no type: check the name, or "
            f"cast it to its type, as in {untyped[0]}::timestamptz; {_OFFSETS}"
        )
    if has_texts:
        return (
            "; convert strings with read(types=...), ::double or ::timestamptz, and join them "
            f"with ||; {_OFFSETS}"
        )
    return ""


def _with_paths(kind: Any, paths: Paths) -> Any:
    """Extend a type with null-typed fields so that all `paths` exist in it."""
    below = branches(paths)
    # A value that is used whole and indexed only one level deep may be a string.
    may_be_flat = () in paths and max(map(len, paths)) < 2
    if types.is_null(kind) and not may_be_flat:
        kind = pyarrow.list_(kind) if ITEM in below else pyarrow.struct([])
    if family(kind) == "list" and ITEM in below:
        item = _with_paths(kind.value_type, below[ITEM])
        return kind if item == kind.value_type else pyarrow.list_(item)
    if not types.is_struct(kind):
        return kind
    fields = dict(schema_of(kind))
    for name, rest in below.items():
        if name != ITEM:
            actual_name = spelling(name, fields) or name
            fields[actual_name] = _with_paths(fields.get(actual_name, pyarrow.null()), rest)
    return pyarrow.struct(fields)


def _with_null_types(kind: Any, at: Path, null_types: Mapping[Path, str]) -> Any:
    if types.is_struct(kind) and null_types:
        return pyarrow.struct(
            field.with_type(_with_null_types(field.type, (*at, lower(field.name)), null_types))
            for field in kind
        )
    return pyarrow.type_for_alias(null_types.get(at, NO_TYPE)) if types.is_null(kind) else kind


def _leaves(column: Column, at: Path, paths: Paths) -> Iterator[tuple[Path, Column]]:
    """Yield (path, flat column) for the parts of a nested column that `paths` refer to."""
    kind = column.type
    below = branches(paths)
    if types.is_struct(kind) and kind.num_fields:
        parts = list(zip(map(lower, schema_of(kind)), column.flatten()))
    elif family(kind) in ("list", "map"):
        parts = [(ITEM, as_lists(column).flatten())]
    else:
        yield at, column
        return
    is_narrowed = not types.is_map(kind) and () not in paths
    for step, part in parts:
        if rest := below.get(step, below.get(ITEM)) if is_narrowed else ((),):
            yield from _leaves(part, (*at, step), rest)
