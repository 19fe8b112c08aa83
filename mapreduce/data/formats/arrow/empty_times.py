"""Types the columns that are declared as `datetime`, if no value has been sampled or read.

Without values, their time zone is unknown. The user's function receives them as naive
timestamps, so that `.dt` works. That type is removed from the function's result, because
other groups may have timestamps with a zone.
"""

from collections.abc import Collection
from typing import Any

import pyarrow

from mapreduce.columns.known_types import ColumnTypes
from mapreduce.columns.placeholders import ANY_DATETIME

_NAIVE = pyarrow.timestamp("us")


def typed(table: Any, known_types: ColumnTypes) -> Any:
    """Give all-null `datetime` columns a naive timestamp type, for the user's function."""
    return _with_type(table, _declared(table, pyarrow.null(), known_types), _NAIVE)


def untyped(result: Any, argument: Any, known_types: ColumnTypes) -> Any:
    """Undo `typed` in the result that the user's function returned for `argument`."""
    names = _empty(result, _NAIVE) if _declared(argument, _NAIVE, known_types) else []
    return _with_type(result, names, pyarrow.null())


def _declared(table: Any, kind: Any, known_types: ColumnTypes) -> list[str]:
    names = _empty(table, kind) if known_types.vague else []
    return [name for name in names if known_types.vague.get(name) == ANY_DATETIME]


def _empty(table: Any, kind: Any) -> list[str]:
    named = zip(table.column_names, table.columns)
    return [name for name, col in named if col.type == kind and col.null_count == len(col)]


def _with_type(table: Any, names: Collection[str], kind: Any) -> Any:
    for name in names:
        at = table.column_names.index(name)
        table = table.set_column(at, name, pyarrow.nulls(len(table), kind))
    return table
