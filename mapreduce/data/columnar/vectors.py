"""Between the columns of Arrow and the vectors of numpy, mostly without a copy.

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
"""An array of pyarrow."""
Vector = Any
"""An array of numpy."""


def vector_of(column: Column) -> Vector:
    """The booleans, numbers or times of a column, with 0 for a null. Don't change them. A decimal
    is a row of 32-bit digits in two's complement, the lowest first."""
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
    """The reverse of `vector_of`."""
    data = _bitmap(vector) if vector.dtype == bool else _buffer(vector)
    kind = pyarrow.from_numpy_dtype(vector.dtype) if kind is None else kind
    return pyarrow.Array.from_buffers(kind, len(vector), [_validity(is_valid), data])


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
    """Where each of some consecutive runs begins."""
    return lengths.cumsum() - lengths


def take(columns: Sequence[Column], places: Vector) -> list[Column]:
    """The values at `places`; null for -1."""
    places = numpy.asarray(places, "int64")
    indices = column_of(places, places >= 0)
    return [pyarrow.compute.take(column, indices, boundscheck=False) for column in columns]


# Sizes -------------------------------------------------------------------------------------------


def widths_of(columns: Sequence[Column], size: int) -> Vector:
    """About the bytes of each item. An average would not do where a large item is repeated."""
    widths = sorted(map(_widths, columns), key=numpy.ndim)  # numbers add up faster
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
    """Consecutive items with these `widths`, about `budget_bytes` at a time."""
    ends = widths.cumsum(dtype="int64")
    start = 0
    while start < len(widths):
        stop = int(ends.searchsorted(ends[start] + budget_bytes, "right"))
        yield slice(start, stop)
        start = stop
