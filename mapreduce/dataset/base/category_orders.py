"""Finds ordered categories in a table whose rows become items without a batch in between."""

import contextlib
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.errors import JobError


def known_orders(table: Any) -> str:
    """The orders of a table's ordered categories, as a text of `mapreduce.api.known_types`."""
    if tabular.is_pandas(table):
        levels = getattr(table.index, "levels", [table.index])
        kinds = [*table.dtypes, *(level.dtype for level in levels)]
    else:
        kinds = getattr(getattr(table, "schema", None), "types", [])
    if not any(getattr(kind, "ordered", False) for kind in kinds):
        return ""
    with contextlib.suppress(ImportError, JobError):  # then no batch can have these columns
        from mapreduce.data.formats.arrow.row_tables import orders_of  # it needs pyarrow

        return orders_of(table)
    return ""
