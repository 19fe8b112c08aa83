"""Build Parquet files and time columns in memory."""

import io
from typing import Any

import pyarrow
import pyarrow.parquet


def file_of(*columns: Any, **options: Any) -> bytes:
    sink = io.BytesIO()
    names = [f"c{number}" for number in range(len(columns))]
    pyarrow.parquet.write_table(pyarrow.table(list(columns), names), sink, **options)
    return sink.getvalue()


def counts(kind: str, *numbers: int | None) -> Any:
    """Build an Arrow array of the time type `kind` from its underlying integers."""
    made = pyarrow.type_for_alias(kind)
    return pyarrow.array(numbers, f"int{made.bit_width}").view(made)
