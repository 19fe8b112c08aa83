"""Which classes `snapshot` can copy part by part, and where their objects keep those parts."""

import copyreg
import sys
from enum import Enum
from typing import Any, NamedTuple

from mapreduce.values.canonical import is_named_tuple

SHARED, NAMED_TUPLE, IN_DICT, IN_SLOTS, OPAQUE = range(5)
"""The forms of objects. _snapshots.pyx uses the same numbers.

A `SHARED` object is never copied. Only pickle can copy an `OPAQUE` object.
"""
_HOOKS = (
    *("__new__", "__del__", "__getattr__", "__getattribute__", "__deepcopy__", "__reduce__"),
    *("__reduce_ex__", "__getstate__", "__setstate__", "__getnewargs__", "__getnewargs_ex__"),
)
"""The methods by which a class can influence or notice the copying of its objects."""


class Layout(NamedTuple):
    """How the objects of a class are copied."""

    form: int
    is_frozen: bool = False
    """Whether an object needs no copy if all its attributes are immutable."""
    has_hooks: bool = False
    """Whether the class customizes its copies, so that only pickle may make a copy."""


def layout_of(kind: Any) -> Layout:
    """Return the layout of any class other than the built-in scalars and containers."""
    if issubclass(kind, Enum | type) or is_numpy_scalar(kind):
        return Layout(SHARED)
    if is_named_tuple(kind):
        return Layout(NAMED_TUPLE)
    params = vars(kind).get("__dataclass_params__")
    has_hooks = kind in copyreg.dispatch_table or any(
        name in vars(base) for base in kind.__mro__[:-1] for name in _HOOKS
    )
    is_frozen = params is not None and params.frozen
    if not is_frozen and (has_hooks or _has_hidden_state(kind)):
        return Layout(OPAQUE)
    has_slots = any(vars(base).get("__slots__") for base in kind.__mro__)
    if has_slots == bool(kind.__dictoffset__):
        return Layout(OPAQUE if has_slots or not is_frozen else SHARED)
    return Layout(IN_SLOTS if has_slots else IN_DICT, is_frozen, has_hooks)


def is_numpy_scalar(kind: type) -> bool:
    """Return True for numpy's immutable scalar types."""
    numpy = sys.modules.get("numpy")
    # A `void` or `record` is a view of its array.
    return (
        numpy is not None and issubclass(kind, numpy.generic) and not issubclass(kind, numpy.void)
    )


def _has_hidden_state(kind: type) -> bool:
    """Return whether the objects of a class without hooks contain more than their attributes."""
    try:
        blank: object = object.__new__(kind)
        blank.__reduce_ex__(5)
    except TypeError:  # the class or one of its bases is written in C
        return True
    return False
