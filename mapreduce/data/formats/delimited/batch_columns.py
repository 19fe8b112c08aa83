"""A view of CSV records by column, whether they were read as rows or as a table."""

import itertools
from typing import Any

from mapreduce.data.formats.contract import Batch, TableBatch
from mapreduce.data.formats.wanted import ItemBatch

FieldName = str | int
"""The name of a field, or its index in a file without a header."""


def first_values(batch: Batch, count: int) -> dict[FieldName, Any]:
    """Return the values of each field in the first `count` records, as a tuple or an Arrow array.

    The batch is not consumed. Rows that don't fit their header are left out.
    """
    if isinstance(batch, ItemBatch):
        return dict(batch.table.slice(0, count).values.row())
    if isinstance(batch, TableBatch):
        return dict(zip(batch.table.column_names, batch.table.slice(0, count).columns))
    rows: list[Any] = [row for row in batch.part(0, count).values if not isinstance(row, bytes)]
    if rows and isinstance(rows[0], dict):
        return dict(zip(rows[0], zip(*map(dict.values, rows))))
    return dict(enumerate(itertools.zip_longest(*rows)))
