"""Evaluates a SQL expression on Arrow columns.

Only the columns that the expression uses are passed to DuckDB, and only the result is read
back. A round trip would alter other columns: timestamps would lose their zones.
"""

import contextlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

import pyarrow
from pyarrow import types

import mapreduce.data.sql.comparisons as comparisons
import mapreduce.data.sql.doubtful_types as doubtful_types
import mapreduce.data.sql.nulls as nulls
from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.data.columnar.tables import Column, ItemTable
from mapreduce.data.formats.arrow import intervals
from mapreduce.data.formats.arrow.column_casts import UNFIT, as_lists, cast, map_leaves
from mapreduce.data.formats.arrow.column_types import family, schema_of, type_name
from mapreduce.data.formats.arrow.columns import values
from mapreduce.data.sql.database import BinderError, Error, cause, table_of
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.input_types import FieldType, empty_columns
from mapreduce.data.sql.paths import ITEM, Path, Paths, branches, dotted, lower, spelling
from mapreduce.data.sql.results import column_of
from mapreduce.errors import JobError

_OFFSETS = "::timestamp and ::date are only for times without an offset from UTC"
_OTHER_GUESSES = {
    placeholders.ANY_DATETIME: "timestamp[us,tz=UTC]",
    placeholders.ANY_DECIMAL: "decimal128(38,6)",
}


def of_table(
    expression: Expression, table: ItemTable, schemas: Sequence[Columns], doubtful: Collection[str]
) -> Column:
    """Evaluate an expression on an `ItemTable` whose rows each have one of the `schemas`."""
    named = {
        name: FieldType(name, schemas).retype(column)
        for name, column in table.row().items()
        if lower(name) in expression.fields
    }
    return evaluate(expression, named, table.size, doubtful)


def result_type(expression: Expression, schema: Columns) -> str:
    """Return the type name of an expression's result for a schema, or `NO_TYPE` if unknown."""
    used = {name: kind for name, kind in schema.items() if lower(name) in expression.fields}
    try:
        kind = type_name(evaluate(expression, empty_columns(used), 0).type)
    except JobError:  # the actual values may still suit the expression; if not, a task fails
        return NO_TYPE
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


def evaluate(
    expression: Expression, columns: Mapping[str, Column], size: int, doubtful: Collection[str] = ()
) -> Column:
    """Evaluate an expression for `size` rows, or raise `JobError`. Absent fields are null.

    If the expression fails, other types are tried for the `doubtful` columns without values.
    """
    try:
        return _evaluate(expression, columns, size)
    except JobError:
        for retyped in doubtful_types.with_other_types(columns, doubtful):
            with contextlib.suppress(JobError):
                return _without_guess(expression, _evaluate(expression, retyped, size))
        raise


def _evaluate(expression: Expression, columns: Mapping[str, Column], size: int) -> Column:
    used: dict[Path, Column] = {}
    null_types = {path: rule for path, rule in expression.null_rules if rule in nulls.EXAMPLES}
    with explained(expression, used):
        named = {}
        for name, paths in expression.fields.items():
            actual_name = spelling(name, columns)
            column = pyarrow.nulls(size) if actual_name is None else columns[actual_name]
            column = cast(column, _with_paths(column.type, paths))
            used |= _leaves(column, (name,), paths)
            # Split off whole days, or SQL's day() of a duration would always be 0.
            named[name] = intervals.from_durations(column)
        kinds = [column.type for column in used.values()]
        with_typed_nulls = {
            name: cast(column, _with_null_types(column.type, (name,), null_types))
            for name, column in named.items()
        }
        try:
            result = _compute(expression, with_typed_nulls, size, kinds)
        except BinderError:
            if not null_types:
                raise
            # Retry with untyped nulls. In `day + coalesce(terms, 30)`, for example, DuckDB
            # rejects a null that is typed as bigint.
            result = _compute(expression, named, size, kinds)
    comparisons.check(expression, used)
    # DuckDB guesses a type for expressions on untyped nulls, such as int32 for `x + 1`.
    return _without_guess(expression, result) if any(map(types.is_null, kinds)) else result


def _without_guess(expression: Expression, result: Column) -> Column:
    """Discard the type of a result that has no values, unless the expression is a cast."""
    is_empty = result.null_count == len(result)
    return pyarrow.nulls(len(result)) if is_empty and not expression.is_cast else result


def _compute(
    expression: Expression, columns: Mapping[str, Column], size: int, used_types: Sequence[Any]
) -> Column:
    keeps_decimals = expression.has_decimals or any(map(types.is_decimal, used_types))

    def query(named: Mapping[str, Column]) -> Column:
        with table_of(named, size) as table:
            # The newline ends any SQL comment at the end of the expression.
            select = f"select {expression.text}\n as result from {table}"
            return column_of(select, expression.values, keeps_decimals=keeps_decimals)

    try:
        return query(columns)
    except BinderError:
        if not any(map(_is_zoned_ns, used_types)):
            raise
    return query({name: map_leaves(col, _is_zoned_ns, _in_us) for name, col in columns.items()})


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
    except (Error, OSError, *UNFIT) as error:  # Arrow's streams raise OSError
        kinds = {path: column.type for path, column in used.items()}
        listing = ", ".join(f"{dotted(path)} is {type_name(kind)}" for path, kind in kinds.items())
        raise JobError(
            f"can't compute {expression}: {cause(error)}{listing and f' ({listing})'}"
            + _remedy(error, kinds)
        ) from None


def _remedy(error: Exception, used: Mapping[Path, Any]) -> str:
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
