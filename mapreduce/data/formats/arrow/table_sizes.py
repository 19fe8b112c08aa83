"""Estimates the memory that Arrow tables need, for `mapreduce.data.batching`."""

from collections.abc import Iterator
from typing import Any

import pyarrow

from mapreduce.data import batching


def decoded_bytes(table: Any) -> int:
    """Estimate the size of a table or record batch with its dictionary columns expanded."""
    size_bytes = batching.array_bytes(table)
    for at, kind in enumerate(table.schema.types):
        if pyarrow.types.is_dictionary(kind):
            for chunk in getattr(table.column(at), "chunks", [table.column(at)]):
                values = chunk.dictionary
                size_bytes += len(chunk) * batching.array_bytes(values) // max(1, len(values))
    return size_bytes


def object_bytes(table: Any) -> int:
    """Estimate the memory that a table's rows need as Python objects."""
    values: int = table.num_rows * table.num_columns
    return decoded_bytes(table) + values * batching.OBJECT_BYTES


def for_objects(table: Any, count: int) -> Iterator[Any]:
    """Split a table into batches of at most `count` rows that fit in memory as objects."""
    rows = min(count, batching.fitting(table.num_rows, object_bytes(table)))
    return iter(table.to_batches(rows))
