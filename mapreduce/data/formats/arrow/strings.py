"""Helpers for Arrow string columns that avoid importing pandas.

Columns are built from buffers, because `pyarrow.array` imports pandas, as does any kernel
that is passed a Python value.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import Any

import pyarrow
import pyarrow.compute

from mapreduce.data.formats.arrow.columns import of_integers

Column = Any
"""A `pyarrow.Array`."""


def of_bytes(items: Sequence[bytes]) -> Column:
    offsets = of_integers(list(itertools.accumulate(map(len, items), initial=0)), 32)
    buffers = [None, offsets.buffers()[1], pyarrow.py_buffer(b"".join(items))]
    return pyarrow.Array.from_buffers(pyarrow.binary(), len(items), buffers)


def of_texts(texts: Sequence[Any]) -> Column:
    """Build a column from strings and Nones. Raises `UnicodeEncodeError` for a surrogate."""
    if None in texts:
        return pyarrow.array(texts, pyarrow.string())
    return of_bytes(list(map(str.encode, texts))).view(pyarrow.string())


def scalar(text: str) -> Any:
    return of_texts([text])[0]


def concatenate(*parts: Column | str, between: str = "") -> Column:
    """Join columns and constant strings row by row. A null part makes the result null."""
    arguments = (scalar(part) if isinstance(part, str) else part for part in (*parts, between))
    return pyarrow.compute.binary_join_element_wise(*arguments)


def content(column: Column) -> bytes:
    """Return the concatenated bytes of a string column. Nulls may add arbitrary bytes."""
    _, offsets, data = column.buffers()
    ends = memoryview(offsets).cast("i")
    return bytes(data[ends[column.offset] : ends[column.offset + len(column)]])


def replace(column: Column, mask: Column, kernel: Callable[[Column], Column]) -> Column:
    """Apply `kernel` to the values where `mask` is true, leaving the others unchanged."""
    if not mask.true_count:
        return column
    return pyarrow.compute.replace_with_mask(column, mask, kernel(column.filter(mask)))
