"""Tells whether tasks have changed a result of `per_process`, as training changes a model.

Every object in the result counts, also those of libraries. A false alarm costs only another load,
so few things are left out: code, and the caches that a library fills when its object is just read.
"""

import array
import functools
import itertools
import logging
import marshal
import math
import random
import threading
import time
import warnings
import zlib
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any

from mapreduce.executor.warm import library_objects
from mapreduce.executor.warm.library_objects import Reader

_SCALARS = frozenset({type(None), bool, int, float, complex, str, bytes})
_COLLECTIONS = (list, tuple, set, frozenset, deque)
_OF_THE_PROCESS = (type, FunctionType, ModuleType, logging.Logger, threading.Thread)
_PICKLING = ("__reduce_ex__", "__reduce__", "__getstate__")
_FEW_PARTS = 200_000
"""So many are read whatever the time, so that small results don't depend on the machine's load."""
_BATCH = 1000
"""How many scalars are copied at a time."""


def digest(value: Any, classes: Collection[type], limit_s: float = math.inf) -> int | None:
    """A number that changes with what `value` holds. `classes` are the user's. None if that can't
    be told, as for an iterator, such as a file or a cursor, or not within the limit."""
    parts = _flattened(value, functools.cache(lambda kind: _reader(kind, kind in classes)))
    total, count, end = 0, 0, time.monotonic() + limit_s
    try:
        with warnings.catch_warnings(action="ignore"):
            while batch := list(itertools.islice(parts, _BATCH)):
                # Later versions of the format depend on reference counts.
                total = zlib.crc32(marshal.dumps(batch, 2), total)
                if (count := count + _BATCH) > _FEW_PARTS and time.monotonic() > end:
                    return None
    except Exception:  # any library's code has run
        return None
    return total


def _flattened(value: Any, reader_of: Callable[[type], Reader]) -> Iterator[Any]:
    """For each object its class and its parts: scalars themselves, other objects by a number."""
    objects, numbers = [value], {id(value): 0}
    for one in objects:  # the list grows, and keeps the ids from being used again
        yield [type(one).__name__]
        for part in reader_of(type(one))(one):
            if type(part) in _SCALARS:
                yield part
            else:
                if (number := numbers.setdefault(id(part), len(objects))) == len(objects):
                    objects.append(part)
                yield (number,)


def _reader(kind: type, is_users: bool) -> Reader:
    if kind in _SCALARS or issubclass(kind, _OF_THE_PROCESS):
        return lambda value: [id(value)]
    if kind is dict:
        return _items
    if kind in _COLLECTIONS:
        return iter
    if issubclass(kind, Iterator):
        raise TypeError(f"the position of a {kind.__name__} can't be seen")
    has_caches = not is_users and kind is not SimpleNamespace
    is_cache = functools.cache(lambda name: has_caches and library_objects.is_cache(kind, name))
    hidden = library_objects.reader_of(kind) or _hidden_reader(kind)
    return lambda value: itertools.chain(_attributes(value, is_cache), hidden(value))


def _items(value: dict[Any, Any]) -> Iterable[Any]:
    return itertools.chain(dict.keys(value), dict.values(value))


def _attributes(value: Any, is_cache: Callable[[str], bool]) -> Iterator[Any]:
    state: Any = object.__getstate__(value)  # its dict, or that and its slots
    for fields in filter(None, state if type(state) is tuple else [state]):
        for name, part in fields.items():
            if not is_cache(name):
                yield from (name, part)


def _hidden_reader(kind: type) -> Reader:
    """For what an object keeps in C, and not in attributes."""
    if issubclass(kind, dict):
        return _items
    if base := next((one for one in _COLLECTIONS if issubclass(kind, one)), None):
        return base.__iter__
    if issubclass(kind, random.Random):
        return random.Random.getstate
    if issubclass(kind, bytearray | array.array):
        return _memory
    methods = (vars(base).get(name) for base in kind.__mro__[:-1] for name in _PICKLING)
    # A method in Python is not asked: it may copy a whole index, or change its object.
    is_pickled_in_c = any(one and not isinstance(one, FunctionType) for one in methods)
    return _pickled if is_pickled_in_c or issubclass(kind, tuple(_SCALARS)) else _memory


def _pickled(value: Any) -> Iterable[Any]:
    """The arguments and the state from which pickle would make a copy."""
    try:
        return tuple(value.__reduce_ex__(5)[1:3])
    except (TypeError, ValueError, RuntimeError):  # the method only refuses
        return _memory(value)


def _memory(value: Any) -> Iterable[Any]:
    try:
        with memoryview(value) as memory:
            return [len(memory) if memory.readonly else zlib.crc32(memory)]
    except TypeError:  # it is no buffer, so only its replacement shows
        return [id(value)]
