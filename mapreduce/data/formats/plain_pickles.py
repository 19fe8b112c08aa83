"""Loads pickles of plain data, which can't run code.

A pickle can call any class that it can name, and set that class's attributes. So it may name
only unmodifiable classes whose constructors have no side effects. None, booleans, integers,
floats, strings, bytes, tuples, lists, sets and dicts need no name.
"""

import functools
import io
import pickle
from collections.abc import Callable
from typing import Any

_IMMUTABLE_TYPES = {
    "builtins": ("complex", "dict", "float", "int", "list", "range", "set"),
    "collections": ("OrderedDict", "defaultdict", "deque"),
    "datetime": ("date", "datetime", "time", "timedelta", "timezone"),
    "decimal": ("Decimal",),
}
_MUTABLE_TYPES = {"collections": ("Counter",), "fractions": ("Fraction",)}
"""Allowed classes whose attributes a pickle could modify. It receives a wrapper instead."""


class NotPlain(pickle.UnpicklingError):
    """A pickle refers to a class or function that is not allowed. The message is its name."""


def loads(data: bytes, persistent_load: Callable[[Any], Any] | None = None) -> Any:
    """Unpickle plain data. Raises `NotPlain` instead of importing any other class.

    `persistent_load` returns the object for a persistent id, as in `pickle.Unpickler`.

    >>> loads(pickle.dumps({"to": [1, 2j]}))
    {'to': [1, 2j]}
    """
    unpickler = _Unpickler(io.BytesIO(data))
    if persistent_load:
        unpickler.persistent_load = persistent_load  # type: ignore[method-assign]
    return unpickler.load()


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if name in _IMMUTABLE_TYPES.get(module, ()):
            return super().find_class(module, name)
        if name in _MUTABLE_TYPES.get(module, ()):
            return functools.partial(super().find_class(module, name))
        raise NotPlain(f"{module}.{name}")
