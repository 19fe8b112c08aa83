# cython: language_level=3, infer_types=True, boundscheck=False, wraparound=False
"""The compiled versions of the functions that `mapreduce.data.row_loops` documents."""

from cpython.object cimport PyTypeObject
from cpython.ref cimport Py_DECREF, Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM
from libc.stdint cimport uint8_t
from libc.string cimport strcmp, strdup

from itertools import islice

from mapreduce.values.snapshots import IMMUTABLE, snapshot

cdef extern from *:
    const unsigned long SOURCE_CHECKSUM  # setup.py defines it
    void Py_SET_TYPE(object instance, PyTypeObject* new)
    int PySys_AddAuditHook(void* hook, void* data) except -1
    void* PyInterpreterState_Get()

source_checksum = SOURCE_CHECKSUM

cdef object ABSENT = object()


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
        if not is_plain(value):
            return False
    return True


cdef inline bint is_plain(value) except -1:
    if type(value) is str or type(value) is int or type(value) is float:
        return True
    return type(value) in IMMUTABLE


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


def split_fields(dict row not None, tuple names not None, tuple kinds not None, Py_ssize_t count):
    if not 0 <= count <= len(names) == len(kinds):
        raise ValueError("names, kinds and count don't match")
    first = fields_between(row, names, kinds, 0, count)
    rest = None if first is None else fields_between(row, names, kinds, count, len(names))
    return None if rest is None else (first, rest)


cdef tuple fields_between(dict row, tuple names, tuple kinds, Py_ssize_t start, Py_ssize_t stop):
    cdef tuple values = PyTuple_New(stop - start)
    for at in range(start, stop):
        value = row.get(names[at], ABSENT)
        if value is ABSENT or type(value) not in <set?>kinds[at]:
            return None
        Py_INCREF(value)  # the next call steals a reference
        PyTuple_SET_ITEM(values, at - start, value)
    return values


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


def taken(pairs, count):
    cdef list batch = []
    for pair in islice(pairs, count):
        try:
            key, value = pair
        except (TypeError, ValueError):
            batch.append(pair)
            continue
        if type(pair) is tuple and is_plain(key) and is_plain_or_flat_tuple(value):
            batch.append(pair)
        else:
            batch.append(snapshot(pair))
    return batch


cdef inline bint is_plain_or_flat_tuple(value) except -1:
    if type(value) is not tuple:
        return is_plain(value)
    for part in <tuple>value:
        if not is_plain(part):
            return False
    return True


def class_changer(type old not None, type new not None):
    old().__class__ = new  # raises TypeError unless the layouts match, which C would not check

    def change_class(self):
        if type(self) is old:
            # Unlike an assignment to `__class__`, this does not call the audit hooks.
            Py_INCREF(new)
            Py_SET_TYPE(self, <PyTypeObject*>new)
            Py_DECREF(old)
        else:
            self.__class__ = new
        return self

    return change_class


cdef enum:
    MAX_EVENTS = 64
cdef char* audited_events[MAX_EVENTS]  # Not a list, because events outlast the interpreter.
cdef int audited_count = 0
cdef object audit_hook = None


cdef int filter_events(const char* event, void* arguments, void* interpreter) except -1:
    cdef int at
    for at in range(audited_count):
        if strcmp(event, audited_events[at]) == 0 and PyInterpreterState_Get() == interpreter:
            audit_hook(event.decode("ascii"), <object>arguments)
            break
    return 0


def audit(hook, str event not None):
    global audit_hook, audited_count
    cdef bytes name = event.encode("ascii")
    cdef char* copy = strdup(name) if audited_count < MAX_EVENTS else NULL
    if copy == NULL:
        raise MemoryError
    audited_events[audited_count] = copy
    audited_count += 1
    if audit_hook is None:
        audit_hook = hook
        PySys_AddAuditHook(<void*>filter_events, PyInterpreterState_Get())
