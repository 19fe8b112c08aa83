"""`Context`, through which mappers and reducers interact with their task."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Any

from mapreduce.api.engine_state import EngineState
from mapreduce.errors import JobError, ParameterMissing
from mapreduce.values.snapshots import IMMUTABLE, snapshot

Pair = tuple[Any, Any]
"""A key and a value."""


class _Params(dict[str, str]):
    """A dict whose error for a missing name explains how to set a parameter."""

    def __missing__(self, name: str) -> str:
        raise ParameterMissing(name, tuple(self))

    def __reduce__(self) -> tuple[type[dict[str, str]], tuple[dict[str, str]]]:
        """Pickle and copy as a plain dict, so that a job's output loads without this class."""
        return dict, (dict(self),)


@dataclass
class Context:
    """The `self.context` of a mapper or reducer: its parameters, counters and side files.

    Each task creates its own context. Create one yourself only to test a class without a job.

    Examples:
        >>> context = Context("wordcount", "map-00003.1", params={"least": "3"})
        >>> context.count("empty lines")
        >>> context.counters["empty lines"], int(context.params["least"])
        (1, 3)
    """

    job: str = ""
    """The name of the job."""
    task: str = ""
    """The name of this task attempt, such as "map-00003.1"."""
    run: str = ""
    """The unique name of this run of the job."""
    step: int = 1
    """The number of the current step, from 1."""
    reducers: int = 0
    """The number of partitions of this step, which is its number of reduce tasks."""
    params: Mapping[str, str] = field(default_factory=dict)
    """The parameters set by `--set name=value` or `Job(params=...)`, as strings."""
    input: str = ""
    """The input being mapped: a path or a key."""
    split: str = field(default="", kw_only=True)
    """An identifier for the task's share of the step's input: its split or its partition.

    It is the same in every attempt and runner, and does not change when other files are added.
    """
    counters: Counter[str] = field(default_factory=Counter)
    """The counters of this attempt so far; `count` adds to them."""
    status: str = ""
    """A short message for `mapreduce status`, in which your code can say what it is doing."""
    progress: float | None = None
    """The fraction of the task's work that is done, from 0 to 1.

    Your code may set it. By default the engine measures how much of the input has been processed.
    """
    _: KW_ONLY
    file_names: Sequence[str] = ()
    """The names of the job's side files."""
    scratch: Path | None = None
    """A local folder for temporary files, deleted when the task ends."""
    ending: ExitStack = field(default_factory=ExitStack, repr=False)
    """Resources to close when the task ends, also when it fails. Join threads before that."""
    _engine: EngineState = field(default_factory=EngineState, repr=False, compare=False)

    def __post_init__(self) -> None:
        if type(self.params) is dict:
            self.params = _Params(self.params)

    def emit(self, key: Any, value: Any, *, to: str = "") -> None:
        """Emit a pair, as an alternative to `yield`.

        Args:
            key: The pair's key.
            value: The pair's value. You may modify the key and the value afterwards.
            to: The name of one of `Job(outputs=...)`, to which any method can write. Without
                `to`, the calling method must not also use `yield`.
        """
        if not to:
            if type(key) not in IMMUTABLE or type(value) not in IMMUTABLE:
                key = snapshot(key)
                value = snapshot(value)
            self._engine.emitted.append((key, value))
        elif self._engine.write_named is None:
            raise JobError(f"the named output {to!r} can't be written here")
        else:
            self._engine.write_named(to, key, value)

    def count(self, name: str, by: int = 1) -> None:
        """Add to one of the job's counters, which appear in `RunResult.counters`.

        If a task runs several times, only the attempt whose output is used contributes.

        Args:
            name: The counter's name. A new counter starts at 0.
            by: The amount to add.
        """
        self.counters[name] += by

    def file(self, name: str) -> Path:
        """Return the local path of a side file.

        Args:
            name: The file name of one of `Job(files=...)`.

        Raises:
            JobError: The job has no such file.
        """
        if self._engine.find_file is None:
            raise JobError(f"the job has no side file {name!r}: add it with files=[...]")
        return self._engine.find_file(name)

    def broadcast(self, index: int = 0) -> Mapping[Any, tuple[Any, ...]]:
        """Return the output of a broadcast step as a lookup table.

        Tasks in one process share the table, so don't modify it or its values.

        Args:
            index: The step's position in `Step(broadcast=[...])`.

        Returns:
            A mapping from each key to its values, in output order. The keys are
            `mapreduce.values.canonical.canonical(key)`, which is the key itself for strings,
            numbers and tuples of these.
        """
        if self._engine.find_broadcast is None:
            raise JobError("broadcast() works only in the process of a task")
        return self._engine.find_broadcast(index)
