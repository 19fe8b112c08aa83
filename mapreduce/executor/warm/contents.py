"""Tells whether tasks have changed a result of `per_process`, as training changes a model.

Every object in the result counts, also those of libraries. Only code is left out, and the caches
that a library fills when its object is just read. An object that keeps state in C and does not show
it makes the whole result uncheckable: a false alarm costs only another load.
"""

import copyreg
import functools
import gc
import itertools
import logging
import marshal
import math
import struct
import threading
import time
import warnings
import zlib
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from types import FunctionType, MemberDescriptorType, ModuleType, SimpleNamespace
from typing import Any

from mapreduce.executor.warm import library_objects
from mapreduce.executor.warm.library_objects import Reader

SCALARS = frozenset({type(None), bool, int, float, complex, str, bytes})
_COLLECTIONS = (list, tuple, set, frozenset, deque)
_OF_THE_PROCESS = (type, ModuleType, logging.Logger, threading.Thread)
_PICKLING = ("__reduce_ex__", "__reduce__", "__getstate__")
_POINTER_BYTES = struct.calcsize("P")
_FEW_PARTS = 200_000
"""So many are read whatever the time, so that small results don't depend on the machine's load."""
_BATCH = 1000
"""How many scalars are copied at a time."""


class Uncheckable(Exception):
    """Nothing would show that a result is no longer right. The text tells the user why."""


def digest(value: Any, classes: Collection[type], limit_s: float = math.inf) -> int:
    """A number that changes with what `value` holds. `classes` are the user's. Raises
    `Uncheckable`."""
    parts = _flattened(value, functools.cache(lambda kind: _reader(kind, kind in classes)))
    total, count, end = 0, 0, time.monotonic() + limit_s
    with warnings.catch_warnings(action="ignore"):
        while batch := list(itertools.islice(parts, _BATCH)):
            try:
                # Later versions of the format depend on reference counts.
                total = zlib.crc32(marshal.dumps(batch, 2), total)
            except (MemoryError, ValueError) as error:  # a scalar must have less than 2 GiB
                raise Uncheckable("its result is too large to be checked for changes") from error
            if (count := count + _BATCH) > _FEW_PARTS and time.monotonic() > end:
                raise Uncheckable("checking its result for changes would take too long")
    return total


def _flattened(value: Any, reader_of: Callable[[type], Reader]) -> Iterator[Any]:
    """For each object its class and its parts: scalars themselves, other objects by a number."""
    objects, numbers = [value], {id(value): 0}
    for one in objects:  # the list grows, and keeps the ids from being used again
        yield [(kind := type(one)).__name__]
        try:
            for part in reader_of(kind)(one):
                if type(part) in SCALARS:
                    yield part
                else:
                    if (number := numbers.setdefault(id(part), len(objects))) == len(objects):
                        objects.append(part)
                    yield (number,)
        except Exception as error:  # any library's code has run
            name = f"{kind.__module__}.{kind.__name__}".removeprefix("builtins.")
            raise Uncheckable(f"the {name} in its result can't be checked for changes") from error


def _reader(kind: type, is_users: bool) -> Reader:
    if kind in SCALARS or issubclass(kind, _OF_THE_PROCESS):
        return lambda value: [id(value)]
    if kind is FunctionType:
        return _closure
    if kind is dict:
        return _items
    if kind in _COLLECTIONS:
        return iter
    if issubclass(kind, Iterator):
        raise TypeError("its position can't be seen")
    is_plain = is_users or kind is SimpleNamespace
    counts = functools.cache(lambda name: is_plain or library_objects.counts(kind, name))
    hidden = library_objects.reader_of(kind) or _hidden_reader(kind)
    return lambda value: itertools.chain(_attributes(value, counts), hidden(value))


def _closure(function: FunctionType) -> Iterable[Any]:
    return id(function), function.__dict__, *gc.get_referents(*function.__closure__ or ())


def _items(value: dict[Any, Any]) -> Iterable[Any]:
    return itertools.chain(dict.keys(value), dict.values(value))


def _attributes(value: Any, counts: Callable[[str], bool]) -> Iterator[Any]:
    state: Any = object.__getstate__(value)  # its dict, or that and its slots
    for fields in filter(None, state if type(state) is tuple else [state]):
        for name, part in fields.items():
            if counts(name):
                yield from (name, part)


def _hidden_reader(kind: type) -> Reader:
    """For what an object keeps in C, and not in attributes."""
    if issubclass(kind, dict):
        return _items
    if base := next((one for one in _COLLECTIONS if issubclass(kind, one)), None):
        return base.__iter__
    if isinstance(getattr(kind, "__del__", None), FunctionType):
        raise TypeError("it owns something outside of Python, perhaps by a mere number")
    if not _has_fields_in_c(kind):
        return lambda _: ()
    methods = (vars(base).get(name) for base in kind.__mro__[:-1] for name in _PICKLING)
    # A method in Python is not asked: it may leave out just the part that is in C.
    is_pickled_in_c = any(one and not isinstance(one, FunctionType) for one in methods)
    if is_pickled_in_c or kind in copyreg.dispatch_table or issubclass(kind, tuple(SCALARS)):
        return _pickled
    raise TypeError("it does not show its state")


def _has_fields_in_c(kind: type) -> bool:
    """True if its objects are larger than their attributes need. pickle has the same test."""
    spaces = (vars(base) for base in kind.__mro__ if "__slots__" in vars(base))
    slots = sum(type(one) is MemberDescriptorType for space in spaces for one in space.values())
    pointers = slots + (kind.__dictoffset__ > 0) + (kind.__weakrefoffset__ > 0)
    return kind.__basicsize__ > object.__basicsize__ + pointers * _POINTER_BYTES


def _pickled(value: Any) -> Iterable[Any]:
    """The name, or the arguments, state and items, from which pickle would make a copy."""
    attributes = getattr(value, "__dict__", {})  # Cython repeats them, with their caches
    reduce = copyreg.dispatch_table.get(type(value))
    reduced = reduce(value) if reduce else value.__reduce_ex__(5)
    if isinstance(reduced, str):
        return [reduced]
    _, arguments, state, *items = (*reduced, None)[:5]
    parts = (one for one in (state if type(state) is tuple else [state]) if one is not attributes)
    return itertools.chain([arguments], parts, *filter(None, items))
