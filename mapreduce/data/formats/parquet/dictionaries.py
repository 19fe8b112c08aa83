"""Chooses the columns of a Parquet file that get a dictionary.

pyarrow builds one for every column, and gives up only at 1 MB. For ids and measurements that takes
longer than the rest of the writing, and makes the file larger.
"""

import math
import random
import struct
from typing import Any

import pyarrow

from mapreduce.data.formats.arrow.columns import of_integers

LEAST_ROWS = 1 << 13
"""For fewer rows the choice would cost more than it saves."""
_SAMPLE_FACTOR = 8
"""Among 8 * sqrt(rows) random rows, about 32 repeat a value if each value occurs twice in all."""
_LEAST_REPEATS = 32


def repeating_columns(table: Any) -> list[str] | bool:
    """The option `use_dictionary`, from the first row group. The same for equal rows."""
    kinds = table.schema.types
    rows = table.num_rows
    if rows < LEAST_ROWS or any(map(pyarrow.types.is_nested, kinds)):  # whose leaves have the names
        return True
    count = _SAMPLE_FACTOR * math.isqrt(rows)
    draws = struct.unpack(f"<{count}I", random.Random(0).randbytes(4 * count))
    sample = table.take(of_integers(sorted({draw % rows for draw in draws})))
    return [name for name in table.column_names if _repeats(sample[name])]


def _repeats(sample: Any) -> bool:
    try:
        return len(sample) - len(sample.unique()) >= _LEAST_REPEATS
    except pyarrow.ArrowNotImplementedError:  # as for extension types
        return True
