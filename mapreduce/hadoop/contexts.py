"""The contexts of mappers and reducers: they read records or groups, and write pairs."""

import functools
import itertools
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

import greenlet

from mapreduce.api import Context, Pair
from mapreduce.data.batching import Batcher
from mapreduce.data.once import Once
from mapreduce.engine.shuffle.ordering import call_for
from mapreduce.engine.usercode.executables.environment import properties
from mapreduce.errors import JobError
from mapreduce.hadoop.settings import Configuration, PairPartitioner, Settings
from mapreduce.hadoop.writables import Writable, reader_of, wrapped
from mapreduce.values.snapshots import snapshot

BATCH_PAIRS = 1024
"""The user's `run` is paused after this many written pairs, or fewer large ones, until they have
been processed."""


class FileSplit(NamedTuple):
    """The input file of the current record."""

    path: str

    def get_path(self) -> str:
        return self.path


@dataclass(frozen=True)
class Counter:
    """One of the job's counters. Its value here is the count of this task only."""

    context: Context
    name: str

    def increment(self, by: int = 1) -> None:
        self.context.count(self.name, by)

    def get_value(self) -> int:
        return self.context.counters[self.name]


def counter_name(group: str | Enum, name: str | None = None) -> str:
    """The name of a counter in `mapreduce.Job`, for its group and name or for a member of an enum.

    >>> counter_name("words", "long"), counter_name(Enum("Words", "LONG").LONG)
    ('words.long', 'Words.LONG')
    """
    return f"{type(group).__name__}.{group.name}" if isinstance(group, Enum) else f"{group}.{name}"


class TaskContext:
    """The base of both contexts. `user` is the name of the user's class, for errors."""

    def __init__(self, context: Context, settings: Settings, user: str) -> None:
        self.context = context
        """The task's `mapreduce.Context`, for example for its side files."""
        self.settings = settings
        """Internal: the classes of the job."""
        self.current_key: Any = None
        """The key of the current record or group."""
        self._user = user
        self._pairs: list[Pair] = []
        self._batcher = Batcher()
        self._pause: Callable[[], object] | None = None
        self._pair_of: Callable[[Any, Any], Pair] = _written
        self._declare("map_output", settings.map_key, settings.map_value)

    @functools.cached_property
    def configuration(self) -> Configuration:
        """The job's configuration, with Hadoop's properties of the task."""
        return Configuration({**self.context.params, **properties(self.context)})

    def write(self, key: Any, value: Any) -> None:
        """Write a pair. The objects may be changed and written again immediately.

        Raises `JobError` if their classes are not those that the job declares.
        """
        if type(key) is not self._key_class or type(value) is not self._value_class:
            self._raise_wrong_class(key, value)
        self._pairs.append(pair := snapshot(self._pair_of(key, value)))
        is_full = self._batcher.is_filled_by(pair) or len(self._pairs) >= BATCH_PAIRS
        if is_full and self._pause is not None:
            self._pause()

    def get_current_key(self) -> Any:
        """The same as `current_key`."""
        return self.current_key

    def get_counter(self, group: str | Enum, name: str | None = None) -> Counter:
        """A counter with `increment(by=1)` and `get_value()`, by its group and name or by a member
        of an enum. Its value is the count of this task only."""
        return Counter(self.context, counter_name(group, name))

    def set_status(self, status: str) -> None:
        """Set a short description of the task's progress, for `mapreduce status`."""
        self.context.status = status

    def get_configuration(self) -> Configuration:
        """The same as `configuration`."""
        return self.configuration

    def get_job_name(self) -> str:
        """The name of the job."""
        return self.context.job

    def get_task_attempt_id(self) -> str:
        """The name of this attempt, such as "map-00003.1"."""
        return self.context.task

    def progress(self) -> None:
        """Does nothing: a task is alive while its process is."""

    def taken(self) -> list[Pair]:
        """Internal: the pairs written since the last call."""
        pairs = self._pairs.copy()
        self._batcher.clear()
        del self._pairs[: len(pairs)]  # a thread may have written more meanwhile
        return pairs

    def streamed(self, run: Callable[["TaskContext"], object]) -> Generator[Pair, None, None]:
        """Internal: yield the pairs that `run` writes, while it runs in a greenlet. It is paused
        while they are processed. If the generator is closed early, an exception ends `run`, and
        pairs that it writes after that are lost."""
        running = greenlet.greenlet(run)
        thread = threading.get_ident()

        def pause() -> None:
            if threading.get_ident() == thread:  # other threads can't switch to its greenlets
                running.parent.switch()

        self._pause = pause
        try:
            while not running.dead:
                running.parent = greenlet.getcurrent()
                # The first switch calls `run(self)`, later ones resume it.
                running.switch(*(() if running else (self,)))
                yield from self.taken()
        finally:
            self._pause = None
            if running:
                running.throw()

    def _writes_output(self) -> None:
        """Let `write` check and convert pairs for the job's output."""
        settings = self.settings
        self._declare("output", settings.output_key, settings.output_value)
        if settings.as_objects:
            self._pair_of = _copied
        else:
            self._pair_of = _key_as_value if settings.bare_key else _as_text

    def _declare(self, which: str, key: type[Writable], value: type[Writable]) -> None:
        self._which = which
        self._key_class = key
        self._value_class = value

    def _raise_wrong_class(self, key: Any, value: Any) -> None:
        for part, written, declared in (
            ("key", key, self._key_class),
            ("value", value, self._value_class),
        ):
            if type(written) is not declared:
                kind = type(written).__name__
                raise JobError(
                    f"{self._user} wrote the {part} {repr(written)[:80]}, {kind}, "
                    f"and the job's {self._which} {part} class is {declared.__name__}: write that, "
                    f"or declare it with set_{self._which}_{part}_class"
                )


