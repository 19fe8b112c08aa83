"""Columns of strings. They are made from buffers, because `pyarrow.array` first imports pandas, and
so does a kernel that gets a Python value."""

import itertools
from collections.abc import Callable, Sequence
from typing import Any

import pyarrow
import pyarrow.compute

from mapreduce.data.formats.arrow.columns import of_integers

Column = Any
"""An array of pyarrow."""


def of_bytes(items: Sequence[bytes]) -> Column:
    offsets = of_integers(list(itertools.accumulate(map(len, items), initial=0)), 32)
    buffers = [None, offsets.buffers()[1], pyarrow.py_buffer(b"".join(items))]
    return pyarrow.Array.from_buffers(pyarrow.binary(), len(items), buffers)


def of_texts(texts: Sequence[Any]) -> Column:
    """Each is a string or None. Raises `UnicodeEncodeError` for a surrogate."""
    if None in texts:
        return pyarrow.array(texts, pyarrow.string())
    return of_bytes(list(map(str.encode, texts))).view(pyarrow.string())


def scalar(text: str) -> Any:
    return of_texts([text])[0]


def concatenate(*parts: Column | str, between: str = "") -> Column:
    """For each row, its `parts` as one string; null if any of them is."""
    arguments = (scalar(part) if isinstance(part, str) else part for part in (*parts, between))
    return pyarrow.compute.binary_join_element_wise(*arguments)


def content(column: Column) -> bytes:
    """The bytes of all strings, one after another. A null may have any bytes."""
    _, offsets, data = column.buffers()
    ends = memoryview(offsets).cast("i")
    return bytes(data[ends[column.offset] : ends[column.offset + len(column)]])


def replace(column: Column, mask: Column, kernel: Callable[[Column], Column]) -> Column:
    """The column with what `kernel` makes of the values that `mask` chooses."""
    if not mask.true_count:
        return column
    return pyarrow.compute.replace_with_mask(column, mask, kernel(column.filter(mask)))
