"""Finds the random generators that a function's code names, although it may draw only rarely.

The search follows the names in the user's own functions through modules, classes and objects. It
looks inside a library's callable objects, which may wrap such a function, but does not read a
library's code. It runs none of the user's code.
"""

import gc
import sys
from collections.abc import Iterable, Mapping
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.isolation.namespaces import Parts, names_in
from mapreduce.engine.usercode.isolation.randomness import is_generator, module_of, object_of
from mapreduce.engine.usercode.shipping.loading import SentModule
from mapreduce.engine.usercode.shipping.ownership import is_own

MAX_VALUES = 1000
MAX_ENTRIES = 50
"""A larger list or dict is assumed to contain data, so its entries are not searched."""


class NamedGenerators:
    """The generators that a function refers to. Test a generator or random module with `in`."""

    def __init__(self, function: object) -> None:
        self._values: dict[int, Any] = {}
        self._names = {"__call__", "__wrapped__"}
        self._spaces: dict[int, Mapping[str, Any]] = {}
        new = [function]
        while new and len(self._values) < MAX_VALUES:
            self._values.update((id(value), value) for value in new)
            parts = [part for value in new for part in self._enter(value)]
            for space in self._spaces.values():
                parts += (space[name] for name in sorted(space.keys() & self._names))
            new = list({id(part): part for part in parts if id(part) not in self._values}.values())

    def objects(self) -> list[Any]:
        """Return the generator objects, whose states are pickled with the function."""
        return [v for v in self._values.values() if is_generator(v) and not module_of(v)]

    def __contains__(self, generator: Any) -> bool:
        if id(generator) in self._values:
            return True
        if not isinstance(generator, ModuleType):
            return False
        # A function such as `choice`, imported by name, is a method of the module's own generator.
        return id(object_of(generator)) in self._values

    def _enter(self, value: Any) -> Iterable[Any]:
        """Record a value's names and namespaces, and return its parts that have no names."""
        kind = type(value)
        if kind is FunctionType:
            return self._enter_function(value)
        if kind is dict and len(value) > MAX_ENTRIES:
            self._spaces[id(value)] = value  # it may contain an object's attributes
        elif kind is dict or kind is list or kind is tuple:
            return gc.get_referents(value) if len(value) <= MAX_ENTRIES else ()
        elif issubclass(kind, type):
            self._add_spaces(base for base in value.__mro__ if is_own(base.__module__))
        elif kind is ModuleType or issubclass(kind, SentModule):
            name = vars(value).get("__name__", "")
            if name == "numpy" or is_own(name):
                self._add_spaces([value])
        elif callable(value) or issubclass(kind, classmethod | property) or is_own(kind.__module__):
            # Unlike `vars`, this covers slots, and does not call a proxy's `__dict__` property.
            parts = gc.get_referents(value)
            return [kind, *parts] if len(parts) <= MAX_ENTRIES else [kind]
        return ()

    def _enter_function(self, function: FunctionType) -> list[Any]:
        parts = [*Parts(function).values(), function.__kwdefaults__]
        if is_own(function.__globals__.get("__name__", "")):
            code = function.__code__
            names = names_in(code)
            self._names |= names
            self._spaces[id(function.__globals__)] = function.__globals__
            # The function may import a module itself. `random` counts only as a local variable,
            # because many attributes have that name too.
            imported = {"numpy"} & names | {"random"} & {*code.co_varnames, *code.co_cellvars}
            parts += map(sys.modules.get, sorted(imported))
        return parts

    def _add_spaces(self, owners: Iterable[object]) -> None:
        for owner in owners:
            self._spaces[id(owner)] = vars(owner)
