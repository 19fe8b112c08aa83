"""Finds the random generators that a function's code names, although it may draw only rarely.

Besides the rules of the `walk`, the search looks inside small collections, the user's objects, and
a library's callable objects, which may wrap a user's function.
"""

import gc
import sys
from collections.abc import Iterable
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.isolation.namespaces import Parts
from mapreduce.engine.usercode.isolation.randomness import is_generator, module_of, object_of
from mapreduce.engine.usercode.isolation.sharing import PLAIN
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import Walk

MAX_VALUES = 1000
MAX_ENTRIES = 50
"""A larger list or dict is assumed to contain data, so its entries are not searched."""


class NamedGenerators(Walk):
    """The generators that a function refers to. Test a generator or random module with `in`."""

    def __init__(self, function: object) -> None:
        super().__init__()
        self.names |= {"__call__", "__wrapped__"}
        self.enter(function)
        for space, names in self.variables():
            for name in sorted(names & space.entries.keys()):
                self.enter(space.entries[name])

    def objects(self) -> list[Any]:
        """Return the generator objects, whose states are pickled with the function."""
        return [v for v in self._entered.values() if is_generator(v) and not module_of(v)]

    def __contains__(self, generator: Any) -> bool:
        if id(generator) in self._entered:
            return True
        if not isinstance(generator, ModuleType):
            return False
        # A function such as `choice`, imported by name, is a method of the module's own generator.
        return id(object_of(generator)) in self._entered

    def _enter_all(self, parts: Iterable[Any]) -> None:
        for part in parts:
            if type(part) not in PLAIN and len(self._entered) < MAX_VALUES:
                self.enter(part)

    def _visit_function(self, function: FunctionType) -> None:
        for part in (*Parts(function).values(), function.__kwdefaults__):
            self.enter(part)
        super()._visit_function(function)

    def _visit_module(self, module: ModuleType) -> None:
        if module is sys.modules.get("numpy"):
            self._open(vars(module), {"random"})
        super()._visit_module(module)

    def _visit_class(self, kind: type) -> None:
        self._open(vars(kind))
        super()._visit_class(kind)

    def _visit_object(self, value: Any) -> None:
        kind = type(value)
        if kind is dict and len(value) > MAX_ENTRIES:
            self._open(value)  # It may contain an object's attributes.
        elif kind is dict or kind is list or kind is tuple:
            self._enter_all(gc.get_referents(value) if len(value) <= MAX_ENTRIES else ())
        elif callable(value) or issubclass(kind, classmethod | property) or is_own(kind.__module__):
            # Unlike `vars`, this covers slots, and does not call a proxy's `__dict__` property.
            parts = gc.get_referents(value)
            self._enter_all([kind, *parts] if len(parts) <= MAX_ENTRIES else [kind])
