"""Shallow copies of all objects that the modules of libraries reach."""

import ctypes
import functools
import gc
import io
import itertools
import logging
import operator
import os
import pickle
import random
import sys
import threading
import weakref
import zlib
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import PurePath
from types import CodeType, FrameType, FunctionType, GetSetDescriptorType, ModuleType
from typing import Any

from mapreduce.executor.warm import known_libraries

MOST_OBJECTS = 300_000
"""Copying so many takes a few seconds."""

_SCALARS = frozenset({type(None), bool, int, float, complex, str, bytes})
_NOT_ENTERED = (
    *(CodeType, FrameType, GetSetDescriptorType, ModuleType, PurePath, ctypes.CDLL, io.IOBase),
    *(logging.Logger, logging.Handler, random.SystemRandom, threading.Thread, weakref.ref),
)
_CYTHON_FUNCTIONS = ("cython_function_or_method", "fused_cython_function")
_CACHED_FUNCTION = type(functools.cache(len))
_CODE = (type, FunctionType, _CACHED_FUNCTION)

_Read = Callable[[Any], list[Any]]
"""Lists the present parts of an object."""


class Uncheckable(Exception):
    """Nothing would show that the libraries have changed."""


@dataclass(slots=True, eq=False)
class Copy:
    module: str
    """The one through which the object was found."""
    value: Any
    read: _Read
    parts: list[Any]

    def differs(self) -> bool:
        parts = self.read(self.value)
        if len(parts) == len(self.parts) and all(map(operator.is_, parts, self.parts)):
            return False
        before, now = self.relevant(self.parts), self.relevant(parts)
        return len(before) != len(now) or not all(map(_is_same, before, now))

    def relevant(self, parts: list[Any]) -> list[Any]:
        """Without the harmless entries of a dict."""
        if self.read is not _keys_and_values:
            return parts
        harmless = known_libraries.harmless_names(self.module.partition(".")[0])
        if _home(self.value) and "__getattr__" in self.value:
            harmless |= self._lazy_imports()
        counts = [type(key) is not str or key not in harmless for key in parts[: len(parts) // 2]]
        return list(itertools.compress(parts, counts * 2))

    def _lazy_imports(self) -> set[str]:
        """The code that a module with `__getattr__` has fetched from its submodules since."""
        new = self.value.keys() - self.parts[: len(self.parts) // 2]
        return {name for name in new if issubclass(type(self.value[name]), (ModuleType, *_CODE))}


class Copies:
    """`found` hears of each function of the libraries."""

    def __init__(self, found: Callable[[FunctionType], None]) -> None:
        self._found = found
        self.cached_functions: list[Any] = []
        """Those with an `lru_cache` that was empty. They have no copy."""
        self._copies: list[Copy] = []
        self._reader: Callable[[type], _Read | None] = functools.cache(_reader)
        self._seen: dict[int, object] = {}

    def __len__(self) -> int:
        return len(self._copies)

    def changed(self) -> list[Copy]:
        return [copy for copy in self._copies if copy.differs()]

    def add_module(self, name: str) -> None:
        """Raises `Uncheckable`."""
        if settings := known_libraries.SETTINGS.get(name):
            self._copy(name, sys.modules[name], lambda module: [repr(settings(module))])
        else:
            self._add(name, [_attributes(sys.modules[name])])

    def renew(self, copy: Copy) -> None:
        """Raises `Uncheckable`."""
        copy.parts = copy.read(copy.value)
        self._add(copy.module, copy.relevant(copy.parts))

    def _add(self, module: str, values: Iterable[Any]) -> None:
        """Copy these objects and all that they reach."""
        self._seen.update((id(one), one) for one in _of_the_process())
        todo = [(module, values)]
        while todo:
            if len(self) > MOST_OBJECTS:
                raise Uncheckable(f"they have more than {MOST_OBJECTS:,} objects")
            module, values = todo.pop()
            for value in values:
                if type(value) not in _SCALARS and id(value) not in self._seen:
                    self._seen[id(value)] = value
                    if known_libraries.is_compared(home := _home(value) or module):
                        todo.append((home, self._enter(home, value)))

    def _enter(self, module: str, value: Any) -> Iterable[Any]:
        """Copy one object if it can change. Returns those that it refers to."""
        kind = type(value)
        if kind is FunctionType:
            self._found(value)
            return value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)
        if issubclass(kind, type):  # a class shows only a proxy of its dict
            return kind, *value.__bases__, *gc.get_referents(vars(value))
        if kind in (tuple, frozenset, classmethod, staticmethod, property):
            return gc.get_referents(value)
        if kind is _CACHED_FUNCTION and not value.cache_info().currsize:
            self.cached_functions.append(value)
            return [value.__wrapped__]
        if (read := self._reader(kind)) is None:
            return ()
        attributes = _attributes(value)  # first, as Python may make the dict only now
        copy = self._copy(module, value, read)
        return attributes, *copy.relevant(copy.parts)

    def _copy(self, module: str, value: Any, read: _Read) -> Copy:
        self._copies.append(copy := Copy(module, value, read, read(value)))
        return copy


def _of_the_process() -> Iterable[object]:
    """Each task changes these. Libraries reach them, as by `from random import choice`."""
    of_numpy = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
    generators = vars(random)["_inst"], of_numpy
    return sys.modules, sys.path, sys.argv, sys.meta_path, os.environ, *generators


def _reader(kind: type) -> _Read | None:
    """None for code, and for what belongs to the process rather than to a library."""
    is_code = kind.__module__ == "typing" or kind.__name__ in _CYTHON_FUNCTIONS
    if is_code or issubclass(kind, _NOT_ENTERED):
        return None
    if issubclass(kind, dict):
        return _keys_and_values
    if issubclass(kind, threading.local):
        return lambda local: [vars(local)]
    if kind is ContextVar:
        return lambda variable: [variable.get(None), *gc.get_referents(variable)]
    if kind is itertools.count:
        return lambda counter: [repr(counter)]
    if issubclass(kind, random.Random | bytearray) or kind.__name__ in known_libraries.DATA:
        return lambda value: [zlib.crc32(pickle.dumps(value))]
    return gc.get_referents


def _keys_and_values(table: dict[Any, Any]) -> list[Any]:
    return [*dict.keys(table), *dict.values(table)]


def _is_same(old: Any, new: Any) -> bool:
    return old is new or (type(old) is type(new) and type(old) in _SCALARS and old == new)


def _home(value: Any) -> str:
    """The module of a class, of a function or of a dict of globals. "" for other objects."""
    if issubclass(type(value), _CODE):
        return str(getattr(value, "__module__", None) or "")
    return str(value.get("__name__", "")) if type(value) is dict and "__spec__" in value else ""


def _attributes(value: Any) -> object:
    """Its `__dict__` or None. A lazy object does not notice the question."""
    try:
        return object.__getattribute__(value, "__dict__")
    except (AttributeError, TypeError):
        return None
