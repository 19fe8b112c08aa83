"""Tells when the import of a library begins and ends.

Python has no event for the end. A wrapped loader or `__import__` would show in each traceback and
warning, so the hook is in the lock that importlib holds during an import. If a later Python does
not use that class, no import is heard of, and `library_state` lets the process end.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from importlib import _bootstrap
from threading import get_ident
from typing import Any

from mapreduce.executor.warm.known_libraries import is_basic, is_library

_running: list[tuple[int, str]] = []
"""The modules that are being imported, each after its thread."""


def is_in_library() -> bool:
    """True while this thread imports a library."""
    return any(thread == get_ident() and is_library(name) for thread, name in _running)


def listen(around: Callable[[str], AbstractContextManager[None]]) -> None:
    """From now on, run each import in the block `around(module)`. Left out are those of Python's
    and the engine's modules, and those that are part of a library's import."""
    manager: Any = getattr(_bootstrap, "_ModuleLockManager", object)
    tried: set[str] = set()  # some code tries a missing module for each row

    class Span(manager):  # type: ignore[misc]
        def __init__(self, name: str) -> None:
            super().__init__(name)
            self._module = name
            self._entry = get_ident(), name
            is_inner = any(is_library(outer) for _, outer in _running)
            is_heard = not (is_inner or is_basic(name) or name in tried)
            self._block = around(name) if is_heard else nullcontext()

        def __enter__(self) -> None:
            tried.add(self._module)
            self._block.__enter__()
            super().__enter__()
            _running.append(self._entry)

        def __exit__(self, *error: object) -> None:
            _running.remove(self._entry)
            super().__exit__(*error)
            self._block.__exit__(None, None, None)  # the block stays out of the traceback

    vars(_bootstrap)["_ModuleLockManager"] = Span
