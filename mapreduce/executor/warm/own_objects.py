"""Finds what a result of `per_process` holds of the user's code, which each run loads anew."""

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
"""The flag of a type whose objects the garbage collector can look into."""


def instances(value: Any, classes: list[type], constants: list[object]) -> list[Any] | None:
    """The objects of the user's classes in a result. None if it has more of this run's code, which
    a later run would not recognise: a class itself, a function, or one of `constants`."""
    found: list[Any] = []
    references = Counter[type]()
    markers = set(map(id, constants))
    for level, kinds in _levels(value):
        own = {kind for kind in kinds if is_users(kind)}
        if not own.issubset(classes) or any(issubclass(kind, Enum) for kind in own):
            return None
        if markers and not markers.isdisjoint(map(id, level)):
            return None
        references.update(_of_kinds(level, {kind for kind in kinds if issubclass(kind, _CODE)}))
        found += _of_kinds(level, own)
    instances = list({id(one): one for one in found}.values())
    references.subtract(map(type, instances))  # each refers to its class
    return None if any(is_users(code) for code in +references) else instances


def is_users(code: Any) -> bool:
    from mapreduce.features.reuse.code import origins

    if isinstance(code, type):
        module = str(code.__module__)  # pybind11 names one that does not exist
        return module != "pybind11_builtins" and not origins.is_of_library(code) and is_own(module)
    return origins.is_users(vars(code) if isinstance(code, ModuleType) else code.__globals__)


def _levels(value: Any) -> Iterator[tuple[list[Any], set[type]]]:
    """An object, those that it refers to, and so on, each level with its types. Code is not
    entered, but its closure is. A table may have millions of objects, so C loops over them."""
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
                level += array.ravel().tolist()  # numpy hides them from the collector


def _of_kinds(objects: list[Any], kinds: Set[type]) -> list[Any]:
    if not kinds:
        return []
    return list(itertools.compress(objects, map(kinds.__contains__, map(type, objects))))
