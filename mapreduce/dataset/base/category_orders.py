"""Preserves the category order of a table's ordered categoricals when its rows become items.

A column does not become categorical again if the batch contains a value that is not one of the
categories, if the sources disagree on the order, or if the column is a partition column.
"""

import contextlib
from typing import Any

from mapreduce.columns.known_types import Hint
from mapreduce.data.formats import tabular
from mapreduce.errors import JobError


def known_orders(table: Any) -> Hint:
    """Return the hint for a table's ordered categorical columns, which is empty if it has none."""
    if tabular.is_pandas(table):
        levels = getattr(table.index, "levels", [table.index])
        kinds = [*table.dtypes, *(level.dtype for level in levels)]
    else:
        kinds = getattr(getattr(table, "schema", None), "types", [])
    if not any(getattr(kind, "ordered", False) for kind in kinds):
        return Hint()
    with contextlib.suppress(ImportError, JobError):  # hints only matter if Arrow can use them
        from mapreduce.data.formats.arrow.row_tables import orders_of  # it needs pyarrow

        return orders_of(table)
    return Hint()
