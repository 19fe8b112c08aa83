"""Hadoop's `Mapper` and `Reducer`, and the classes that run them in tasks.

A task calls `map_all` or `reduce_all` of these classes once, which calls the user's `run`.
"""

import contextlib
import dataclasses
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair, TaskObject
from mapreduce.errors import JobError, place_of
from mapreduce.hadoop.contexts import MapContext, ReduceContext, TaskContext
from mapreduce.hadoop.settings import Settings, without_partitions


class Mapper:
    """The base of mappers. By default `map` writes each record unchanged.

    For text input `key` is a LongWritable with the position of the line in its file, in bytes, and
    `value` is the line as Text.
    """

    def setup(self, context: MapContext) -> None:
        """Called once before the first record of a task."""

    def map(self, key: Any, value: Any, context: MapContext) -> None:
        """Called for each record."""
        context.write(key, value)

    def cleanup(self, context: MapContext) -> None:
        """Called once after the last record of a task, or when `map` has failed."""

    def run(self, context: MapContext) -> None:
        """Run the whole task. Can be overridden, for example to read less or to use threads."""
        self.setup(context)
        user: Callable[..., object] = self.map
        with _cleaned_up(self.cleanup, context):
            while context.next_key_value():
                if user(context.current_key, context.current_value, context) is not None:
                    raise _returned(user)


class Reducer:
    """The base of reducers and combiners. By default `reduce` writes each value with its key.

    Of a combiner only `setup` and `reduce` are called, any number of times. It must write pairs
    with the key that it got.
    """

    def setup(self, context: ReduceContext) -> None:
        """Called once before the first key of a task."""

    def reduce(self, key: Any, values: Iterator[Any], context: ReduceContext) -> None:
        """Called for each key, in order. `values` are read while they are iterated, and can be
        iterated only once."""
        for value in values:
            context.write(context.current_key, value)

    def cleanup(self, context: ReduceContext) -> None:
        """Called once after the last key of a task, or when `reduce` has failed."""

    def run(self, context: ReduceContext) -> None:
        """Run the whole task. Can be overridden, for example to stop early."""
        self.setup(context)
        user: Callable[..., object] = self.reduce
        with _cleaned_up(self.cleanup, context):
            while context.next_key():
                if user(context.current_key, context.values, context) is not None:
                    raise _returned(user)


@contextlib.contextmanager
def _cleaned_up(cleanup: Callable[[Any], object], context: TaskContext) -> Iterator[None]:
    """Call `cleanup` at the end, also after an error. If it fails too, the first error is raised
    with a note about the second."""
    try:
        yield
    except BaseException as error:
        try:
            cleanup(context)
        except Exception as later:
            error.add_note(f"after that {place_of(cleanup)} raised {later!r}")
        raise
    cleanup(context)


def _returned(method: Callable[..., object]) -> JobError:
    """The error of a method that returned a value, which would be lost."""
    return JobError(
        f"{place_of(method)} returned a value: write pairs with context.write(key, value)"
    )


class _Task(TaskObject):
    """The mapper, reducer or combiner that a task creates. Its methods have the names of the user's
    methods, so that errors show these."""

    def __init__(self, settings: Settings, user: type) -> None:
        self.settings = settings
        self.user = user

    def _streamed(self, context: TaskContext) -> Iterator[Pair]:
        """The pairs that `run` writes. The end of the task ends `run` too, also after an error
        elsewhere."""
        pairs = context.streamed(self.user().run)
        self.context.ending.callback(pairs.close)
        return pairs


class MapTask(_Task):
    """A mapper's `run` over all records of a task."""

    def __init__(self, settings: Settings, user: type[Mapper]) -> None:
        super().__init__(settings, user)
        own = user.map if user.run is Mapper.run else user.run
        self.map_all = functools.update_wrapper(lambda records: self._map_all(records), own)

    def _map_all(self, records: Iterable[Pair]) -> Iterator[Pair]:
        context = MapContext(self.context, self.settings, self.user.__qualname__, records)
        return self._streamed(context)


class ReduceTask(_Task):
    """A reducer's `run` over all groups of a task."""

    def __init__(self, settings: Settings, user: type[Reducer]) -> None:
        super().__init__(settings, user)
        own = user.reduce if user.run is Reducer.run else user.run
        self.reduce_all = functools.update_wrapper(lambda groups: self._reduce_all(groups), own)

    def _reduce_all(self, groups: Iterable[tuple[Any, Iterator[Any]]]) -> Iterator[Pair]:
        if self.settings.partitioner is not None:
            groups = without_partitions(groups)
        context = ReduceContext(self.context, self.settings, self.user.__qualname__, groups)
        return self._streamed(context)


class CombineTask(_Task):
    """Calls a combiner's `reduce` for one key at a time."""

    def __init__(self, settings: Settings, user: type[Reducer]) -> None:
        super().__init__(settings, user)
        combine = self._with_partition if settings.partitioner else self._combined
        self.reduce = functools.update_wrapper(
            lambda key, values: combine(key, values), user.reduce
        )

    def setup(self) -> None:
        self._combiner = self.user()
        self._combiner.setup(self._context_for([]))

    def _with_partition(self, key: Any, values: Iterator[Any]) -> list[Pair]:
        partition, key = key
        pairs = self._combined(key, values)
        return [((partition, written), value) for written, value in pairs]

    def _combined(self, key: Any, values: Iterator[Any]) -> list[Pair]:
        context = self._context_for([(key, values)])
        context.next_key()
        user: Callable[..., object] = self._combiner.reduce
        if user(context.current_key, context.values, context) is not None:
            raise _returned(user)
        return context.taken()

    def _context_for(self, groups: Iterable[tuple[Any, Iterable[Any]]]) -> ReduceContext:
        return ReduceContext(
            self.context, self.settings, self.user.__qualname__, groups, combines=True
        )


def factory(task: type[_Task], settings: Settings, user: type) -> Callable[[], Any]:
    """A function that creates a task's object. It has the name of the user's class."""
    # Without the other classes, so that an edit of the reducer does not change the map tasks.
    settings = dataclasses.replace(settings, mapper=Mapper, reducer=Reducer, combiner=None)
    return named_like(user, functools.partial(task, settings, user))


def named_like(user: type, function: Callable[..., Any]) -> Callable[..., Any]:
    """Give a function the name and module of the user's class, so that this module is sent with the
    job."""
    vars(function).update(__name__=user.__qualname__, __module__=user.__module__)
    return function
