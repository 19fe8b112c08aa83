"""Converts between Arrow columns and NumPy arrays (*vectors*), usually without copying.

These functions work on buffers, because pyarrow's own conversions import pandas.
"""

from collections.abc import Iterator, Sequence
from typing import Any

import numpy
import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.formats.arrow.column_casts import item_type
from mapreduce.data.formats.arrow.column_types import family

Column = Any
"""A `pyarrow.Array`."""
Vector = Any
"""A `numpy.ndarray`."""


def vector_of(column: Column) -> Vector:
    """Return a column of booleans, numbers or times as a NumPy array, with 0 for nulls.

    The result may share memory with the column, so don't modify it. A decimal becomes a row
    of 32-bit digits in two's complement, least significant first.
    """
    if types.is_boolean(column.type):
        return vector_of(column.cast(pyarrow.uint8())).view(bool)
    kind = column.type
    width = column.type.byte_width
    letter = "f" if types.is_floating(kind) else "u" if types.is_unsigned_integer(kind) else "i"
    dtype = numpy.dtype(("<u4", width // 4) if types.is_decimal(kind) else f"<{letter}{width}")
    vector = numpy.frombuffer(column.buffers()[1] or b"", dtype, len(column), column.offset * width)
    if column.null_count:
        vector = vector.copy()
        vector[~validity_of(column)] = 0
    return vector


def validity_of(column: Column) -> Vector:
    return vector_of(column.is_valid())


def column_of(vector: Vector, is_valid: Vector | None = None, kind: Any = None) -> Column:
    """Convert a NumPy array to an Arrow column, with nulls where `is_valid` is False."""
    data = _bitmap(vector) if vector.dtype == bool else _buffer(vector)
    kind = pyarrow.from_numpy_dtype(vector.dtype) if kind is None else kind
    return pyarrow.Array.from_buffers(kind, len(vector), [_validity(is_valid), data])


def numbered(start: int, count: int) -> Column:
    return column_of(numpy.arange(start, start + count, dtype="int64"))


def lists_of(lengths: Vector, items: Vector, is_valid: Vector) -> Column:
    inner = column_of(items)
    kind = pyarrow.large_list(inner.type)
    buffers = [_validity(is_valid), _offsets(lengths)]
    return pyarrow.Array.from_buffers(kind, len(lengths), buffers, children=[inner])


def binaries_of(lengths: Vector, data: Vector) -> Column:
    buffers = [None, _offsets(lengths), _buffer(data)]
    return pyarrow.Array.from_buffers(pyarrow.large_binary(), len(lengths), buffers)


def _buffer(vector: Vector) -> Any:
    return pyarrow.py_buffer(numpy.ascontiguousarray(vector))


def _bitmap(flags: Vector) -> Any:
    return _buffer(numpy.packbits(flags, bitorder="little"))


def _validity(is_valid: Vector | None) -> Any:
    return None if is_valid is None or is_valid.all() else _bitmap(is_valid)


def _offsets(lengths: Vector) -> Any:
    return _buffer(numpy.concatenate([[0], lengths.cumsum(dtype="int64")]))


def starts_of(lengths: Vector) -> Vector:
    """Return the start index of each of several consecutive runs with these lengths."""
    return lengths.cumsum() - lengths


def take(columns: Sequence[Column], places: Vector) -> list[Column]:
    """Select the values at the indexes `places` from each column. Index -1 gives null."""
    places = numpy.asarray(places, "int64")
    indices = column_of(places, places >= 0)
    return [
        pyarrow.nulls(len(places))
        if type(column) is pyarrow.NullArray
        else pyarrow.compute.take(column, indices, boundscheck=False)
        for column in columns
    ]


# Sizes -------------------------------------------------------------------------------------------


def widths_of(columns: Sequence[Column], size: int) -> Vector:
    """Estimate each item's size in bytes. An average would mislead if a large item repeats."""
    # Put the scalar widths first, because they are cheaper to add than arrays.
    widths = sorted(map(_widths, columns), key=numpy.ndim)
    return numpy.broadcast_to(sum(widths, 1), size)


def _widths(column: Column) -> Vector | int:
    match family(column.type):
        case "text" | "bytes":
            return vector_of(pyarrow.compute.binary_length(column)) + 4
        case "struct":
            return sum(map(_widths, column.flatten()))
        case "map":
            return _widths(column.cast(pyarrow.list_(item_type(column.type))))
        case "list":
            lengths = vector_of(column.value_lengths()).astype("int64")
            if not numpy.ndim(of_items := _widths(column.flatten())):
                return lengths * of_items
            before = numpy.append(0, numpy.cumsum(of_items, dtype="int64"))
            return numpy.diff(before[lengths.cumsum()], prepend=0)
    return -(-column.nbytes // max(1, len(column)))


def portions(widths: Vector, budget_bytes: int) -> Iterator[slice]:
    """Yield slices of consecutive items whose sizes `widths` total about `budget_bytes`."""
    ends = widths.cumsum(dtype="int64")
    start = 0
    while start < len(widths):
        stop = int(ends.searchsorted(ends[start] + budget_bytes, "right"))
        yield slice(start, stop)
        start = stop
