"""Joins tables of pairs, in the order of `mapreduce.dataset.shuffles.joins`.

The join is computed on integer key codes and row indexes, and the values are fetched
afterwards. So values may have any type, and a result far larger than its inputs can be
produced in chunks.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy

import mapreduce.data.columnar.arrays as arrays
import mapreduce.data.columnar.vectors as vectors
from mapreduce.data.columnar.groups import Codes, Groups
from mapreduce.data.columnar.tables import Column, ItemLayout, ItemTable, Made, Same
from mapreduce.data.columnar.vectors import Vector, column_of, starts_of

ABSENT = Same(None)
"""The layout of a join side that is missing from every item of a result table."""
_PLACES_BYTES = 64
"""The working memory per result item for computing its row indexes."""


class _Side(NamedTuple):
    """One input of a join. A key group's row indexes are `order[start : start + size]`."""

    values: ItemTable
    order: Vector
    """The row indexes sorted by group, followed by a -1 at which empty groups start."""
    starts: Vector
    sizes: Vector

    @classmethod
    def of(cls, values: ItemTable, numbers: Vector, groups: int) -> "_Side":
        sizes = numpy.bincount(numbers, minlength=groups)
        order = numpy.append(Codes(numbers, groups).order(), [-1])
        return cls(values, order, numpy.where(sizes, starts_of(sizes), values.size), sizes)

    def widths(self) -> Vector:
        return numpy.append(vectors.widths_of(self.values.columns, self.values.size), [0])

    def layout_at(self, places: Vector) -> ItemLayout:
        is_present = places >= 0
        if not is_present.any():
            return ABSENT
        layout = self.values.take(places).layout
        return layout if is_present.all() else Made("optional", (column_of(is_present), layout))


def merge(
    rights: ItemTable, lefts: ItemTable, groups: Groups, how: str, block: int, budget_bytes: int
) -> Iterator[ItemTable]:
    """Join two tables of values, yielding pairs (key, (left, right)) in group order.

    `groups` covers the keys of `rights` followed by those of `lefts`. Within a group, the
    order is that of a block nested loop: each `block` left values meet each `block` right
    values.
    """
    right = _Side.of(rights, groups.numbers[: rights.size], groups.count)
    left = _Side.of(lefts, groups.numbers[rights.size :], groups.count)
    heights = numpy.maximum(left.sizes, how == "outer")
    widths = numpy.maximum(right.sizes, how != "inner")
    keys = groups.keys
    left_bytes = left.widths()
    right_bytes = right.widths()
    for group, number in _count_through(heights * widths, budget_bytes):
        down, across = _cell(number, heights[group], widths[group], block)
        at_left = left.order[left.starts[group] + down]
        at_right = right.order[right.starts[group] + across]
        for chunk in vectors.portions(left_bytes[at_left] + right_bytes[at_right], budget_bytes):
            chunk_keys = keys.take(group[chunk])
            both = left.layout_at(at_left[chunk]), right.layout_at(at_right[chunk])
            yield chunk_keys.with_layout((chunk_keys.layout, both))


def look_up(pairs: ItemTable, small: ItemTable, how: str, budget_bytes: int) -> Iterator[ItemTable]:
    """Join `pairs` with a small table into (key, (value, small value)), keeping their order."""
    groups = Groups(arrays.concatenate([small.keys, pairs.keys]))
    other = _Side.of(small.values, groups.numbers[: small.size], groups.count)
    return _matches(pairs, groups.numbers[small.size :], other, how, budget_bytes)


def _matches(
    pairs: ItemTable, numbers: Vector, other: _Side, how: str, budget_bytes: int
) -> Iterator[ItemTable]:
    counts = numpy.maximum(other.sizes, how != "inner")[numbers]
    # If each pair yields one result, as with a foreign key, the pairs need not be copied.
    is_one_each = bool((counts == 1).all())
    own_bytes = vectors.widths_of(() if is_one_each else pairs.columns, pairs.size)
    other_bytes = other.widths()
    for places, number in _count_through(counts, budget_bytes):
        at_other = other.order[other.starts[numbers[places]] + number]
        for chunk in vectors.portions(own_bytes[places] + other_bytes[at_other], budget_bytes):
            at = places[chunk]
            matched = pairs.slice(int(at[0]), int(at[-1]) + 1) if is_one_each else pairs.take(at)
            key, value = matched.pair()
            yield matched.with_layout((key, (value, other.layout_at(at_other[chunk]))))


def presence(side: ItemLayout, size: int, is_present: bool = True) -> Column:
    """Return a mask of the join results in which `side` is present, or else absent."""
    if type(side) is Made:
        return column_of(vectors.vector_of(side.parts[0]) == is_present)
    return column_of(numpy.full(size, (where_present(side) is not None) == is_present))


def where_present(side: ItemLayout) -> ItemLayout | None:
    """Return a join side's values, null where it is absent, or None if it is always absent."""
    if type(side) is Made:
        return side.parts[1]
    return None if type(side) is Same and side == ABSENT else side


def _count_through(counts: Vector, budget_bytes: int) -> Iterator[tuple[Vector, Vector]]:
    """Enumerate (i, j) for every j in `range(counts[i])`, as pairs of arrays in chunks.

    >>> [array.tolist() for array in next(_count_through(numpy.array([2, 0, 1]), 1000))]
    [[0, 0, 2], [0, 1, 0]]
    """
    ends = counts.cumsum()
    starts = ends - counts
    total = int(ends[-1])
    step = max(1, budget_bytes // _PLACES_BYTES)
    for start in range(0, total, step):
        stop = min(total, start + step)
        first, last = ends.searchsorted([start, stop - 1], "right")
        covered = slice(first, last + 1)
        lengths = numpy.minimum(ends[covered], stop) - numpy.maximum(starts[covered], start)
        places = numpy.arange(first, last + 1).repeat(lengths)
        yield places, numpy.arange(start, stop) - starts[places]


def _cell(number: Vector, height: Vector, width: Vector, block: int) -> tuple[Vector, Vector]:
    """Return the row and column of the `number`th cell of a grid traversed tile by tile.

    The grid is `height` by `width`, and the tiles are `block` by `block`.
    """
    if (widest := width.max()) <= block:
        return (number, 0) if widest == 1 else numpy.divmod(number, width)
    band, number = numpy.divmod(number, block * width)
    square, number = numpy.divmod(number, block * numpy.minimum(block, height - band * block))
    down, across = numpy.divmod(number, numpy.minimum(block, width - square * block))
    return band * block + down, square * block + across
