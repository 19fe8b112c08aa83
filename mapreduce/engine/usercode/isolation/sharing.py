"""Pickling for in-process snapshots, with code and other shared objects stored by reference."""

import abc
import ast
import builtins
import enum
import functools
import itertools
import logging
import pickle
import re
import struct
import sys
import tempfile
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
"""The types of classes, functions and their wrappers, whose variables `CodeState` tracks."""
_SHARED = (
    *(ModuleType, CodeType, logging.Logger, enum.Enum, types.MappingProxyType),
    *(types.WrapperDescriptorType, types.MethodDescriptorType, types.ClassMethodDescriptorType),
    *(types.GetSetDescriptorType, types.MemberDescriptorType, type(vars(abc.ABC)["_abc_impl"])),
    tempfile.TemporaryDirectory,  # Its folder would be deleted when a copy replaces it.
    *filter(None, (getattr(types, "LazyImportType", None), getattr(builtins, "sentinel", None))),
)
"""Other types whose objects are never copied: they can't change, or Python refers to them."""


def is_shared(value: Any) -> bool:
    """Return whether an object is of a kind that tasks share instead of copying, such as code."""
    if type(value) is object:  # A sentinel is compared by identity.
        return True
    if type(value) is BuiltinFunctionType:
        owner = value.__self__  # A bound method such as `items.append` is copied with its object.
        return owner is None or isinstance(owner, ModuleType | type) or type(owner) in PLAIN
    return issubclass(type(value), (*CODE, *_SHARED)) or is_mock(value)


def is_mock(value: Any) -> bool:
    """Return whether a value is a mock, or a function that `autospec` has made.

    Mocks are not copied, so that the user's test can inspect the calls that they received.
    """
    if (mock := sys.modules.get("unittest.mock")) is None:
        return False
    inner = getattr(value, "mock", None) if type(value) is FunctionType else value
    return issubclass(type(inner), mock.NonCallableMock)


def same(identity: int) -> Any:
    """Stand in for a shared object in a pickle. `Unpickler` replaces this function by a lookup."""
    raise LookupError(identity)


class SavedPickle:
    """A file in memory. If more than `most` bytes are written, it keeps only their digest."""

    def __init__(self, most: float) -> None:
        self._most = most
        self._written: list[bytes] = []
        self.size_bytes = 0
        self._hash: Any = None

    def write(self, data: bytes) -> None:
        """Append data, switching to a digest once the size limit is exceeded."""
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
        """Pickle a shared object as its id, and any other object normally."""
        if value is same or not self._is_same(value):
            return _reduced_count(value) if type(value) is itertools.count else NotImplemented
        return same, (id(value),)


def _reduced_count(counter: Any) -> Any:
    """Return a reduce tuple for an `itertools.count`, which Python 3.14 no longer pickles."""
    arguments = repr(counter).removeprefix("count(").removesuffix(")")
    try:
        return itertools.count, ast.literal_eval(f"({arguments},)")
    except (ValueError, SyntaxError):  # The numbers are not literals, such as Decimals.
        return NotImplemented


class Unpickler(pickle.Unpickler):
    """Loads a pickle of `Pickler`. `objects` has the shared objects, by id."""

    def __init__(self, file: BinaryIO, objects: Mapping[int, Any]) -> None:
        super().__init__(file)
        self._objects = objects

    def find_class(self, module: str, name: str) -> Any:
        """Resolve `same` to a lookup in the shared objects, and other names normally."""
        if (module, name) == (same.__module__, same.__name__):
            return self._objects.__getitem__
        return super().find_class(module, name)
