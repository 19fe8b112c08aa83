"""Which keys of a table are equal, and their order: that of
`mapreduce.values.canonical.comparable`.

Arrow's own rules differ for nulls, NaN and -0.0. So each key becomes an integer, its *code*: equal
keys have equal codes, and lesser keys lesser ones. All else is arithmetic on codes.
"""

import functools
import itertools
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy
import pyarrow.compute
from pyarrow import types

from mapreduce.data.columnar.tables import Column, ItemTable, Same
from mapreduce.data.columnar.vectors import Vector, column_of, starts_of, validity_of, vector_of

Directions = Iterable[bool] | None
"""For each part of a key, True if it descends. None: any order will do."""
ASCENDING = itertools.repeat(False)
DESCENDING = itertools.repeat(True)

_SPAN_LIMIT = 1 << 62
_PLACES_PER_ROW = 4
"""Codes that are this close together index an array, which is faster than to sort or hash them."""
_EARLY_ROWS = 32
"""Mostly each group begins within so many times as many rows as there are groups."""
_SAMPLE_ROWS = 1 << 14
"""So many rows show whether values repeat."""
_GREATEST = numpy.iinfo("int64").max


class Codes(NamedTuple):
    """Integers of 64 bits, from 0 to below `span`."""

    numbers: Vector
    span: int
    is_dense: bool = False
    """True if each of these is known to occur."""
    former: Vector | None = None
    """After `dense` has closed gaps, the code that each of these was before."""

    def order(self) -> Vector:
        """The places of the codes from the least on. Equal ones keep their order."""
        size = len(self.numbers)
        bits = size.bit_length()
        if self.span <= 1 << 8:
            return self.numbers.astype("uint8").argsort(kind="stable")  # a radix sort
        if self.span << bits > _SPAN_LIMIT:
            order = self.numbers.argsort()  # which is stable if no two codes are equal
            return order if numpy.diff(self.numbers[order]).all() else self.dense().order()
        # With its place in the lowest bits each code is unique, so the fastest sort is stable.
        packed = self.numbers << bits | numpy.arange(size)
        packed.sort()
        return packed & ((1 << bits) - 1)

    def dense(self) -> "Codes":
        """Codes of the same order without gaps."""
        if self.is_dense:
            return self
        if self.span > _PLACES_PER_ROW * len(self.numbers):
            return _ranks(self.numbers)
        is_used = numpy.zeros(self.span, bool)
        is_used[self.numbers] = True
        used = numpy.flatnonzero(is_used)
        numbers = self.numbers
        if len(used) < self.span:
            ranks = numpy.empty(self.span, "int32")
            ranks[used] = numpy.arange(len(used), dtype="int32")
            numbers = ranks.take(numbers).astype("int64")
        return Codes(numbers, len(used), is_dense=True, former=used)

    def reverse(self) -> "Codes":
        return Codes(self.span - 1 - self.numbers, self.span, self.is_dense)

    def then(self, other: "Codes") -> "Codes":
        """The codes of pairs."""
        if self.span * other.span > _SPAN_LIMIT:
            return self.dense().then(other.dense())
        return Codes(self.numbers * other.span + other.numbers, self.span * other.span)


def codes_of(keys: ItemTable, directions: Directions) -> Codes:
    """For keys that are values or flat tuples."""
    parts = keys.layout if type(keys.layout) is tuple else (keys.layout,)
    each = []
    for part, descends in zip(parts, directions or ASCENDING):
        if type(part) is not Same:
            codes = codes_of_column(part, is_ordered=directions is not None)
            each.append(codes.reverse() if descends else codes)
    return functools.reduce(Codes.then, each or [Codes(numpy.zeros(keys.size, "int64"), 1)])


def codes_of_column(column: Column, *, is_ordered: bool = True) -> Codes:
    if column.null_count == len(column):
        return Codes(numpy.zeros(len(column), "int64"), 1)
    if column.null_count:
        valid = codes_of_column(column.drop_null(), is_ordered=is_ordered)
        numbers = numpy.zeros(len(column), "int64")
        numbers[validity_of(column)] = valid.numbers + 1
        return Codes(numbers, valid.span + 1)
    if types.is_primitive(column.type) and not types.is_fixed_size_binary(column.type):
        return _of_numbers(vector_of(column))
    return _by_hashing(column, is_ordered=is_ordered)


def _by_hashing(column: Column, *, is_ordered: bool) -> Codes:
    encoded = column.dictionary_encode()
    places = vector_of(encoded.indices)
    span = len(encoded.dictionary)
    if not is_ordered:
        return Codes(places.astype("int64"), span, is_dense=True)
    ranks = numpy.empty(span, "int64")
    ranks[vector_of(pyarrow.compute.sort_indices(encoded.dictionary))] = numpy.arange(span)
    return Codes(ranks.take(places), span, is_dense=True)


