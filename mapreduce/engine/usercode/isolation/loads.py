"""Tells whether tasks have only *loaded* something, so that the code needs no reset.

A load is the import of a module, or a new object in a `functools` cache, or in a variable or class
attribute that was None. Objects in which a task collects data or keeps its position are no loads,
and neither are plain values in variables, as in `previous = line`.
"""

import contextlib
import datetime
import enum
import gc
import numbers
import sys
from collections import deque
from collections.abc import Callable, Iterator, Set
from importlib.machinery import ModuleSpec
from types import BuiltinFunctionType, ModuleType
from typing import Any

from mapreduce.api import TaskObject
from mapreduce.engine.usercode import functions
from mapreduce.engine.usercode.calling import OwnFactory
from mapreduce.engine.usercode.import_hook import ImportHook
from mapreduce.engine.usercode.isolation.codestate import CodeState
from mapreduce.engine.usercode.isolation.namespaces import MISSING
from mapreduce.engine.usercode.isolation.randomness import is_generator
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.ownership import is_own, is_own_file

MAX_CALLS = 100
"""A cache that has missed more often contains answers for items, and must not grow for ever."""

_COLLECTORS = (list, dict, set, deque, bytearray, Iterator)
_VALUES = (numbers.Number, str, bytes, datetime.date, datetime.time, enum.Enum, type(None))


class Loads(ImportHook):
    """The loads since the last reset of `code`. Modules are saved as soon as tasks import them."""

    def __init__(self, code: CodeState) -> None:
        self.count = 0
        """How many loads `keep` has accepted."""
        self._code = code
        self.imports: list[CodeState] = []
        """The saved state of each import."""
        self._modules: set[str] = set()
        self._importing: list[ModuleType] = []
        self._objects: dict[tuple[int, str], Any] = {}

    def keep(self, state: CodeState, resident: Callable[[], Set[str]]) -> bool:
        """Return whether there are loads, and no other changes.

        `state` is `code`, or the part that the tasks have used. `resident` returns the modules that
        are never reset.
        """
        states = [state, *self.imports]
        caches = {cached for saved in states for cached in saved.caches}
        misses = [cached.cache_info().misses for cached in caches]
        rebound = [change for saved in states for change in saved.rebound()]
        objects = {place: new for place, _, new in rebound}
        imported = set(filter(is_own, self._code.new_modules()))
        imported -= resident() if imported else set()
        count = sum(misses) + len(objects) + len(imported)
        is_kept = (
            count > 0
            and all(name in self._modules or _is_folder(name) for name in imported)
            and all(_is_load(old, new) for _, old, new in rebound)
            and all(objects.get(place) is earlier for place, earlier in self._objects.items())
            and not any(getattr(cached, "is_cleared", False) for cached in caches)
            and max(misses, default=0) <= MAX_CALLS
            and not any(_collects(result) for cached in caches for result in results_of(cached))
            and not any(saved.has_changed_objects() for saved in states)
        )
        if is_kept:
            self.count, self._objects = count, objects
        return is_kept

    def clear(self) -> None:
        self.count, self.imports, self._modules, self._objects = 0, [], set(), {}

    def wants(self, name: str) -> bool:
        package = name.rpartition(".")[0]
        return is_own(package) if package else name not in sys.stdlib_module_names

    def wraps(self, spec: ModuleSpec) -> bool:
        return is_own_file(spec.origin if spec.has_location else None)

    @contextlib.contextmanager
    def running(self, module: ModuleType) -> Iterator[None]:
        is_outermost = not self._importing
        self._importing.append(module)
        try:
            yield
        finally:
            modules = self._importing
            if is_outermost:  # The modules of one import may configure each other.
                self._importing = []
        if is_outermost:
            self.imports.append(CodeState(Program((), ()), 0, self._code, modules))
            self._modules.update(module.__name__ for module in modules)


def spans_task(code: Any) -> bool:
    """Return whether a mapper or reducer may end a task with data that it kept in globals."""
    if isinstance(code, type):
        has_cleanup = getattr(code, "cleanup", None) is not TaskObject.cleanup
        return has_cleanup or hasattr(code, "map_all") or hasattr(code, "reduce_all")
    is_function = callable(code) and not isinstance(code, OwnFactory | BuiltinFunctionType)
    return is_function and not functions.required_parameters(code)  # It may return such an object.


def _is_folder(name: str) -> bool:
    """Return whether a module is a package without `__init__.py`, which has no variables."""
    return getattr(sys.modules[name], "__file__", "") is None


def _is_load(old: Any, new: Any) -> bool:
    if old is MISSING:  # An import adds a submodule to its package.
        return issubclass(type(new), ModuleType)
    return old is None and new is not MISSING and not (_collects(new) or _is_value(new))


def _collects(value: Any) -> bool:
    if issubclass(type(value), tuple):
        return any(map(_collects, value))
    # A generator would give each task the numbers that the process's earlier tasks have left.
    parts = gc.get_referents(value) if is_own(type(value).__module__) else []
    parts += [part for space in parts if type(space) is dict for part in space.values()]
    return issubclass(type(value), _COLLECTORS) or any(map(is_generator, (value, *parts)))


def _is_value(value: Any) -> bool:
    if issubclass(type(value), tuple):
        return all(map(_is_value, value))
    return issubclass(type(value), _VALUES)


def results_of(cached: Any) -> list[Any]:
    """Return a cache's results, and some of its other parts. `functools` has no interface for this.

    In CPython, a bounded cache refers to its results, and then to a dict of its entries.
    """
    parts = [part for part in gc.get_referents(cached) if part is not vars(cached)]
    entries = next(part for part in reversed(parts) if type(part) is dict)
    return [*entries.values(), *(part for part in parts if part is not entries)]
