"""Copies of tables that share no memory with the original."""

from collections.abc import Sequence
from typing import Any

import pyarrow
from pyarrow import types


def copy_of(table: Any) -> Any:
    """Copy a table, which may be a view of NumPy arrays that user code later overwrites."""
    columns = [pyarrow.chunked_array(map(_copy, col.chunks), col.type) for col in table.columns]
    return pyarrow.Table.from_arrays(columns, schema=table.schema) if columns else table


def _copy(column: Any) -> Any:
    if not types.is_dictionary(column.type):
        return pyarrow.concat_arrays([column])
    indices = _copy(column.indices)
    values = _copy(column.dictionary)
    return pyarrow.DictionaryArray.from_arrays(indices, values, ordered=column.type.ordered)


def rows_at(table: Any, places: Sequence[int]) -> Any:
    """Return a copy of the table's rows at the indexes `places`."""
    columns = [_take(column, places) for column in table.columns]
    return pyarrow.Table.from_arrays(columns, schema=table.schema)


def _take(column: Any, places: Sequence[int]) -> Any:
    try:
        return column.take(places)
    except pyarrow.ArrowNotImplementedError:  # `take` does not support string_view, for example
        return pyarrow.array([column[at].as_py() for at in places], column.type)