def _of_numbers(numbers: Vector) -> Codes:
    if numbers.dtype.kind == "f":
        # The bits of a float are a sign and a magnitude, and magnitudes sort like integers.
        bits = numpy.where(numpy.isnan(numbers), numpy.nan, numbers).astype("float64").view("int64")
        numbers = numpy.where(bits < 0, -(bits & _GREATEST), bits)
    least = int(numbers.min())
    greatest = int(numbers.max())
    if greatest - least >= _SPAN_LIMIT or greatest > _GREATEST:
        return _ranks(numbers)
    return Codes(numbers.astype("int64", copy=False) - least, greatest - least + 1)


def _ranks(numbers: Vector) -> Codes:
    """A hash table beats a sort while it fits into the processor's caches."""
    if 2 * len(column_of(numbers[:_SAMPLE_ROWS]).unique()) < min(len(numbers), _SAMPLE_ROWS):
        return _by_hashing(column_of(numbers), is_ordered=True)
    different, ranks = numpy.unique(numbers, return_inverse=True)
    return Codes(ranks, len(different), is_dense=True)


def _are_integers(keys: ItemTable) -> bool:
    column = keys.layout
    is_whole = isinstance(column, pyarrow.Array) and not column.null_count
    return is_whole and types.is_integer(column.type)


class Groups:
    """The groups of equal keys in a table that is not empty, numbered in the order of the keys.

    >>> groups = Groups(ItemTable.of(pyarrow.array([2.5, -0.0, None, 0.0]), 4), ASCENDING)
    >>> groups.numbers.tolist(), list(groups.keys)
    ([2, 1, 0, 1], [None, -0.0, 2.5])
    """

    def __init__(self, keys: ItemTable, directions: Directions = None) -> None:
        self._keys = keys
        codes = codes_of(keys, directions).dense()
        self.numbers, self.count = codes.numbers, codes.span
        """The group of each row, and the number of groups."""
        self._distances = codes.former if directions is None and _are_integers(keys) else None
        """Of each group's key from the least one. They spare the search for first rows."""

    @functools.cached_property
    def sizes(self) -> Vector:
        return numpy.bincount(self.numbers, minlength=self.count)

    @functools.cached_property
    def firsts(self) -> Vector:
        """The place of each group's first row."""
        size = len(self.numbers)
        if (early := _EARLY_ROWS * self.count) < size:
            firsts = self.first_of(numpy.arange(early))
            if firsts.min() >= 0:
                return firsts
        return self.first_of(numpy.arange(size))

    @property
    def keys(self) -> ItemTable:
        """The first key of each group."""
        if self._distances is None:
            return self._keys.take(self.firsts)
        column = self._keys.layout
        least = column[0].as_py() - int(self._distances[self.numbers[0]])
        return ItemTable.of(column_of(self._distances + least).cast(column.type), self.count)

    def first_of(self, places: Vector) -> Vector:
        """For each group, the first of some ascending places that is in it; -1 if none is."""
        numbers = self.numbers if len(places) == len(self.numbers) else self.numbers[places]
        firsts = numpy.full(self.count, -1)
        firsts[numbers[::-1]] = places[::-1]  # the last assignment stays
        return firsts

    def order(self) -> Vector:
        """The places of all rows, group by group."""
        if self.count == len(self.numbers):
            return self.firsts
        return Codes(self.numbers, self.count).order()

    def largest(self) -> tuple[object, int]:
        """The key with the most rows, and their number."""
        group = self.sizes.argmax()
        return self._keys.item(int((self.numbers == group).argmax())), int(self.sizes[group])


def divide(table: ItemTable, numbers: Vector, span: int) -> Iterator[tuple[int, ItemTable]]:
    """Each of the `numbers` that occurs, with the items that have it."""
    ordered = table.take(Codes(numbers, span).order())  # a column stays in the cache meanwhile
    sizes = numpy.bincount(numbers, minlength=span)
    for number, (start, size) in enumerate(zip(starts_of(sizes).tolist(), sizes.tolist())):
        if size:
            yield number, ordered.slice(start, start + size)


def first_pairs(pairs: ItemTable) -> ItemTable:
    """The first pair of each key."""
    groups = Groups(pairs.keys)
    return pairs if groups.count == pairs.size else pairs.take(groups.firsts)


def largest(keys: ItemTable, count: int) -> Vector:
    """The places of the `count` largest keys, as from `heapq.nlargest`."""
    numbers, span, *_ = codes_of(keys, DESCENDING)
    last = min(count, keys.size) - 1
    candidates = numpy.flatnonzero(numbers <= numpy.partition(numbers, last)[last])
    return candidates[Codes(numbers[candidates], span).order()[:count]]
