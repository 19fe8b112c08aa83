"""Loads a job's code in a task's process, with the values from the program's `value_file`."""

import contextlib
import importlib
import os
from collections.abc import Callable
from typing import TypeVar

from mapreduce.engine.usercode.isolation.working_folder import change_to, current_folder
from mapreduce.engine.usercode.own_modules import clients, fresh_import, value_file
from mapreduce.engine.usercode.own_modules.env_watch import EnvWatch
from mapreduce.engine.usercode.own_modules.result_setter import Caches
from mapreduce.engine.usercode.own_modules.setter import Setter
from mapreduce.engine.usercode.settings import of_python

Loaded = TypeVar("Loaded")
_FOLDER = b"="
"""The key of the current folder among the environment variables, none of which has this name."""


class ProgramValues:
    """An open `value_file`, which remains readable if the code must be loaded again."""

    def __init__(self, path: str) -> None:
        self._content, self._contents = value_file.opened(path)
        self._env = EnvWatch(self._contents.env)
        self._caches = Caches(self._content, self._contents)
        self._setter: Setter | None = None

    def close(self) -> None:
        self._content.close()

    def load(self, load_code: Callable[[], Loaded]) -> Loaded:
        """Load the job's code, and set the variables of the modules that this has imported.

        Raises `JobError` if the program has changed a value that can't be sent.
        """
        before = _folder_and_variables()
        with self._env.watching():
            loaded = load_code()
            for name in self._contents.late_modules:
                with contextlib.suppress(Exception):  # a task that needs it reports the error
                    importlib.import_module(name)
        self._restore(before)
        setter = Setter(self._content, self._contents, self._env.reads)
        setter.set_all()
        clients.check(self._contents)
        self._setter = setter
        has_replaced_cache = self._caches.replace_all()
        # The job's pickle may name a function that has now been replaced.
        return load_code() if setter.has_replaced_definition or has_replaced_cache else loaded

    def check_tables(self) -> None:
        """Raise `JobError` if the task that is ending has used other values than the program."""
        self._caches.raise_error()
        if self._setter:
            self._setter.check_tables()

    def _restore(self, before: dict[bytes, bytes]) -> None:
        """Undo the imports' changes to the folder and environment, unless they depend on `env`.

        The program's own imports have made the same changes, but it may have made others since.
        """
        after = _folder_and_variables()
        changed = tuple(key for key in before if after.get(key) != before[key])
        if not changed:
            return
        _set_folder_and_variables(after | before)
        if self._env.reads:
            fresh = fresh_import.trees(self._contents, _values_of, changed)
            common = {key: before[key] for key in changed if fresh.get(key) == after.get(key)}
            _set_folder_and_variables(after | common)


def _folder_and_variables() -> dict[bytes, bytes]:
    return of_python.environment | {_FOLDER: os.fsencode(current_folder())}


def _values_of(keys: tuple[bytes, ...]) -> dict[bytes, bytes]:
    """Return only these entries, because the answer of a fresh import is written to a file."""
    return {key: value for key, value in _folder_and_variables().items() if key in keys}


def _set_folder_and_variables(values: dict[bytes, bytes]) -> None:
    change_to(os.fsdecode(values[_FOLDER]))
    of_python.set_environment({key: value for key, value in values.items() if key != _FOLDER})
