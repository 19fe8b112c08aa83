"""Partitions a table's keys: the columnar version of `mapreduce.values.portable_hash`.

Both must give a key the same partition, because one task may process rows while another
processes tables. The hash is the CRC-32 of the key's serialized bytes, called its *form*.
"""

import functools
from zlib import crc32

import numpy
import pyarrow
import pyarrow.compute
from pyarrow import types

import mapreduce.data.columnar.vectors as vectors
from mapreduce.data.columnar.groups import Groups
from mapreduce.data.columnar.tables import Column, ItemLayout, ItemTable, Same
from mapreduce.data.columnar.vectors import Vector, binaries_of, vector_of
from mapreduce.data.formats.arrow.column_types import family
from mapreduce.values.portable_hash import written

_HASHED_KEYS = 1 << 14
"""The number of keys that are serialized for hashing at a time, to limit memory."""
_SHORT_BYTES = 40
"""The longest serialized key to hash with NumPy. For longer keys, calling zlib is faster."""


def partitions_of(keys: ItemTable, partitions: int) -> Vector:
    """Return the partition number of each key."""
    if _are_integers(keys.layout):
        hashes = _hashes_of_integers(vector_of(keys.layout).astype("int64", copy=False))
        if keys.layout.null_count:
            hashes[~vectors.validity_of(keys.layout)] = crc32(written(None))
    elif Groups(first := keys.slice(0, _HASHED_KEYS)).count == first.size:
        hashes = _hashes(keys)  # no key repeats in the sample, so skip deduplication
    else:
        groups = Groups(keys)
        hashes = _hashes(groups.keys)[groups.numbers]
    return (hashes % numpy.uint32(partitions)).astype("int64")


def _hashes(keys: ItemTable) -> Vector:
    forms = (_forms(some.layout, some.size) for some in keys.slices(_HASHED_KEYS))
    return numpy.concatenate(list(map(_checksums, forms)))


def _checksums(forms: Column) -> Vector:
    """Return the CRC-32 of each byte string. Short strings are vectorized: see `_terms`."""
    lengths = vector_of(pyarrow.compute.binary_length(forms))
    if not 0 < (longest := lengths.max()) <= _SHORT_BYTES:
        return numpy.fromiter(map(crc32, forms.to_pylist()), "uint32")
    _, offsets, content = forms.buffers()
    ends = numpy.frombuffer(offsets, "int64", len(forms), 8 * (forms.offset + 1))
    data = numpy.frombuffer(content, "uint8")
    sums = numpy.array([crc32(bytes(size)) for size in range(longest + 1)], "uint32").take(lengths)
    for distance in range(longest):
        digits = data.take(ends - (distance + 1), mode="clip") * (lengths > distance)
        sums ^= _terms(distance).take(digits)
    return sums


def _forms(layout: ItemLayout, size: int) -> Column:
    """Serialize each key to the same bytes as `portable_hash.written`."""
    if type(layout) is Same:
        return _repeat(written(layout.value), size)
    if type(layout) is tuple:
        parts = [_repeat(b"t", size)]
        for forms in (_forms(part, size) for part in layout):
            lengths = vector_of(pyarrow.compute.binary_length(forms)).astype(">u4")
            parts += binaries_of(numpy.full(size, 4), lengths.view("uint8")), forms
        return pyarrow.compute.binary_join_element_wise(*parts, _repeat(b"", 1)[0])
    if family(layout.type) == "text":
        forms = layout.cast(pyarrow.large_binary())
    elif _are_integers(layout):
        forms = _forms_of_integers(vector_of(layout).astype("int64"))
    else:
        groups = Groups(ItemTable.of(layout, size))
        [forms] = vectors.take([_binaries(list(map(written, groups.keys)))], groups.numbers)
    if layout.null_count:
        forms = pyarrow.compute.if_else(layout.is_valid(), forms, _repeat(written(None), 1)[0])
    return forms


def _binaries(values: list[bytes]) -> Column:
    lengths = numpy.fromiter(map(len, values), "int64")
    return binaries_of(lengths, numpy.frombuffer(b"".join(values), "uint8"))


def _repeat(value: bytes, size: int) -> Column:
    return binaries_of(numpy.full(size, len(value)), numpy.frombuffer(value * size, "uint8"))


# Integers ----------------------------------------------------------------------------------------
# An integer is serialized as the letter i and then as many big-endian bytes as it needs.


def _are_integers(layout: ItemLayout) -> bool:
    """Return whether `layout` is a column of integers that serialize to at most eight bytes."""
    if not isinstance(layout, pyarrow.Array) or not types.is_integer(layout.type):
        return False
    ends = pyarrow.compute.min_max(layout).as_py().values()
    return all(abs(end or 0) < 1 << 63 for end in ends)


def _lengths(integers: Vector) -> Vector:
    sizes = numpy.abs(integers)
    lengths = numpy.ones(len(integers), "uint8")
    for bits in range(7, int(sizes.max()).bit_length(), 8):
        lengths += sizes >= 1 << bits
    return lengths


def _forms_of_integers(integers: Vector) -> Column:
    lengths = _lengths(integers)
    forms = numpy.full((len(integers), 9), ord("i"), "uint8")
    forms[:, 1:] = integers.astype(">i8").view("uint8").reshape(-1, 8)
    is_kept = numpy.array([0, 8, 7, 6, 5, 4, 3, 2, 1]) <= lengths[:, None]
    return binaries_of(lengths + 1, forms[is_kept])


def _hashes_of_integers(integers: Vector) -> Vector:
    lengths = _lengths(integers)
    digits = integers.astype("<i8").view("uint8").reshape(-1, 8)
    hashes = numpy.array([crc32(b"i" + bytes(size)) for size in range(9)], "uint32").take(lengths)
    for distance in range(lengths.max()):
        hashes ^= _terms(distance).take(digits[:, distance] * (lengths > distance))
    return hashes


@functools.cache
def _terms(distance: int) -> Vector:
    """Return the CRC-32 contribution of each byte value at `distance` bytes from the end.

    CRC-32 is linear: a message's checksum is the checksum of as many zeros, XORed with one
    such term for each byte.
    """
    checksums = [crc32(bytes([byte]) + bytes(distance)) for byte in range(256)]
    return numpy.array([checksum ^ checksums[0] for checksum in checksums], "uint32")
