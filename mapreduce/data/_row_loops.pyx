# cython: language_level=3, infer_types=True, boundscheck=False, wraparound=False
"""Compiled loops over rows. `mapreduce.data.row_loops` documents their Python equivalents."""

from libc.stdint cimport uint8_t

from mapreduce.values.snapshots import IMMUTABLE

cdef extern from *:
    const unsigned long SOURCE_CHECKSUM  # setup.py defines it

source_checksum = SOURCE_CHECKSUM


def classes_of(values):
    cdef set classes = set()
    cdef object last = None
    for value in values:
        if type(value) is not last:
            last = type(value)
            classes.add(last)
    return classes


def has_plain_values(dict row not None):
    for value in row.values():
        if type(value) is str or type(value) is int or type(value) is float:
            continue
        if type(value) not in IMMUTABLE:
            return False
    return True


def alike_columns(list rows not None, list names not None):
    cdef tuple keys = tuple(names), columns = tuple([[] for _ in keys])
    cdef Py_ssize_t at
    for row in rows:  # the outer loop, so that each row is fetched from memory only once
        if type(row) is not dict or len(<dict>row) != len(keys):
            return None
        try:
            for at in range(len(keys)):
                (<list>columns[at]).append((<dict>row)[keys[at]])
        except KeyError:
            return None
    return dict(zip(keys, columns))


def opening_brackets(bytes text not None):
    cdef const uint8_t* data = text
    cdef size_t size = len(text), start, at, total = 0
    cdef uint8_t count  # a one-byte counter lets the compiler vectorize the inner loop
    for start in range(0, size, 128):
        count = 0
        for at in range(start, min(start + 128, size)):
            count += (data[at] == c"[") + (data[at] == c"{")
        total += count
    return total
