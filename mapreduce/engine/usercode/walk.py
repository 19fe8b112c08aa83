"""The walk over what a job's code can reach. It runs none of that code.

Its rules are the same for every purpose:

- A user's function reaches the globals that it names, and the modules that it imports.
- In a reached module or class, any reached function may name a variable, because the walk can't
  tell whose attribute `x.rate` is. If the code calls `getattr`, its strings count as names too.
- A class reaches its bases, and a wrapper such as a property reaches its functions.

A subclass looks into the values of the named variables, and enters the code that it finds there:

own_modules.search.Search       checksums or pickles the values, to send them to tasks
isolation.codestate.CodeState   pickles them, to undo a task's changes
isolation.named_generators      looks for random generators, to seed them
fingerprints.reach.Reach        digests them, for fingerprints
"""

import functools
import sys
from collections import deque
from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass, field
from types import FunctionType, MappingProxyType, ModuleType
from typing import Any

from mapreduce.engine.usercode.shipping.imports import codes_in, imported_by
from mapreduce.engine.usercode.shipping.ownership import is_own

_LOOKUPS_BY_NAME = "getattr", "globals", "vars"
_WRAPPED_IN = {
    classmethod: ("__func__",),
    staticmethod: ("__func__",),
    property: ("fget", "fset", "fdel"),
    functools.cached_property: ("func",),
    functools.singledispatchmethod: ("dispatcher",),
}


@dataclass(eq=False)
class Space:
    """The variables of a module, class or object."""

    entries: Mapping[str, Any]
    is_open: bool = False
    """True if the names of all functions apply, and not only `named`."""
    visible: Set[str] | None = None
    """The only entries that the names of all functions apply to, or None for all."""
    named: set[str] = field(default_factory=set)
    """The names in the functions whose globals these are."""
    reported: set[str] = field(default_factory=set)


class Walk:
    """Follows code. Call `enter` with the roots, and then read `variables`."""

    def __init__(self) -> None:
        self.functions: list[FunctionType] = []
        """The user's functions that were reached."""
        self.names: set[str] = set()
        """The names of the globals, attributes and modules that these functions use."""
        self.strings: set[str] = set()
        """Their string constants."""
        self.imports: set[str] = set()
        """The modules that they import when they are called."""
        self._entered: dict[int, Any] = {}
        self._waiting: deque[Any] = deque()
        self._spaces: dict[int, Space] = {}

    def enter(self, value: Any) -> None:
        """Add a value to the walk, unless it is there already."""
        if id(value) not in self._entered:
            self._entered[id(value)] = value
            self._waiting.append(value)

    def variables(self) -> Iterator[tuple[Space, set[str]]]:
        """Yield each namespace with its newly reached names, which it need not contain.

        The caller may enter more values meanwhile.
        """
        is_growing = True
        while is_growing:
            self._visit_waiting()
            is_growing = False
            for space in list(self._spaces.values()):
                shared = self.names if space.visible is None else self.names & space.visible
                new = (space.named | shared if space.is_open else space.named) - space.reported
                if new:
                    is_growing = True
                    space.reported |= new
                    yield space, new

    def _open(self, entries: Mapping[str, Any], visible: Set[str] | None = None) -> Space:
        """Let all functions name the entries of a namespace."""
        space = self._space(entries)
        space.is_open, space.visible = True, visible
        return space

    def _space(self, entries: Mapping[str, Any]) -> Space:
        return self._spaces.setdefault(id(entries), Space(entries))

    def _visit_waiting(self) -> None:
        while self._waiting:
            kind = type(value := self._waiting.popleft())  # A proxy's `__class__` is its target's.
            if kind is FunctionType:
                self._visit_function(value)
            elif issubclass(kind, ModuleType):
                self._visit_module(value)
            elif not issubclass(kind, type):
                self._visit_object(value)
            elif is_own(value.__module__):
                self._visit_class(value)

    def _visit_function(self, function: FunctionType) -> None:
        self.enter(vars(function).get("__wrapped__"))
        if type(registry := vars(function).get("registry")) is MappingProxyType:
            for implementation in registry.values():  # of a `singledispatch` function
                self.enter(implementation)
        if is_own(function.__globals__.get("__name__", "")):
            for name in self._read(function):
                self.enter(sys.modules.get(name))

    def _read(self, function: FunctionType) -> list[str]:
        """Record the names in a user's function, and return the modules that it imports."""
        self.functions.append(function)
        codes = list(codes_in(function.__code__))
        names = {name for code in codes for name in code.co_names}
        self._space(function.__globals__).named |= names
        self.names |= names
        self.strings.update(text for code in codes for text in code.co_consts if type(text) is str)
        if not self.names.isdisjoint(_LOOKUPS_BY_NAME):
            self.names |= self.strings
        self.imports.update(imported := list(imported_by(function)))
        return imported

    def _visit_module(self, module: ModuleType) -> None:
        entries = object.__getattribute__(module, "__dict__")  # A lazy module would load itself.
        if is_own(entries.get("__name__", "")):
            self._open(entries)

    def _visit_class(self, kind: type) -> None:
        for part in (*kind.__bases__, type(kind)):
            self.enter(part)

    def _visit_object(self, value: Any) -> None:
        for kind, names in _WRAPPED_IN.items():
            for name in names if issubclass(type(value), kind) else ():
                self.enter(object.__getattribute__(value, name))
        self.enter(attributes_of(value).get("__wrapped__"))


def function_in(method: Any) -> Any:
    """Unwrap a property, class method or static method. Return any other value unchanged."""
    return getattr(method, names[0]) if (names := _WRAPPED_IN.get(type(method))) else method


def attributes_of(value: Any) -> Mapping[str, Any]:
    """Return a copy of an object's `__dict__`, bypassing its class's attribute hooks."""
    try:
        return dict(object.__getattribute__(value, "__dict__"))
    except (AttributeError, TypeError):
        return {}


def cache_in(value: Any) -> Any:
    """Return the user's function with `functools.cache` that a variable holds, or None."""
    cached = function_in(value)
    is_cached = type(cached) is functools._lru_cache_wrapper and is_own(cached.__module__)
    return cached if is_cached else None
