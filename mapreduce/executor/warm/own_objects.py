"""Finds what a result of `per_process` holds of the user's code, which each run loads anew."""

import gc
from collections import Counter
from collections.abc import Iterator
from enum import Enum
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.usercode.shipping.ownership import is_own

_CODE = (type, FunctionType, ModuleType)


def instances(value: Any, classes: list[type], constants: list[object]) -> list[Any] | None:
    """The objects of the user's classes in a result. None if it has more of this run's code, which
    a later run would not recognise: a class itself, a function, or one of `constants`."""
    found: list[Any] = []
    references = Counter[type]()
    markers = set(map(id, constants))
    for level in _levels(value):
        kinds = set(map(type, level))
        own = {kind for kind in kinds if is_users(kind)}
        if not own.issubset(classes) or any(issubclass(kind, Enum) for kind in own):
            return None
        if markers and not markers.isdisjoint(map(id, level)):
            return None
        if any(issubclass(kind, _CODE) for kind in kinds):
            references.update(one for one in level if issubclass(type(one), _CODE))
        found += (one for one in level if type(one) in own) if own else ()
    instances = list({id(one): one for one in found}.values())
    references.subtract(map(type, instances))  # each refers to its class
    return None if any(is_users(code) for code in +references) else instances


def is_users(code: Any) -> bool:
    from mapreduce.reuse.code import origins

    if isinstance(code, type):
        module = str(code.__module__)  # pybind11 names one that does not exist
        return module != "pybind11_builtins" and not origins.is_of_library(code) and is_own(module)
    return origins.is_users(vars(code) if isinstance(code, ModuleType) else code.__globals__)


def _levels(value: Any) -> Iterator[list[Any]]:
    """An object, those that it refers to, and so on. Code is not entered, but its closure is."""
    seen: set[int] = set()
    level = [value]
    while level:
        yield level
        new = {id(one): one for one in filter(_may_refer, level) if id(one) not in seen}
        seen.update(new)
        level = gc.get_referents(*(one for one in new.values() if not issubclass(type(one), _CODE)))
        for one in new.values():
            if type(one) is FunctionType:
                level += one.__closure__ or ()
            elif type(one).__name__ == "ndarray" and one.dtype.hasobject:
                level += one.ravel().tolist()  # numpy hides them from the collector


def _may_refer(value: Any) -> bool:
    return gc.is_tracked(value) or type(value).__name__ in ("dict", "tuple", "ndarray")
