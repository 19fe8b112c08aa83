"""The `Context` of a running task, which user code may pass to threads and to other processes.

Threads can emit and count. Other processes can't, because the task would never see what they add.
"""

import functools
import os
import threading
import weakref
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

from mapreduce.api import Context
from mapreduce.errors import JobError

_DESCRIPTION = (
    "job",
    "task",
    "run",
    "step",
    "reducers",
    "params",
    "input",
    "file_names",
    "scratch",
)
"""The fields that are also valid in another process."""

_contexts: "weakref.WeakValueDictionary[int, Context]" = weakref.WeakValueDictionary()
"""The contexts of this process's tasks, by id."""


class RunningContext(Context):
    """A context that is thread-safe, and read-only after a fork or in a pickle."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._counting = threading.RLock()
        if self.write_named is not None:
            self.write_named = _locked(self.write_named)
        if self.find_file is not None:
            self.find_file = _locked(self.find_file)
        _contexts[id(self)] = self

    def count(self, name: str, by: int = 1) -> None:
        with self._counting:
            self.counters[name] += by

    def __reduce__(self) -> tuple[Any, ...]:
        """A pool pickles the context with its mapper, as in `pool.map(self.work, items)`."""
        description = {name: getattr(self, name) for name in _DESCRIPTION}
        return _copy, (description, {name: self.file(name) for name in self.file_names})


def _locked(function: Callable[..., Any]) -> Callable[..., Any]:
    lock = threading.RLock()

    def call(*arguments: Any) -> Any:
        with lock:
            return function(*arguments)

    return call


def _copy(description: Mapping[str, Any], files: Mapping[str, Path]) -> Context:
    context = Context(**description, find_file=files.__getitem__)
    _make_read_only(context)
    return context


def _make_read_only(context: Context) -> None:
    """Replace the methods, so that those of the task's own process need no check for each pair."""
    for method in ("emit", "count"):
        setattr(context, method, functools.partial(_refuse, method))


def _refuse(method: str, *arguments: object, **options: object) -> NoReturn:
    raise JobError(
        f"context.{method}() was called in another process than the task's, where it would have no "
        f"effect: return the results from that process, and {method} them in the task"
    )


def _after_fork() -> None:
    for context in _contexts.values():
        _make_read_only(context)


os.register_at_fork(after_in_child=_after_fork)
