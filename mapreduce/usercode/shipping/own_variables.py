"""Warns if local tasks miss what the program has set in its modules, as by `settings.limit = 3`.

Local tasks import these modules anew, so that they need not be picklable. The program therefore
sends a checksum of each small, plain value in them that the job's code names. Values themselves are
neither sent nor shown: one may be a password.
"""

import dis
import functools
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping, Set
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType
from typing import Any

from mapreduce.jobs.notes import Note
from mapreduce.usercode.shipping.imports import codes_in
from mapreduce.usercode.shipping.ownership import is_own

MOST_ITEMS = 10_000
"""A value with more items or characters is not compared."""
_NAMED = 5
"""How many variables a warning names."""

_SCALARS = (type(None), int, float, str, bytes, date, timedelta, Decimal, Enum, PurePath)
_CHANGING = {"add", "append", "extend", "setdefault", "update"}


def checksums(code: Iterable[Any]) -> dict[str, int]:
    """Place -> checksum, for the variables that these functions, classes and modules reach. A place
    is written like "package.module:Class.attribute"."""
    search = _Search()
    for one in code:
        search.enter(one)
    found = ((place, _checksum(value)) for place, value in search.variables())
    return {place: checksum for place, checksum in found if checksum is not None}


def warnings(of_program: Mapping[str, int]) -> tuple[Note, ...]:
    """For the variables that are different here. Call it when the job's code is newly loaded."""
    others = [place for place, checksum in of_program.items() if _differs(place, checksum)]
    if not others:
        return ()
    names = ", ".join(sorted(others)[:_NAMED]).replace(":", ".")
    text = (
        f"tasks import your modules anew, and don't see the program's value of {names}. Give your "
        "function the value itself; or, if you have edited the module, reload it in the program."
    )
    return (Note(topic="warning", text=text),)


def _differs(place: str, checksum: int) -> bool:
    module, _, path = place.partition(":")
    if (value := sys.modules.get(module)) is None:
        return False  # only a running task imports it
    for name in path.split("."):
        if name not in (attributes := _attributes(value)):
            return True
        value = attributes[name]
    return _checksum(value) != checksum


class _Search:
    """Follows the names in the user's functions through the user's modules, classes and objects."""

    def __init__(self) -> None:
        self._names: set[str] = set()
        self._written: set[str] = set()
        """The names of the job's own caches and counters, which tasks need not share."""
        self._entered: dict[int, object] = {}
        self._owners: dict[str, Any] = {}
        """The modules, classes and objects whose attributes count, by their places."""

    def enter(self, value: Any, place: str = "") -> None:
        if id(value) in self._entered:
            return
        self._entered[id(value)] = value
        kind = type(value)
        if issubclass(kind, ModuleType):
            if _is_imported_anew(name := _attributes(value).get("__name__")):
                self._owners[f"{name}:"] = value
        elif kind is FunctionType:
            self._enter_function(value)
        elif issubclass(kind, type):
            self._enter_class(value)
        elif kind in (classmethod, staticmethod, property):
            self.enter(value.fget if kind is property else value.__func__)
        elif "__wrapped__" in _attributes(value):
            self.enter(value.__wrapped__)
        elif place and (_is_imported_anew(kind.__module__) or kind.__name__.endswith("Namespace")):
            self._owners[f"{place}."] = value
            self.enter(kind)

    def _enter_function(self, function: FunctionType) -> None:
        self.enter(vars(function).get("__wrapped__"))
        module = function.__globals__.get("__name__", "")
        if is_own(module):
            for code in codes_in(function.__code__):
                self._names.update(code.co_names)
                self._written |= _written_by(code)
            self.enter(sys.modules.get(module))

    def _enter_class(self, kind: type) -> None:
        if not _is_imported_anew(kind.__module__):
            return
        if "<locals>" not in kind.__qualname__ and not issubclass(kind, Enum):
            self._owners[f"{kind.__module__}:{kind.__qualname__}."] = kind
        for part in (*vars(kind).values(), *kind.__bases__):
            self.enter(part)

    def variables(self) -> Iterator[tuple[str, Any]]:
        """The places and values of all attributes that the functions name, but don't write."""
        size = 0
        while size < (size := len(self._entered)):
            for place, value in list(self._named(self._names)):
                self.enter(value, place)
        return self._named(self._names - self._written)

    def _named(self, names: Set[str]) -> Iterator[tuple[str, Any]]:
        for prefix, owner in self._owners.items():
            attributes = _attributes(owner)
            for name in attributes.keys() & names:
                if not name.startswith("__"):
                    yield prefix + name, attributes[name]


def _is_imported_anew(module: object) -> bool:
    """The values of the main program are in the job's pickle."""
    is_module = isinstance(module, str) and module != "__main__" and module in sys.modules
    return is_module and is_own(str(module))


def _attributes(value: Any) -> Mapping[str, Any]:
    """Without running code of its class."""
    try:
        return dict(object.__getattribute__(value, "__dict__"))
    except (AttributeError, TypeError):
        return {}


@functools.lru_cache(maxsize=4096)
def _written_by(code: CodeType) -> set[str]:
    """The globals that it assigns to, and the names in `a.b[key] = value` or `a.b.append(value)`.
    These begin at the same column as the whole expression."""
    steps = [(one, one.positions and one.positions[::2]) for one in dis.get_instructions(code)]
    named = [(one, start) for one, start in steps if one.opcode in dis.hasname]
    changes = {start for one, start in steps if one.opname == "STORE_SUBSCR"}
    changes.update(start for one, start in named if one.argval in _CHANGING)
    return {one.argval for one, start in named if start in changes or one.opname == "STORE_GLOBAL"}


def _checksum(value: Any) -> int | None:
    """None for a large value, and for one with other objects than plain data."""
    try:
        return zlib.crc32(_text(value, iter(range(MOST_ITEMS))).encode())
    except Exception:  # also of a subclass's own `__repr__`
        return None


def _text(value: Any, budget: Iterator[int]) -> str:
    """The same in every process, although sets, and dicts made from them, have other orders."""
    if next(budget, None) is None or (isinstance(value, str | bytes) and len(value) > MOST_ITEMS):
        raise ValueError("it is too large")
    if issubclass(kind := type(value), _SCALARS):
        return ascii(value)
    if not issubclass(kind, dict | list | tuple | set | frozenset):
        raise TypeError("it is no plain data")
    texts = [_text(one, budget) for one in (value.items() if isinstance(value, dict) else value)]
    return f"[{','.join(texts if isinstance(value, list | tuple) else sorted(texts))}]"
