"""Functions that hold a variable's object in a default argument or a closure.

After `def price(rates=settings.RATES)`, the function sees the program's changes to that dict
without naming the variable. So a task that replaces the dict must replace it in the function too.
"""

import contextlib
import gc
from collections.abc import Iterator
from types import CellType, FunctionType
from typing import Any

from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of

MAX_ENTRIES = 1000
"""The entries of a larger dict are data rather than settings, and are not examined."""


def held_by(function: FunctionType) -> Iterator[Any]:
    """Yield a function's default arguments and the values in its closure."""
    yield from function.__defaults__ or ()
    yield from (function.__kwdefaults__ or {}).values()
    yield from (value for _, value in _cells_of(function))


def parts_of(value: Any) -> dict[tuple[object, ...], Any]:
    """Return a value, and its entries or attributes, by their paths from that value."""
    entries = value if type(value) is dict else attributes_of(value)
    names = list(entries) if len(entries) <= MAX_ENTRIES else ()
    return {(): value} | {(name,): entries[name] for name in names if type(name) in (str, int)}


def replace(old: Any, new: Any) -> None:
    """Make the user's functions that hold `old` hold `new` instead."""
    for function in gc.get_objects():
        if type(function) is not FunctionType or not any(v is old for v in held_by(function)):
            continue
        if not is_own(function.__globals__.get("__name__", "")):
            continue
        if defaults := function.__defaults__:
            function.__defaults__ = tuple(new if value is old else value for value in defaults)
        if keywords := function.__kwdefaults__:
            keywords.update({name: new for name, value in keywords.items() if value is old})
        for cell, value in _cells_of(function):
            if value is old:
                cell.cell_contents = new


def _cells_of(function: FunctionType) -> Iterator[tuple[CellType, Any]]:
    for cell in function.__closure__ or ():
        with contextlib.suppress(ValueError):  # the cell is empty
            yield cell, cell.cell_contents
