"""Converts many small groups of rows to and from pandas data frames in bulk.

Integer and boolean columns have a different dtype if they contain a null. A group's dtypes
must not depend on its neighbours, so they can change from one group to the next.
"""

import itertools
from collections.abc import Iterator, Sequence
from datetime import date
from typing import Any

import numpy
import pandas  # type: ignore[import-untyped]
import pyarrow
from pyarrow import types

from mapreduce.data.formats.arrow.row_tables import frame_of
from mapreduce.data.formats.arrow.times import TimeRules

_NULLABLE = [f"{kind}{bits}" for kind in ("Int", "UInt") for bits in (8, 16, 32, 64)] + ["Float64"]
_EQUIVALENTS = {
    **{type(pandas.api.types.pandas_dtype(name)): numpy.dtype(name.lower()) for name in _NULLABLE},
    **dict.fromkeys([pandas.BooleanDtype, type(numpy.dtype(bool))], numpy.dtype(object)),
}
"""Maps a dtype class to a dtype with which `pandas.concat` combines it without loss."""
_MISSING = {type(None), type(pandas.NA), type(pandas.NaT)}
_SELF_CONTAINED = {str, bool, date}
"""Types whose Arrow type does not depend on the other values in a column."""


def frames_of(table: Any, sizes: Sequence[int], times: TimeRules) -> Iterator[Any]:
    """Split a table into data frames with the given numbers of rows, which must not be 0.

    >>> frames = frames_of(pyarrow.table({"n": [1, 2, None]}), [1, 2], TimeRules())
    >>> [frame.n.dtype.name for frame in frames]
    ['int64', 'Int64']
    """
    bounds = list(itertools.accumulate(sizes, initial=0))
    groups = list(itertools.starmap(slice, itertools.pairwise(bounds)))
    if len(groups) == 1 or any(map(types.is_nested, table.schema.types)):
        return (frame_of(table[rows], times) for rows in groups)
    whole = frame_of(table, times)
    unsteady = [at for at, column in enumerate(table.columns) if _dtype_depends_on_rows(column)]
    if not unsteady:
        return (whole.iloc[rows].reset_index(drop=True) for rows in groups)
    # Build one frame with both a nullable and a plain version of each integer or boolean
    # column that has nulls. Each group selects the plain version unless it contains a null.
    filled = {table.field(at).name: _filled(table.column(at)) for at in unsteady}
    both = pandas.concat([whole, pandas.DataFrame(filled)], axis=1)
    places = numpy.tile(numpy.arange(table.num_columns, dtype="i4"), (len(groups), 1))
    for of_filled, at in enumerate(unsteady, table.num_columns):
        is_full = numpy.logical_and.reduceat(table.column(at).is_valid().to_numpy(), bounds[:-1])
        places[is_full, at] = of_filled
    return (_renumbered(both.iloc[rows].take(picks, axis=1)) for rows, picks in zip(groups, places))


def _dtype_depends_on_rows(column: Any) -> bool:
    return bool(column.null_count and (types.is_integer(column.type) or column.type == "bool"))


def _filled(column: Any) -> Any:
    return column.fill_null(pyarrow.scalar(0).cast(column.type)).to_numpy()


def _renumbered(frame: Any) -> Any:
    frame.index = pandas.RangeIndex(len(frame))
    return frame


def kind_of(frame: Any) -> object:
    """Return a key that is equal for frames that can be converted together with no value changed.

    Arrow gives all objects in a column one type. So dicts would gain each other's fields, decimals
    each other's digits, and integers would become floats. Such a frame has a unique key.
    """
    dtypes = frame.dtypes.tolist()
    names = frame.columns.tolist()
    for name, dtype in zip(names, dtypes):
        if dtype == numpy.dtype(object):
            kinds = set(map(type, frame[name].to_numpy()))
            if not kinds - _MISSING <= _SELF_CONTAINED:
                return object()
    return names, [_EQUIVALENTS.get(type(dtype), dtype) for dtype in dtypes]
