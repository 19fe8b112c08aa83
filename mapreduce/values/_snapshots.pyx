# cython: language_level=3, infer_types=True, auto_pickle=False
# cython: boundscheck=False, wraparound=False
"""The compiled version of `mapreduce.values.snapshots.snapshot`, which documents the rules."""

cimport cython
from cpython.dict cimport PyDict_Next
from cpython.list cimport PyList_GET_ITEM
from cpython.object cimport Py_TYPE, PyObject, PyObject_GenericSetAttr, PyTypeObject

cdef extern from *:
    const unsigned long SOURCE_CHECKSUM  # setup.py defines it
    Py_ssize_t Py_REFCNT(PyObject* value)
    object PyType_GenericAlloc(PyTypeObject* kind, Py_ssize_t items)

source_checksum = SOURCE_CHECKSUM

cdef enum:
    MAX_DEPTH = 32  # limits the recursion
    # A part is referred to by its container and by the container's shallow copy. Only a part
    # with more references can occur twice in a value, so other parts are left out of the memo.
    USUAL_REFERENCES = 2

cdef enum:
    SHARED, NAMED_TUPLE, IN_DICT, IN_SLOTS, OPAQUE

cdef object NEEDS_PICKLE = object()
cdef object new_tuple = tuple.__new__
cdef object state_of = getattr(object, "__getstate__")


@cython.final
cdef class Copier:
    """Provides `snapshot`. The rules are arguments, because their module imports this one."""

    cdef set immutable
    cdef object layout_of, by_pickle
    cdef object last_class
    cdef tuple last_layout

    def __cinit__(self, set immutable not None, layout_of, by_pickle):
        self.immutable = immutable
        self.layout_of = layout_of
        self.by_pickle = by_pickle

    def snapshot(self, value):
        return self.separate(value, 0)

    cdef inline bint is_plain(self, value) except -1:
        if type(value) is str or type(value) is int or type(value) is float:
            return True
        return type(value) is not dict and type(value) in self.immutable

    cdef inline bint is_flat_tuple(self, value) except -1:
        if type(value) is not tuple:
            return False
        for part in <tuple>value:
            if not self.is_plain(part):
                return False
        return True

    cdef separate(self, value, int depth):
        if self.is_plain(value) or self.is_flat_tuple(value):
            return value
        if type(value) is tuple and depth < MAX_DEPTH:
            parts = [self.separate(part, depth + 1) for part in <tuple>value]
            return value if are_same(parts, value) else tuple(parts)
        copy = self.rebuilt(value, {}, depth)
        return self.by_pickle(value) if copy is NEEDS_PICKLE else copy

    cdef inline part(self, PyObject* borrowed, dict memo, int depth):
        cdef bint may_recur = Py_REFCNT(borrowed) > USUAL_REFERENCES
        value = <object>borrowed
        if self.is_plain(value) or self.is_flat_tuple(value):
            return value
        if not may_recur:
            return self.rebuilt(value, memo, depth + 1)
        address = <object><size_t>borrowed
        known = memo.get(address)
        if known is None:
            known = memo[address] = self.rebuilt(value, memo, depth + 1), value
        return (<tuple>known)[0]

    cdef rebuilt(self, value, dict memo, int depth):
        if depth >= MAX_DEPTH:
            return NEEDS_PICKLE
        if type(value) is dict:
            return self.filled_dict((<dict>value).copy(), memo, depth)
        if type(value) is list:
            return self.filled_list((<list>value)[:], memo, depth)
        if type(value) is tuple:
            return self.of_tuple(value, memo, depth)
        if type(value) is bytearray:
            return value.copy()
        if type(value) is set or type(value) is frozenset:
            parts = list(value)
            copies = self.filled_list(parts[:], memo, depth)
            return value.copy() if are_same(copies, parts) else NEEDS_PICKLE
        return self.of_object(value, memo, depth)

    cdef filled_list(self, list copy, dict memo, int depth):
        for at in range(len(copy)):
            part = self.part(PyList_GET_ITEM(copy, at), memo, depth)
            if part is NEEDS_PICKLE:
                return part
            copy[at] = part
        return copy

    cdef filled_dict(self, dict copy, dict memo, int depth):
        cdef PyObject* name
        cdef PyObject* original
        cdef Py_ssize_t at = 0
        while PyDict_Next(copy, &at, &name, &original):
            part = self.part(name, memo, depth)
            if <PyObject*>part != name:
                return NEEDS_PICKLE
            part = self.part(original, memo, depth)
            if part is NEEDS_PICKLE:
                return part
            if <PyObject*>part != original:
                copy[<object>name] = part
        return copy

    cdef of_tuple(self, value, dict memo, int depth):
        parts = self.filled_list(list(value), memo, depth)
        if parts is NEEDS_PICKLE:
            return parts
        return value if are_same(parts, value) else new_tuple(type(value), parts)

    cdef of_object(self, value, dict memo, int depth):
        if type(value) is not self.last_class:
            layout = <tuple>self.layout_of(type(value))
            self.last_class, self.last_layout = type(value), layout
        layout = self.last_layout
        cdef int form = layout[0]
        cdef bint is_frozen = layout[1], has_hooks = layout[2]
        if form == SHARED:
            return value
        if form == NAMED_TUPLE:
            return self.of_tuple(value, memo, depth)
        if form == OPAQUE:
            return NEEDS_PICKLE
        attributes = value.__dict__ if form == IN_DICT else (state_of(value) or (None, {}))[1]
        if type(attributes) is not dict:
            return NEEDS_PICKLE
        copies = self.part(<PyObject*>attributes, memo, depth)
        if copies is NEEDS_PICKLE:
            return copies
        if is_frozen and have_same_values(copies, attributes):
            return value
        if has_hooks:
            return NEEDS_PICKLE
        copy = PyType_GenericAlloc(Py_TYPE(value), 0)
        if form == IN_DICT:
            # With PyObject_GenericSetDict, Python 3.13.0 would not find the attributes.
            PyObject_GenericSetAttr(copy, "__dict__", copies)
        else:
            for name, part in (<dict>copies).items():
                PyObject_GenericSetAttr(copy, name, part)
        return copy


cdef bint are_same(copies, originals) except -1:
    cdef Py_ssize_t at = 0
    if copies is NEEDS_PICKLE:
        return False
    for original in originals:
        if at == len(<list>copies) or (<list>copies)[at] is not original:
            return False
        at += 1
    return True


cdef bint have_same_values(dict copies, dict originals) except -1:
    for name, original in originals.items():
        if copies.get(name) is not original:
            return False
    return True
