"""Finds the columns of a function's result whose types were not chosen by the user.

They receive placeholder types (`mapreduce.columns.placeholders`), as they had before the function.
"""

from typing import Any

from pyarrow import types

from mapreduce.columns.known_types import ColumnTypes
from mapreduce.columns.placeholders import usually
from mapreduce.data.formats.arrow import assumed_types
from mapreduce.data.formats.arrow.column_types import DECIMAL_DIGITS, type_name


def still_vague(result: Any, known: ColumnTypes) -> dict[str, str]:
    """Return the vague placeholders of the input columns that have no type in `result` either."""
    fields = assumed_types.untyped(result, for_sql=True).schema if known.vague else ()
    untyped = (field.name for field in fields if types.is_null(field.type))
    return {name: known.vague[name] for name in untyped if name in known.vague}


def of_decimals(result: Any, argument: Any, known: ColumnTypes) -> dict[str, str]:
    """Return placeholders for the decimal columns that have 38 digits only by default.

    Python's decimals receive that many digits in a table. SQL must not take this for the column's
    type, because it would then round `coalesce(price, 0.125)` to the places of `price`.

    `argument` is the Arrow table that the function has received. It is None if the function has
    received Python objects, and `known` describes the function's input in both cases.
    """
    inferred = _inferred_decimals(result, known)
    if inferred and argument is not None:  # the function may have chosen other types itself
        passed = set(_inferred_decimals(argument, known).values())
        inferred = {name: kind for name, kind in inferred.items() if kind in passed}
    return {name: usually(kind) for name, kind in inferred.items()}


def _inferred_decimals(table: Any, known: ColumnTypes) -> dict[str, str]:
    widest = {
        name: type_name(kind)
        for name, kind in zip(table.column_names, table.schema.types)
        if types.is_decimal128(kind) and kind.precision == DECIMAL_DIGITS
    }
    return {name: kind for name, kind in widest.items() if kind not in known.certain_types(name)}
