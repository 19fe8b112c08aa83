"""Chooses which columns of a Parquet file are dictionary-encoded.

By default pyarrow builds a dictionary for every column, and gives up only at 1 MB. For ids
and measurements that takes longer than the rest of the writing, and makes the file larger.
"""

import math
import random
import struct
from typing import Any

import pyarrow

from mapreduce.data.formats.arrow.columns import of_integers

MIN_ROWS = 1 << 13
"""The minimum number of rows for which sampling the columns saves more time than it costs."""
_SAMPLE_FACTOR = 8
"""The sample size is this factor times sqrt(rows).

Such a sample contains about 32 repeats if every value occurs twice in the column.
"""
_MIN_REPEATS = 32


def repeating_columns(table: Any) -> list[str] | bool:
    """Return pyarrow's `use_dictionary` option: the columns that repeat values, or True.

    `table` is the file's first row group. The sample is seeded, so equal rows give equal files.
    """
    kinds = table.schema.types
    rows = table.num_rows
    # Nested columns keep the default, because the option would have to name their leaves.
    if rows < MIN_ROWS or any(map(pyarrow.types.is_nested, kinds)):
        return True
    count = _SAMPLE_FACTOR * math.isqrt(rows)
    draws = struct.unpack(f"<{count}I", random.Random(0).randbytes(4 * count))
    sample = table.take(of_integers(sorted({draw % rows for draw in draws})))
    return [name for name in table.column_names if _repeats(sample[name])]


def _repeats(sample: Any) -> bool:
    try:
        return len(sample) - len(sample.unique()) >= _MIN_REPEATS
    except pyarrow.ArrowNotImplementedError:  # extension types, for example, don't support `unique`
        return True
