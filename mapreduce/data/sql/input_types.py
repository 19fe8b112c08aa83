"""Chooses each field's SQL type: from the input's schema if known, or else from its value.

A placeholder types only the missing values of its field; see `mapreduce.columns.placeholders`.
"""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.columns.exact_columns import (
    NO_TYPE,
    OTHERS,
    UNREAD,
    Columns,
    distinct_types,
)
from mapreduce.columns.known_types import Hint
from mapreduce.columns.placeholders import GUESSES, is_placeholder, usual_type
from mapreduce.data.columnar.tables import Column, NeedsRows
from mapreduce.data.formats.arrow.column_building import Fit, array
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast
from mapreduce.data.formats.arrow.column_types import family, names_of, parse_type, types_of
from mapreduce.data.formats.arrow.travelling_types import retype

USUAL_DIGITS = 18
"""The default precision for decimals whose column type is unknown.

With 38 digits, DuckDB would round `if(sale, price * 0.9, price)` to the places of `price`.
"""


class FieldType:
    """The type of one field, according to the input schemas that a task has read."""

    def __init__(self, name: str, schemas: Iterable[Columns]) -> None:
        listed = {schema.get(name, NO_TYPE) for schema in schemas} - {NO_TYPE, UNREAD}
        first, *others = sorted(distinct_types(listed)) or [NO_TYPE]
        self._exact = [parse_type(kind) for kind in listed if not is_placeholder(kind)]
        kind = parse_type(GUESSES.get(first, usual_type(first)))
        self.of_nulls = _usual(kind) if is_placeholder(first) else kind
        self.only = kind if listed and not others and not is_placeholder(first) else None
        """The field's Arrow type, or None if it is unknown or the schemas disagree."""

    def column_of(self, values: Sequence[Any]) -> Column | None:
        """Build a column of the field's type; return None if there is none or it won't fit."""
        if self.only is not None:
            with contextlib.suppress(*UNFIT):
                return array(values, self.only, fit=Fit.TEXTS)
        return None

    def retype(self, column: Column) -> Column:
        """Cast a column to the field's type, as earlier kernels may have widened numbers."""
        if types.is_null(column.type):
            return pyarrow.nulls(len(column), self.of_nulls)
        if column.type in self._exact or family(column.type) != "number":
            return column
        typed = retype(Hint({} if self.only is None else names_of({"": self.only})), "", column)
        if types.is_null(typed.type):
            are_decimals = types.is_decimal(column.type) and types.is_decimal(self.of_nulls)
            return pyarrow.nulls(len(column), self.of_nulls) if are_decimals else column
        try:
            return typed if typed.type in self._exact else with_usual_digits(typed)
        except UNFIT:
            raise NeedsRows(f"SQL gets decimals of more than {USUAL_DIGITS} digits") from None


def with_usual_digits(column: Column) -> Column:
    """Cast inferred decimals to `USUAL_DIGITS` digits, or raise one of `UNFIT` if too long."""
    return cast(column, _usual(column.type))


def _usual(kind: Any) -> Any:
    if types.is_struct(kind):
        return pyarrow.struct({field.name: _usual(field.type) for field in kind})
    if types.is_list(kind):
        return pyarrow.list_(_usual(kind.value_type))
    scale_fits = types.is_decimal(kind) and kind.scale <= USUAL_DIGITS
    return pyarrow.decimal128(USUAL_DIGITS, kind.scale) if scale_fits else kind


def empty_columns(schema: Columns) -> dict[str, Column]:
    return {name: pyarrow.nulls(0, FieldType(name, [schema]).of_nulls) for name in schema}


def hint(schema: Columns, names: Iterable[str]) -> Hint:
    """Return the hint that makes writers keep the `schema` types of these fields."""
    typed = (name for name in names if schema[name] != NO_TYPE)
    known = {name: schema[name] for name in typed if not is_placeholder(schema[name])}
    return Hint(names_of(types_of(known)))  # a hint uses only one of a type's names


def example_of_schema(schema: Columns) -> dict[str, Any]:
    return example_row(empty_columns({name: schema[name] for name in schema if name != OTHERS}))


def example_row(columns: Mapping[str, Column]) -> dict[str, Any]:
    """Return a dummy row with every nested field of these columns, for `paths.Search`."""
    return {name: _example(column.type) for name, column in columns.items()}


def _example(kind: Any) -> Any:
    if types.is_struct(kind):
        return {field.name: _example(field.type) for field in kind}
    if kind.num_fields and family(kind) == "list":
        return [_example(kind.value_type)]
    return None if types.is_null(kind) else True
