"""The `Context` of a running task, which user code may pass to threads and to other processes.

Threads can emit and count. Other processes can't, because the task would never see what they add.
"""

import contextlib
import dataclasses
import os
import threading
import weakref
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

from mapreduce.api import Context, Pair
from mapreduce.api.engine_state import EngineState
from mapreduce.errors import JobError

_DESCRIPTION = (
    "job",
    "task",
    "run",
    "step",
    "reducers",
    "params",
    "input",
    "split",
    "file_names",
    "scratch",
)
"""The fields that are also valid in another process."""

_contexts: "weakref.WeakValueDictionary[int, RunningContext]" = weakref.WeakValueDictionary()
"""The contexts of this process's tasks, by id."""


def _make_noticed_field(name: str) -> Any:
    """Return a property that records each read, because reads limit where a result is reusable.

    The engine bypasses the recording by using `vars(context)`.
    """

    def read(context: "RunningContext") -> str:
        value: str = vars(context)[name]
        context.noticed[name] = value
        return value

    return property(read, lambda context, value: vars(context).update({name: value}))


class RunningContext(Context):
    """A context that is thread-safe, and read-only after a fork or in a pickle."""

    job = _make_noticed_field("job")
    run = _make_noticed_field("run")
    task = _make_noticed_field("task")

    def __post_init__(self) -> None:
        super().__post_init__()
        self.noticed: dict[str, str] = {}
        self.is_copied = False
        """Whether the context was forked or pickled. Reads in other processes are not recorded."""
        self._counting = threading.RLock()
        if self._engine.write_named is not None:
            self._engine.write_named = _add_lock(self._engine.write_named)
        if self._engine.find_file is not None:
            self._engine.find_file = _add_lock(self._engine.find_file)
        if self._engine.find_broadcast is not None:
            self._engine.find_broadcast = _add_lock(self._engine.find_broadcast)
        _contexts[id(self)] = self

    def count(self, name: str, by: int = 1) -> None:
        if type(by) is not int or type(name) is not str:
            name, by = _check_count(name, by)
        self._counting.acquire()  # `with` is slower, and mappers count each record
        try:
            self.counters[name] += by
        finally:
            self._counting.release()

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle a read-only copy. A pool needs one for `pool.map(self.work, items)`."""
        self.is_copied = True
        description = {name: vars(self)[name] for name in _DESCRIPTION}
        return _copy, (description, {name: self.file(name) for name in self.file_names})

    def make_read_only(self) -> None:
        """Make `emit` and `count` fail, by replacing their targets so that they need no check."""
        self.counters = _NoCounts()
        self._engine.emitted = _NoPairs()
        self._engine.write_named = _refuse
        self._counting = threading.RLock()  # Another thread may have held the old lock at the fork.


def for_combiner(context: Context) -> Context:
    """Copy a map task's context, without the mapper's emitted pairs and error location."""
    # Pass these fields explicitly, because reads by `replace` would be recorded and prevent reuse.
    description = {name: vars(context)[name] for name in _DESCRIPTION}
    engine = dataclasses.replace(context._engine, emitted=[], where=None)
    copy = dataclasses.replace(context, **description, _engine=engine)
    if isinstance(context, RunningContext):
        vars(copy).update(noticed=context.noticed)
    return copy


def _add_lock(function: Callable[..., Any]) -> Callable[..., Any]:
    lock = threading.RLock()

    def call(*arguments: Any) -> Any:
        with lock:
            return function(*arguments)

    return call


def _copy(description: Mapping[str, Any], files: Mapping[str, Path]) -> Context:
    context = RunningContext(**description, _engine=EngineState(find_file=files.__getitem__))
    context.make_read_only()
    return context


def _refuse(*arguments: object) -> NoReturn:
    raise JobError(
        "emit() and count() work only in the task's own process, not in another process: return "
        "the results to the task, and emit or count them there"
    )


class _NoPairs(list[Pair]):
    append = _refuse


class _NoCounts(Counter[str]):
    __setitem__ = _refuse


def _after_fork() -> None:
    for context in _contexts.values():
        context.make_read_only()


def _before_fork() -> None:
    for context in _contexts.values():
        context.is_copied = True


os.register_at_fork(before=_before_fork, after_in_child=_after_fork)


def _check_count(name: Any, by: Any) -> tuple[str, int]:
    """Convert the arguments of `count` to Python's own types, as numpy's integers overflow."""
    with contextlib.suppress(TypeError, ValueError, OverflowError):
        if isinstance(name, str) and int(by) == by:
            return str.__str__(name), int(by)
    raise JobError(
        f"`count` takes a string as the counter's name and adds whole numbers, "
        f"not {name!r:.80} and {by!r:.80}"
    )
