"""Evaluates an expression on columns of Apache Arrow.

DuckDB gets only the columns that the expression names, and only the result comes back. Other
columns would not survive the trip: times would lose their zones.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.api.exact_columns import NO_TYPE, Columns
from mapreduce.data.columnar.tables import Column, ItemTable
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast
from mapreduce.data.formats.arrow.column_types import family, schema_of, type_name
from mapreduce.data.sql.database import BinderError, Error, cause, table_of
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.input_types import FieldType, empty_columns
from mapreduce.data.sql.paths import ITEM, Path, Paths, branches, dotted, lower, spelling
from mapreduce.data.sql.results import column_of
from mapreduce.errors import JobError

Warn = Callable[[str], None] | None


def of_table(
    expression: Expression, table: ItemTable, schemas: Sequence[Columns], warn: Warn
) -> Column:
    """`evaluate` for a table whose rows have one of these exact columns."""
    named = {
        name: FieldType(name, schemas).retype(column)
        for name, column in table.row().items()
        if lower(name) in expression.fields
    }
    return evaluate(expression, named, table.size, warn)


def result_type(expression: Expression, schema: Columns) -> str:
    """The exact type of the results for rows with these exact columns, if they have one."""
    used = {name: kind for name, kind in schema.items() if lower(name) in expression.fields}
    try:
        return type_name(evaluate(expression, empty_columns(used), 0).type)
    except JobError:  # values may have the types that it needs; if not, the first row fails
        return NO_TYPE


def evaluate(
    expression: Expression, columns: Mapping[str, Column], size: int, warn: Warn = None
) -> Column:
    """The result for each of `size` rows. A field without a column is null. Raises `JobError`."""
    used: dict[Path, Any] = {}
    with explained(expression, used):
        named = {}
        for name, paths in expression.fields.items():
            own = spelling(name, columns)
            column = pyarrow.nulls(size) if own is None else columns[own]
            named[name] = cast(column, _completed(column.type, paths))
            used |= _leaves(named[name].type, (name,), paths)
        keeps_decimals = expression.has_decimals or any(map(types.is_decimal, used.values()))
        with table_of(named, size) as table:
            select = f"select {expression.text}\n as result from {table}"  # \n ends a comment
            result = column_of(select, expression.values, keeps_decimals=keeps_decimals)
    if warn and _compares_text_with_number(expression, used):
        warn(
            f"`{expression}` compares a text with a number, so '19.99' may count as 20: convert "
            "the text, as with read(types=...) or ::double"
        )
    # For a null without a type, DuckDB claims that `gap + 1` is an int32.
    is_guess = any(map(types.is_null, used.values())) and not expression.is_cast
    return pyarrow.nulls(size) if is_guess and result.null_count == size else result


def _compares_text_with_number(expression: Expression, used: Mapping[Path, Any]) -> bool:
    families: dict[Path | str, str] = {path: family(kind) for path, kind in used.items()}
    sides = ({families.get(one, one) for one in operands} for operands in expression.comparisons)
    return any({"text", "number"} <= found for found in sides)


@contextlib.contextmanager
def explained(expression: Expression, used: Mapping[Path, Any]) -> Iterator[None]:
    """Turns errors into a `JobError` with the types of the `used` fields, and a remedy."""
    try:
        yield
    except (Error, OSError, *UNFIT) as error:  # Arrow's streams raise OSError
        found = ", ".join(f"{dotted(path)} is {type_name(kind)}" for path, kind in used.items())
        raise JobError(
            f"can't compute {expression}: {cause(error)}{found and f' ({found})'}"
            + _remedy(error, used)
        ) from None


def _remedy(error: Exception, used: Mapping[Path, Any]) -> str:
    if not isinstance(error, BinderError):
        return "; try(...) gives null instead" if "Conversion Error" in str(error) else ""
    if "lambda arrow" in str(error):  # its variable was taken for a field
        return ""
    if untyped := [dotted(path) for path, kind in used.items() if types.is_null(kind)]:
        return (
            f"; a row lacks {untyped[0]} or has None there, which has no type: check the name, or "
            f"cast it to its type, as in {untyped[0]}::timestamp or {untyped[0]}::date"
        )
    if any(family(kind) == "text" for kind in used.values()):
        return "; convert strings with read(types=...), ::double or ::date, and join them with ||"
    return ""


def _completed(kind: Any, paths: Paths) -> Any:
    """A type that has all `paths`. The fields that it lacked are nulls."""
    below = branches(paths)
    may_be_flat = () in paths and max(map(len, paths)) < 2  # strings have items too
    if types.is_null(kind) and not may_be_flat:
        kind = pyarrow.list_(kind) if ITEM in below else pyarrow.struct([])
    if family(kind) == "list" and ITEM in below:
        item = _completed(kind.value_type, below[ITEM])
        return kind if item == kind.value_type else pyarrow.list_(item)
    if not types.is_struct(kind):
        return kind
    fields = dict(schema_of(kind))
    for name, rest in below.items():
        if name != ITEM:
            own = spelling(name, fields) or name
            fields[own] = _completed(fields.get(own, pyarrow.null()), rest)
    return pyarrow.struct(fields)


def _leaves(kind: Any, at: Path, paths: Paths) -> Iterator[tuple[Path, Any]]:
    """The flat types that the `paths` lead to in a value of this type."""
    below = branches(paths)
    is_narrowed = types.is_nested(kind) and not types.is_map(kind) and () not in paths
    if not kind.num_fields:
        yield at, kind
    for field in map(kind.field, range(kind.num_fields)):
        step = lower(field.name) if types.is_struct(kind) else ITEM
        if rest := below.get(step, below.get(ITEM)) if is_narrowed else ((),):
            yield from _leaves(field.type, (*at, step), rest)
