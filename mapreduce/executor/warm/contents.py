"""Tells whether tasks have changed a result of `per_process`, such as a set of seen items.

Only Python's containers, arrays, random generators and the user's own objects count. Other objects
of libraries are not entered: they have caches that change with every call.
"""

import pickle
import random
import zlib
from collections import deque
from collections.abc import Collection, Iterator
from types import SimpleNamespace
from typing import Any

ARRAY_BYTES = 64 << 20
"""Larger arrays would take too long to compare."""
_SCALARS = frozenset({type(None), bool, int, float, str, bytes})


def digest(value: Any, classes: Collection[type]) -> int | None:
    """A number that changes with what `value` holds. `classes` are the user's. None if it holds an
    iterator, such as a file or a cursor, whose position can't be seen."""
    total, seen, todo = 0, {id(value)}, [value]
    while todo:
        if isinstance(one := todo.pop(), Iterator):
            return None
        parts = _parts(one, classes)
        others = {id(part): part for part in parts if type(part) not in _SCALARS}
        total = hash((total, *others, *(part for part in parts if type(part) in _SCALARS)))
        todo += (part for name, part in others.items() if name not in seen)
        seen.update(others)
    return total


def _parts(value: Any, classes: Collection[type]) -> list[Any]:
    kind, parts = type(value), list[Any]()
    if issubclass(kind, dict):
        parts += *dict.keys(value), *dict.values(value)
    elif issubclass(kind, list | tuple | set | frozenset | deque):
        parts += value
    elif kind is bytearray or (kind.__name__ == "ndarray" and value.nbytes <= ARRAY_BYTES):
        parts.append(zlib.crc32(value if kind is bytearray else value.tobytes()))
    elif issubclass(kind, random.Random):
        parts.append(hash(random.Random.getstate(value)))
    elif str(kind.__module__).startswith("numpy.random."):
        parts.append(pickle.dumps(value))
    if kind in classes or kind is SimpleNamespace:
        state: Any = object.__getstate__(value)  # its dict, or that and its slots
        for fields in filter(None, state if type(state) is tuple else [state]):
            parts += *fields, *fields.values()
    return parts
