"""Keeps what a library's import has done from the runs that would not import it.

An import may change anything: it registers a codec, a file type or a plugin. That can be neither
seen nor undone. So unless a library is known to be self-contained, a later run must be certain to
import it too. That is so if loading the run's code asks for the same modules in the same order.
An import by a task is never certain, as it may depend on the data.
"""

import builtins
import contextlib
import inspect
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, NamespaceLoader
from types import ModuleType
from typing import Any

from mapreduce.executor.warm.known_libraries import is_library, is_self_contained
from mapreduce.usercode.isolation.taskcode import LoadedOnce
from mapreduce.usercode.shipping.imports import with_packages


class ImportEffects:
    """Create it before any code of the user runs."""

    def __init__(self) -> None:
        self._seen = set(sys.modules)
        self._is_loading = False
        self._required: list[str] = []
        """The imports that the code of each later run must make, in their order."""
        self._brought_by: dict[str, str] = {}
        """For each module that may have effects, the required import with which it has come."""
        self._of_tasks: list[str] = []

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """Load a run's code in this block. Raises `LoadedOnce` if it needs a new process."""
        self._of_tasks += self._take_new()
        self._is_loading = True
        try:
            with self._checked() if self._required else contextlib.nullcontext():
                yield
        finally:
            self._is_loading = False

    @contextlib.contextmanager
    def _checked(self) -> Iterator[None]:
        with _noting_imports() as asked:
            yield
        done: list[str] = []
        for name in asked:
            if name in self._required or self._brought_by.get(name) not in (None, *done):
                done.append(name)
        if done != self._required:
            raise LoadedOnce("an earlier action has imported other libraries")

    def end_import(self, module: str) -> None:
        """Call it after each import of a library that is not part of another."""
        if self._is_loading and (new := self._take_new()):
            self._required.append(module)
            self._brought_by |= dict.fromkeys(new, module)

    def imported_by_task(self) -> str:
        """A module that may have effects, and that a later run may not import. Empty if none."""
        self._of_tasks += self._take_new()
        return min(self._of_tasks, key=len, default="")

    def accept_changes(self) -> None:
        self._of_tasks = []

    def _take_new(self) -> list[str]:
        """The modules since the last call whose import may have effects."""
        new = sys.modules.keys() - self._seen
        self._seen |= new
        return sorted(filter(_may_have_effects, new))


def _may_have_effects(name: str) -> bool:
    if is_self_contained(name) or not is_library(name):
        return False
    module = sys.modules.get(name)
    spec = inspect.getattr_static(module, "__spec__", None)  # loads no lazy module
    if not isinstance(spec, ModuleSpec):
        # Another module has made it, as Cython's do. Or a library has put an object in its place.
        return type(module) is not ModuleType
    # A namespace package has no code, and a module may have several names.
    return not (isinstance(spec.loader, NamespaceLoader) or is_self_contained(spec.name))


@contextlib.contextmanager
def _noting_imports() -> Iterator[dict[str, None]]:
    """Collects the names that statements and pickles import during the block, in their order.
    Python has no event for a module that is loaded already."""
    asked: dict[str, None] = {}
    original = builtins.__import__

    def noting(
        name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0
    ) -> Any:
        if not level:
            parts = (f"{name}.{part}" for part in fromlist or ())
            asked.update(dict.fromkeys([*with_packages(name), *parts]))
        return original(name, globals, locals, fromlist, level)

    builtins.__import__ = noting
    try:
        yield asked
    finally:
        if builtins.__import__ is noting:  # else a library has put its own function there
            builtins.__import__ = original
