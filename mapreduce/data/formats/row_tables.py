"""Conversions between tables of Apache Arrow and rows, which are dicts by column name."""

from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow

from mapreduce.data.formats import column_building, column_casts, columns
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tables import PAIRS, TablePairs
from mapreduce.errors import JobError


def table_of(rows: Sequence[dict[str, Any]]) -> Any:
    """A table with a column for each field that any row has. Raises `JobError` if a column can't
    hold its values."""
    built = {}
    for name in column_building.field_names(rows):
        try:
            built[name] = column_building.array([row.get(name) for row in rows])
        except column_casts.UNFIT as error:
            raise JobError(
                f"the values of {name!r} don't fit into one column of a table: {error}; give them "
                "one type, or take the batches as lists"
            ) from None
    return pyarrow.table(built)


def rows_of(table: Any) -> Iterator[dict[str, Any]]:
    """The rows of a table.

    >>> list(rows_of(table_of([{"id": 7}, {"id": 8, "name": "bo"}])))
    [{'id': 7, 'name': None}, {'id': 8, 'name': 'bo'}]
    """
    names = table.column_names
    for batch in table.to_batches(PAIRS):
        for fields in zip(*map(columns.values, batch.columns)):
            yield dict(zip(names, fields))


def as_table(value: Any) -> Any:
    """A table, a record batch, a data frame or a dict of columns, as a table."""
    if isinstance(value, dict):
        return pyarrow.table({name: _column(column) for name, column in value.items()})
    if not hasattr(value, "columns"):
        raise JobError(
            f"{shown(value)} is no table: return a pyarrow.Table, a DataFrame or a dict of columns"
        )
    return TablePairs(value).rows


def _column(values: Any) -> Any:
    """A matrix of numpy, such as embeddings, becomes a column with a list for each row."""
    if getattr(values, "ndim", 1) != 2:
        return values
    return pyarrow.FixedSizeListArray.from_arrays(values.reshape(-1), values.shape[1])


def as_pairs(table: Any) -> TablePairs:
    """Pairs without keys, whose values are the rows."""
    keys = pyarrow.nulls(len(table))
    return TablePairs(pyarrow.table({"key": keys, "value": table.to_struct_array()}))
