"""What the runs in this process have done to its libraries, which stay imported."""

import contextlib
import os
from collections.abc import Iterator, Set
from types import CodeType

from mapreduce.executor.warm import import_spans
from mapreduce.executor.warm.compiled_code import CompiledCode
from mapreduce.executor.warm.import_effects import ImportEffects
from mapreduce.executor.warm.import_inputs import ImportInputs
from mapreduce.executor.warm.known_libraries import is_library
from mapreduce.executor.warm.library_calls import LibraryCalls
from mapreduce.executor.warm.library_changes import LibraryChanges
from mapreduce.executor.warm.library_state import LibraryState
from mapreduce.executor.warm.log_levels import LogLevels
from mapreduce.executor.warm.open_files import open_files
from mapreduce.reuse.code import files


class Libraries:
    """Create it before any code of the user runs."""

    def __init__(self) -> None:
        self._calls = LibraryCalls()
        self._state = LibraryState(self._calls.add)
        self._compiled = CompiledCode()
        self._levels = LogLevels()
        self.effects = ImportEffects()
        self.inputs = ImportInputs()
        self._code = LibraryChanges()
        self._opened: set[str] = set()
        """The files that imports have left open."""
        import_spans.listen(self._importing)

    @contextlib.contextmanager
    def _importing(self, module: str) -> Iterator[None]:
        self._state.begin_import()
        self._levels.begin_import()
        were_open = open_files(os.getpid())
        with self.inputs.noting_searches():
            yield
        if is_library(module):  # what a module of the user changes is no original state
            self._state.end_import()
            self._levels.end_import()
            self.effects.end_import(module)
            self._opened |= open_files(os.getpid()) - were_open

    def change(self) -> str:
        """How they differ from newly imported ones, in words for the user. Empty if no difference
        is known."""
        if module := self._state.changed_module():
            return f"the global state of {module} has changed"
        if module := self.effects.imported_by_task():
            return f"a task is the first to import {module}"
        return self.inputs.doubt

    @property
    def are_comparable(self) -> bool:
        """False if the last call of `change` could not compare all that they may have changed."""
        return self._state.is_known and not (
            self._compiled.has_unknown or self._calls.has_suspect()
        )

    def suspicion(self, pickled: bytes, exempt: Set[CodeType] = frozenset()) -> str:
        """Why the loaded job's code, without `exempt`, may have made a change that `change` can't
        see. Empty if nothing looks like it."""
        path = self._code.suspect(pickled, exempt)
        return path and f"the job's code may change {path}"

    def has_open_files(self) -> bool:
        """True if a job has left a file open."""
        return any(map(files.is_data, open_files(os.getpid()) - self._opened))

    def accept_changes(self) -> None:
        """Take their present state for the original one."""
        self._state.accept_changes()
        self.effects.accept_changes()
        self.inputs.doubt = ""

    def end_run(self) -> None:
        """Undo what can be undone. Call it when the run's code is unloaded."""
        self._code.end_run()
        self._levels.restore()
        self._state.end_run()
