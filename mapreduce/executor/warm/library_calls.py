"""Finds an unknown library that may change what is not compared.

A team's installed package may call `calendar.setfirstweekday` for a task. Comparing that package
does not show the change, so its code is read as a job's is. All its functions count: with base
classes and tables of handlers, the job's names don't tell which of them have run.
"""

import sys
from types import FunctionType

from mapreduce.executor.warm.known_libraries import is_compared, is_self_contained
from mapreduce.executor.warm.name_use import has_import, joined, use_of, with_inner
from mapreduce.executor.warm.suspects import CONTAINERS, path_of, suspects


class LibraryCalls:
    def __init__(self) -> None:
        self._has_suspect = False
        self._unread: list[FunctionType] = []
        self._waiting: dict[str, list[FunctionType]] = {}
        """The functions that import a module which is not loaded yet, by its name."""

    def add(self, function: FunctionType) -> None:
        if not is_self_contained(str(function.__module__)):
            self._unread.append(function)

    def has_suspect(self) -> bool:
        for module in self._waiting.keys() & sys.modules.keys():
            self._unread += self._waiting.pop(module)
        while self._unread and not self._has_suspect:
            self._has_suspect = self._is_suspect(self._unread.pop())
        return self._has_suspect

    def _is_suspect(self, function: FunctionType) -> bool:
        codes, space = with_inner(function.__code__), function.__globals__
        names = {name for code in codes for name in code.co_names if name in space}
        given = [(name, space[name]) for name in names if _is_uncompared(path_of(space[name]))]
        if not (given or any(map(has_import, codes))):
            return False  # as for most functions; reading them would take seconds
        used = joined(map(use_of, codes))
        for module in used.imports:
            if module not in sys.modules:
                self._waiting.setdefault(module, []).append(function)
        return any(
            not isinstance(value, CONTAINERS) or path.rpartition(".")[2] in used.mutated
            for path, value in suspects(used, given)
            if _is_uncompared(path)
        )


def _is_uncompared(path: str) -> bool:
    return bool(path) and not is_compared(path)
