"""Loads pickles of plain data, which can't run code.

A pickle can call whatever it can name, and can set its attributes. So it may name only immutable
types whose constructors have no side effects. None, booleans, integers, floats, texts, bytes,
tuples, lists, sets and dicts need no name.
"""

import functools
import io
import pickle
from typing import Any

_IMMUTABLE_TYPES = {
    "builtins": ("complex", "dict", "float", "int", "list", "range", "set"),
    "collections": ("OrderedDict", "defaultdict", "deque"),
    "datetime": ("date", "datetime", "time", "timedelta", "timezone"),
    "decimal": ("Decimal",),
}
_MUTABLE_TYPES = {"collections": ("Counter",), "fractions": ("Fraction",)}
"""A pickle could change these classes, so it gets a new function that calls them instead."""


class NotPlain(pickle.UnpicklingError):
    """A pickle needs the class or function that the message names."""


def loads(data: bytes) -> Any:
    """Like `pickle.loads`. Raises `NotPlain` before it imports or calls anything else.

    >>> loads(pickle.dumps({"to": [1, 2j]}))
    {'to': [1, 2j]}
    """
    return _Unpickler(io.BytesIO(data)).load()


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if name in _IMMUTABLE_TYPES.get(module, ()):
            return super().find_class(module, name)
        if name in _MUTABLE_TYPES.get(module, ()):
            return functools.partial(super().find_class(module, name))
        raise NotPlain(f"{module}.{name}")