def _written(key: Any, value: Any) -> Pair:
    return key.write(), value.write()


def _copied(key: Any, value: Any) -> Pair:
    """Copies of both objects, as user code may change its own."""
    return type(key).read_fields(key.write()), type(value).read_fields(value.write())


def _as_text(key: Any, value: Any) -> Pair:
    return key.output(), value.output()


def _key_as_value(key: Any, value: Any) -> Pair:
    """The key in place of the value, for a format that writes only values."""
    return None, key.output()


class MapContext(TaskContext):
    """A mapper's context: `while context.next_key_value(): ...`."""

    def __init__(
        self, context: Context, settings: Settings, user: str, records: Iterable[Pair]
    ) -> None:
        """Internal: tasks create their contexts."""
        super().__init__(context, settings, user)
        self.current_value: Any = None
        """The value of the current record."""
        self._records = itertools.chain(records)  # an iterator, which `next_key_value` advances
        if context.reducers == 0:
            self._writes_output()
        elif settings.partitioner is not None:
            self._pair_of = PairPartitioner(settings.partitioner(), context.reducers)

    def next_key_value(self) -> bool:
        """Read the next record. Returns False at the end."""
        for key, value in self._records:
            self.current_key, self.current_value = wrapped(key), wrapped(value)
            return True
        return False

    def get_current_value(self) -> Any:
        """The same as `current_value`."""
        return self.current_value

    def get_input_split(self) -> FileSplit:
        """An object whose `get_path()` returns the file of the current record."""
        return FileSplit(self.context.input)


class ReduceContext(TaskContext):
    """A reducer's context: `while context.next_key(): ...`.

    With a grouping comparator the keys of a group may differ. Then `current_key` is the key of the
    last value read, while the argument `key` of `reduce` remains the first one.
    """

    def __init__(
        self,
        context: Context,
        settings: Settings,
        user: str,
        groups: Iterable[tuple[Any, Iterable[Any]]],
        *,
        combines: bool = False,
    ) -> None:
        """Internal: tasks create their contexts."""
        super().__init__(context, settings, user)
        self.values: Iterator[Any] = iter(())
        """An iterator over the values of the current group. They need not fit into memory."""
        self._read_key = reader_of(settings.map_key)
        self._read_value = reader_of(settings.map_value)
        if combines:
            self._groups = self._by_key(groups)
        else:
            self._writes_output()
            rank = settings.group_rank()
            self._groups = self._by_key(groups) if rank is None else self._by_rank(groups, rank)

    def next_key(self) -> bool:
        """Read the next group, and skip unread values of the current one. Returns False at the
        end."""
        for values in self._groups:
            self.values = values
            return True
        return False

    def get_values(self) -> Iterator[Any]:
        """The same as `values`."""
        return self.values

    def _by_key(self, groups: Iterable[tuple[Any, Iterable[Any]]]) -> Iterator[Iterator[Any]]:
        for key, values in groups:
            self.current_key = self._read_key(key)
            yield self._read(values)

    def _by_rank(
        self, groups: Iterable[tuple[Any, Iterable[Any]]], rank: Callable[[Any], Any]
    ) -> Iterator[Iterator[Any]]:
        """Join the groups of adjacent keys with the same rank."""
        for _, same in itertools.groupby(groups, lambda group: call_for(rank, group[0])):
            key, values = next(same)
            self.current_key = self._read_key(key)
            yield Once(self._read(values), self._others(same))  # noqa: B031

    def _others(self, same: Iterable[tuple[Any, Iterable[Any]]]) -> Iterator[Any]:
        """The values of all keys in a joined group after the first."""
        for key, values in same:
            self.current_key = self._read_key(key)
            yield from self._read(values)

    def _read(self, values: Iterable[Any]) -> Iterator[Any]:
        """Convert values to objects. `map` would end silently if `read_fields` raises
        StopIteration."""
        read = self._read_value
        return Once(read(value) for value in values)


class MultipleOutputs:
    """The named outputs of a task. `add_named_output` adds them to the job."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context

    def write(self, name: str, key: Any, value: Any) -> None:
        """Write a pair of any Writables to the output `name`, in files such as `NAME-r-00000`."""
        self._context.context.emit(key.output(), value.output(), to=name)

    def close(self) -> None:
        """Does nothing: the outputs are closed at the end of the task."""

    @staticmethod
    def add_named_output(job: Any, name: str, output_format: str = "text") -> None:
        """Add the output `name` to a job. `output_format` is as for
        `Job.set_output_format_class`."""
        job.named_outputs[name] = output_format
