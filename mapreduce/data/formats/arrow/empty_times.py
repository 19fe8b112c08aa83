"""Types the columns that are declared as `datetime` but contain only nulls.

Without values, their time zone is unknown. The user's function receives them as naive
timestamps, so that `.dt` works. That type is removed from the function's result, because
other groups may have timestamps with a zone.
"""

from collections.abc import Collection
from typing import Any

import pyarrow

from mapreduce.api.exact_columns import ANY_DATETIME
from mapreduce.api.known_types import ColumnTypes

_NAIVE = pyarrow.timestamp("us")


def typed(table: Any, known_types: ColumnTypes) -> Any:
    """Give all-null `datetime` columns a naive timestamp type, for the user's function."""
    return _with_type(table, _declared(table, pyarrow.null(), known_types), _NAIVE)


def untyped(result: Any, argument: Any, known_types: ColumnTypes) -> tuple[Any, list[str]]:
    """Undo `typed` in the result that the user's function returned for `argument`.

    Returns the table and the names of the columns that were reset to the null type.
    """
    names = _empty(result, _NAIVE) if _declared(argument, _NAIVE, known_types) else []
    return _with_type(result, names, pyarrow.null()), names


def _declared(table: Any, kind: Any, known_types: ColumnTypes) -> list[str]:
    schemas = [schema for schema in known_types.rows if ANY_DATETIME in schema.values()]
    names = _empty(table, kind) if schemas else []
    return [name for name in names if any(schema.get(name) == ANY_DATETIME for schema in schemas)]


def _empty(table: Any, kind: Any) -> list[str]:
    named = zip(table.column_names, table.columns)
    return [name for name, col in named if col.type == kind and col.null_count == len(col)]


def _with_type(table: Any, names: Collection[str], kind: Any) -> Any:
    for name in names:
        at = table.column_names.index(name)
        table = table.set_column(at, name, pyarrow.nulls(len(table), kind))
    return table
