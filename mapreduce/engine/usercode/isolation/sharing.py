"""Pickles objects without copying what all tasks share, above all code."""

import abc
import enum
import functools
import logging
import pickle
import re
import struct
import sys
import types
from collections.abc import Callable, Mapping
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any, BinaryIO

PLAIN = {
    *(int, float, complex, bool, str, bytes, range, type(None), type(...), object),
    *(re.Pattern, struct.Struct),
}
"""Types whose objects can't change."""
CODE = (
    *(type, FunctionType, functools._lru_cache_wrapper),
    *(classmethod, staticmethod, property, functools.cached_property),
)
"""Types of code: its objects have names of their own, or refer to objects that do."""
_SHARED = (
    *(ModuleType, CodeType, logging.Logger, enum.Enum, types.MappingProxyType),
    *(types.WrapperDescriptorType, types.MethodDescriptorType, types.ClassMethodDescriptorType),
    *(types.GetSetDescriptorType, types.MemberDescriptorType, type(vars(abc.ABC)["_abc_impl"])),
)
"""Other types whose objects are never copied: they can't change, or Python refers to them."""


def is_shared(value: Any) -> bool:
    """True if the object is never copied, like all code."""
    if type(value) is BuiltinFunctionType:
        owner = value.__self__  # a method of a list belongs to that list
        return owner is None or isinstance(owner, ModuleType | type) or type(owner) in PLAIN
    return issubclass(type(value), (*CODE, *_SHARED)) or is_mock(value)


def is_mock(value: Any) -> bool:
    """Mocks are shared, so that a test can read the calls that they got. That of a function with
    `autospec` is a function too."""
    if (mock := sys.modules.get("unittest.mock")) is None:
        return False
    inner = getattr(value, "mock", None) if type(value) is FunctionType else value
    return issubclass(type(inner), mock.NonCallableMock)


def same(identity: int) -> Any:
    """Represents a shared object in a pickle. `Unpickler` replaces this function."""
    raise LookupError(identity)


class SavedPickle:
    """A file in memory. If more than `most` bytes are written, it keeps only their digest."""

    def __init__(self, most: float) -> None:
        self._most = most
        self._written: list[bytes] = []
        self.size_bytes = 0
        self._hash: Any = None

    def write(self, data: bytes) -> None:
        """Called by the pickler."""
        self.size_bytes += memoryview(data).nbytes
        if self.size_bytes <= self._most:
            self._written.append(bytes(data))
            return
        if self._hash is None:
            import hashlib  # few jobs need it

            self._hash = hashlib.blake2b(b"".join(self._written))
            self._written.clear()
        self._hash.update(data)

    @property
    def data(self) -> bytes | None:
        """The written bytes; None if there is only a digest."""
        return None if self._hash else b"".join(self._written)

    def __eq__(self, other: object) -> bool:
        assert isinstance(other, SavedPickle)
        if self._hash and other._hash:
            return bool(self._hash.digest() == other._hash.digest())
        return self._written == other._written


class Pickler(pickle.Pickler):
    """Pickles objects, with references instead of those for which `is_same` returns True."""

    def __init__(self, file: BinaryIO, is_same: Callable[[Any], bool]) -> None:
        super().__init__(file, protocol=5)
        self._is_same = is_same

    def reducer_override(self, value: Any) -> Any:
        """Called by Python for each object that is not of a simple built-in type."""
        if value is same or not self._is_same(value):
            return NotImplemented
        return same, (id(value),)


class Unpickler(pickle.Unpickler):
    """Loads a pickle of `Pickler`. `objects` has the shared objects, by id."""

    def __init__(self, file: BinaryIO, objects: Mapping[int, Any]) -> None:
        super().__init__(file)
        self._objects = objects

    def find_class(self, module: str, name: str) -> Any:
        """Called by Python for each name in the pickle: `same`, and a few singletons."""
        if (module, name) == (same.__module__, same.__name__):
            return self._objects.__getitem__
        return super().find_class(module, name)
