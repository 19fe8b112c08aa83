"""Loads a job's code in a task's process, with the values from the program's `value_file`."""

import contextlib
import importlib
from collections.abc import Callable
from typing import TypeVar

from mapreduce.engine.usercode.isolation.working_folder import change_to, current_folder
from mapreduce.engine.usercode.own_modules import clients, value_file
from mapreduce.engine.usercode.own_modules.env_watch import EnvWatch
from mapreduce.engine.usercode.own_modules.result_setter import Caches
from mapreduce.engine.usercode.own_modules.setter import Setter
from mapreduce.engine.usercode.settings import of_python

Loaded = TypeVar("Loaded")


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
        # The program's own imports may have changed its folder and environment in the same way,
        # but the program may have changed both again since.
        folder, variables = current_folder(), of_python.environment.copy()
        with self._env.watching():
            loaded = load_code()
            for name in self._contents.late_modules:
                with contextlib.suppress(Exception):  # a task that needs it reports the error
                    importlib.import_module(name)
        if not self._env.reads:  # else the new folder and values may be computed from `env`
            change_to(folder)
            if not variables.items() <= of_python.environment.items():
                of_python.set_environment(of_python.environment | variables)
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
