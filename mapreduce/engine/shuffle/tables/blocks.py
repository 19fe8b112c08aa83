"""Serializes the Arrow tables of `map_table` as the content of shuffle blocks.

The format is an Arrow IPC stream (arrow.apache.org/docs/format/Columnar.html), with one of
these sets of columns:

    key, unfolded        pairs whose keys may repeat
    key, value           partial results of "sum", "min" or "max"
    key, count           partial results of "count"
    key, value, count    partial results of "mean": the sum and the number of values
"""

from typing import Any

import pyarrow

from mapreduce.data.formats.arrow import columns
from mapreduce.values.partials import Partial, exact_sums


def written(table: Any) -> bytes:
    """Serialize a table."""
    sink = pyarrow.BufferOutputStream()
    with pyarrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table.combine_chunks())
    return sink.getvalue().to_pybytes()  # type: ignore[no-any-return]


def read(content: bytes) -> Any:
    """Deserialize a table that `written` serialized."""
    with pyarrow.ipc.open_stream(content) as reader:
        return reader.read_all()


def as_objects(table: Any) -> tuple[list[Any], None, list[Any]]:
    """Convert a table to Python objects, in the (keys, counts, values) form of decoded blocks."""
    return columns.values(table["key"]), None, values_of(table)


def values_of(table: Any) -> list[Any]:
    """Return each row's value for a reducer. Partial counts and means become `Partial`s."""
    values, *counts = map(columns.values, table.columns[1:])
    match table.column_names[1:]:
        case ["count"]:
            return list(map(Partial, values))
        case ["value", "count"]:
            return [Partial(count, _as_floats(total)) for total, count in zip(values, *counts)]
        case _:
            return values


def _as_floats(total: int) -> tuple[float, ...]:
    """Return floats whose exact sum equals the 64-bit integer `total`."""
    nearest = int(float(total))
    return exact_sums([nearest, total - nearest])
