"""Finds references to the user's code in a `per_process` result. Each run reloads that code."""

import gc
import itertools
from collections import Counter
from collections.abc import Iterator, Set
from enum import Enum
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.shipping.ownership import is_own

_CODE = (type, FunctionType, ModuleType)
_HAS_REFERENCES = 1 << 14
"""Py_TPFLAGS_HAVE_GC: the garbage collector can list what such a type's objects refer to."""


def instances(value: Any, classes: list[type], constants: list[object]) -> list[Any] | None:
    """Return the instances of the user's `classes` that a result contains.

    Returns None if the result refers to anything else from this run's code, which a later run
    would not recognise: a class itself, a function, an enum member, an instance of an
    unlisted user class, or one of `constants`.
    """
    candidates: list[Any] = []
    references = Counter[type]()
    markers = set(map(id, constants))
    for level, kinds in _levels(value):
        own = {kind for kind in kinds if is_users(kind)}
        if not own.issubset(classes) or any(issubclass(kind, Enum) for kind in own):
            return None
        if markers and not markers.isdisjoint(map(id, level)):
            return None
        references.update(_of_kinds(level, {kind for kind in kinds if issubclass(kind, _CODE)}))
        candidates += _of_kinds(level, own)
    instances = list({id(obj): obj for obj in candidates}.values())
    references.subtract(map(type, instances))  # ignore each instance's reference to its class
    return None if any(is_users(code) for code in +references) else instances


def is_users(code: Any) -> bool:
    from mapreduce.engine.usercode.fingerprints import origins

    if isinstance(code, type):
        module = str(code.__module__)  # pybind11 classes name a module that does not exist
        return module != "pybind11_builtins" and not origins.is_of_library(code) and is_own(module)
    return origins.is_users(vars(code) if isinstance(code, ModuleType) else code.__globals__)


def _levels(value: Any) -> Iterator[tuple[list[Any], set[type]]]:
    """Walk an object graph breadth-first, and yield each level's objects and their types.

    Classes, modules and functions are not entered, except for closures. A result may contain
    millions of objects, so the loops over them use built-ins that run in C.
    """
    seen: set[int] = set()
    level = [value]
    while level:
        yield level, (kinds := set(map(type, level)))
        arrays = {kind for kind in kinds if kind.__name__ == "ndarray"}
        holders = {k for k in kinds if k.__flags__ & _HAS_REFERENCES and not issubclass(k, _CODE)}
        entered = _of_kinds(level, holders | arrays | (kinds & {FunctionType}))
        by_id = dict(zip(map(id, entered), entered))
        new = list(map(by_id.get, itertools.filterfalse(seen.__contains__, by_id)))
        seen.update(by_id)
        level = gc.get_referents(*_of_kinds(new, holders))
        for function in _of_kinds(new, kinds & {FunctionType}):
            level += function.__closure__ or ()
        for array in _of_kinds(new, arrays):
            if array.dtype.hasobject:
                level += array.ravel().tolist()  # the garbage collector can't see array elements


def _of_kinds(objects: list[Any], kinds: Set[type]) -> list[Any]:
    if not kinds:
        return []
    return list(itertools.compress(objects, map(kinds.__contains__, map(type, objects))))
