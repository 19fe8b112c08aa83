"""Reads an aggregation's string keys as dictionaries, the form in which Parquet stores them.

This saves copying, validating and hashing the string of each row.
"""

from collections.abc import Collection
from typing import Any

import pyarrow
import pyarrow.compute

from mapreduce.data.formats.arrow.column_types import Schema, canonical, family, schema_of

MIN_ROWS = 1 << 13
"""The smallest row group for which dictionaries save more time than they cost."""
MAX_ROW_BYTES = 2
"""The most stored bytes per row, including the dictionary. Large dictionaries are read slowly."""
MAX_KEY_BYTES = 32
"""The longest string in a column that stays encoded, because memory budgets see only indexes."""


def choose(file: Any, groups: list[int], keys: Collection[str]) -> Schema:
    """Return the types of the `keys` that are repetitive strings in a file's row `groups`."""
    paths = [column.path for column in file.schema]
    kinds = schema_of(file.schema_arrow)
    chosen = {}
    for name in keys:
        if name in kinds and family(kinds[name]) == "text" and paths.count(name) == 1:
            chunks = [file.metadata.row_group(group).column(paths.index(name)) for group in groups]
            if _repeat_often(chunks):
                chosen[name] = canonical(kinds[name])
    return chosen


def decode_long(batch: Any, chosen: Schema) -> Any:
    """Decode the `chosen` columns of a record batch if any of them contains a long string."""
    if all(_is_short(batch[name].dictionary) for name in batch.schema.names if name in chosen):
        return batch
    columns = [
        column.dictionary.cast(chosen[name]).take(column.indices) if name in chosen else column
        for name, column in zip(batch.schema.names, batch.columns)
    ]
    return pyarrow.record_batch(columns, batch.schema.names)


def _repeat_often(chunks: list[Any]) -> bool:
    # pyarrow can't read the delta encodings as dictionaries.
    if any("DELTA" in encoding for chunk in chunks for encoding in chunk.encodings):
        return False
    rows: int = sum(chunk.num_values for chunk in chunks)
    size_bytes: int = sum(chunk.total_uncompressed_size for chunk in chunks)
    return rows >= MIN_ROWS * len(chunks) and size_bytes <= MAX_ROW_BYTES * rows


def _is_short(strings: Any) -> bool:
    longest: int | None = pyarrow.compute.max(pyarrow.compute.binary_length(strings)).as_py()
    return longest is not None and longest <= MAX_KEY_BYTES
