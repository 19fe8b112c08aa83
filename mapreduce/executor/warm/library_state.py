"""Tells whether the variables of the libraries are still as their imports have left them.

Any function may change them, as `jieba.load_userdict` does. So after an import a shallow copy is
made of each container and object that the new modules reach. A difference counts as a change unless
it is known to be harmless: a false alarm costs only a new process. What an import changes, as a
plugin that registers itself, belongs to the original state; `import_effects` says who may see it.
"""

import sys
from collections.abc import Callable
from types import FunctionType

from mapreduce.executor.warm.known_libraries import SETTINGS, is_compared, is_library
from mapreduce.executor.warm.shallow_copies import Copies, Copy, Uncheckable

MOST_COMPARISONS = 3_000_000
"""Of objects in one run; all are compared twice for each import. So many take about 3 seconds."""


class LibraryState:
    """Create it before any code of the user runs. `found` is as for `Copies`."""

    def __init__(self, found: Callable[[FunctionType], None] = lambda _: None) -> None:
        self._copies = Copies(found)
        self._modules: set[str] = set()
        self._changed: set[Copy] = set()
        """At the last comparison. An import does not make these the original state."""
        self._comparisons = 0
        self.is_known = True
        """False since a comparison has failed."""
        self._try(self._accept)

    def begin_import(self) -> None:
        self._try(self._compare)

    def end_import(self) -> None:
        self._try(self._accept)

    def changed_module(self) -> str:
        """A module whose state has changed. Empty if there is none, or the state is not known."""
        self._try(self._compare)
        return min((copy.module for copy in self._changed), default="")

    def end_run(self) -> None:
        self._comparisons = 0
        for function in self._copies.cached_functions:  # they may have the content of a file
            function.cache_clear()

    def accept_changes(self) -> None:
        """Take the present state for the original one."""
        self._changed = set()
        self._try(self._accept)

    def _try(self, step: Callable[[], None]) -> None:
        if not self.is_known:
            return
        try:
            self._comparisons += len(self._copies)
            if self._comparisons > MOST_COMPARISONS:
                raise Uncheckable("that would take too long")
            step()
        except Exception:  # no object of a library may let an import fail
            self.is_known, self._changed = False, set()

    def _compare(self) -> None:
        if new := self._new_modules():
            raise Uncheckable(f"{new[0]} was not loaded by an ordinary import")
        self._changed = set(self._copies.changed())

    def _accept(self) -> None:
        for copy in self._copies.changed():
            if copy not in self._changed:
                self._copies.renew(copy)
        for name in self._new_modules():
            self._copies.add_module(name)
            self._modules.add(name)

    def _new_modules(self) -> list[str]:
        """Those of libraries that count and have no copies yet."""
        names = sys.modules.keys() - self._modules
        compared, with_settings = set(filter(is_compared, names)), names & SETTINGS.keys()
        self._modules |= names - compared - with_settings
        return sorted([*filter(is_library, compared), *with_settings])
