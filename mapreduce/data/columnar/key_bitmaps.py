"""Bitmaps that summarize a set of join keys: Bloom filters with one hash function.

Each key sets one bit. Different keys may share a bit, so only an unset bit proves anything:
that the key is not in the set.
"""

import functools
from collections.abc import Iterable

import numpy
import pyarrow
from pyarrow import types

import mapreduce.data.columnar.hashing as hashing
from mapreduce.data.columnar.tables import ItemLayout, ItemTable
from mapreduce.data.columnar.vectors import Vector, vector_of
from mapreduce.data.formats.arrow.column_types import family

INDEX_BITS = 23
"""A bitmap has 2**23 bits. These take 1 MiB, and so fit into the CPU cache."""
UNSUPPORTED = ""
"""The kind of the keys that a bitmap can't contain."""


def kind_of(pairs: ItemTable) -> str:
    """Describe the types of a table's keys. Equal keys of the same kind have the same bit.

    >>> ids, names = pyarrow.array([7]), pyarrow.array(["ann"])
    >>> kind_of(ItemTable.of(((ids, names), ids), 1))
    '(integer, string)'
    """
    return _kind(pairs.layout[0]) if type(pairs.layout) is tuple else UNSUPPORTED


def _kind(key: ItemLayout) -> str:
    if type(key) is tuple:
        kinds = list(map(_kind, key))
        return f"({', '.join(kinds)})" if kinds and all(kinds) else UNSUPPORTED
    if not isinstance(key, pyarrow.Array):
        return UNSUPPORTED
    if types.is_integer(key.type):
        return "integer"
    return "string" if family(key.type) == "text" else UNSUPPORTED


def build(tables: Iterable[ItemTable]) -> bytes:
    """Return the bitmap of the keys in tables of pairs. All keys must be of one kind."""
    flags = numpy.zeros(1 << INDEX_BITS, bool)
    for pairs in tables:
        flags[_indexes(pairs)] = True
    return numpy.packbits(flags, bitorder="little").tobytes()


def unite(bitmaps: Iterable[bytes]) -> bytes:
    vectors = (numpy.frombuffer(bitmap, "uint8") for bitmap in bitmaps)
    return bytes(functools.reduce(numpy.bitwise_or, vectors))


def possible_matches(pairs: ItemTable, bitmap: bytes) -> Vector:
    """Return the indexes of the pairs whose keys may be in a bitmap of the same kind."""
    indexes = _indexes(pairs)
    octets = numpy.frombuffer(bitmap, "uint8").take(indexes >> 3)
    bits = (octets >> (indexes.astype("uint8") & 7)) & 1
    return numpy.flatnonzero(bits.view(bool))


def _indexes(pairs: ItemTable) -> Vector:
    numbers = _numbers(pairs.pair()[0])
    # Fold the high bits in, because ids that contain a timestamp hardly differ in their low bits.
    folded = numbers ^ (numbers >> INDEX_BITS) ^ (numbers >> 2 * INDEX_BITS)
    return folded & ((1 << INDEX_BITS) - 1)


def _numbers(key: ItemLayout) -> Vector:
    """Hash each key to a 64-bit integer. Null is hashed too, because None matches None."""
    if type(key) is tuple:
        return functools.reduce(lambda a, b: a * 0x9E3779B1 + b, map(_numbers, key))
    if types.is_integer(key.type):
        return vector_of(key).astype("int64", copy=False)
    return hashing.partitions_of(ItemTable.of(key, len(key)), 1 << INDEX_BITS)
