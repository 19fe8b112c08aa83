"""Hadoop's `Mapper` and `Reducer`, and the adapters through which the engine runs them.

A task calls an adapter's `map_all` or `reduce_all` once, and that calls the user's `run`.

`run` writes its pairs to a context object, whereas the engine expects an iterator of pairs. So
`run` executes in a greenlet, which is suspended after every 1,024 pairs to let the engine consume
them.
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
    """The base class of mappers. By default `map` writes each record unchanged.

    For text input `key` is a LongWritable with the position of the line in its file, in bytes, and
    `value` is the line as Text.
    """

    def setup(self, context: MapContext) -> None:
        """Prepare the mapper. This is called once, before the first record of a task."""

    def map(self, key: Any, value: Any, context: MapContext) -> None:
        """Process one record, and write any results with `context.write`."""
        context.write(key, value)

    def cleanup(self, context: MapContext) -> None:
        """Finish the task. This is called once, after the last record or when `map` fails."""

    def run(self, context: MapContext) -> None:
        """Run the whole task. Can be overridden, for example to read less or to use threads."""
        self.setup(context)
        method: Callable[..., object] = self.map
        with _cleaned_up(self.cleanup, context):
            while context.next_key_value():
                if method(context.current_key, context.current_value, context) is not None:
                    raise _returned(method)


class Reducer:
    """The base class of reducers and combiners. By default `reduce` writes each pair unchanged.

    For a combiner, only `setup` and `reduce` are called, any number of times. A combiner must
    write its pairs with the key that it received.
    """

    def setup(self, context: ReduceContext) -> None:
        """Prepare the reducer. This is called once, before the first key of a task."""

    def reduce(self, key: Any, values: Iterator[Any], context: ReduceContext) -> None:
        """Process one key and its values, and write any results with `context.write`.

        Keys arrive in sorted order. `values` is read lazily, and can be iterated only once.
        """
        for value in values:
            context.write(context.current_key, value)

    def cleanup(self, context: ReduceContext) -> None:
        """Finish the task. This is called once, after the last key or when `reduce` fails."""

    def run(self, context: ReduceContext) -> None:
        """Run the whole task. Can be overridden, for example to stop early."""
        self.setup(context)
        method: Callable[..., object] = self.reduce
        with _cleaned_up(self.cleanup, context):
            while context.next_key():
                if method(context.current_key, context.values, context) is not None:
                    raise _returned(method)


@contextlib.contextmanager
def _cleaned_up(cleanup: Callable[[Any], object], context: TaskContext) -> Iterator[None]:
    """Call `cleanup` at the end of the `with` block, even after an error.

    If `cleanup` fails too, the first error is raised, with a note about the second.
    """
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
    """Return the error for a user's method that returned a value instead of writing it."""
    return JobError(
        f"{place_of(method)} returned a value: write pairs with context.write(key, value)"
    )


class _Task(TaskObject):
    """The base of the adapters that present the user's Hadoop class `user` to the engine.

    An adapter's methods take the names of the user's methods, so that errors show those names.
    """

    def __init__(self, settings: Settings, user: type) -> None:
        self.settings = settings
        self.user = user

    def _streamed(self, context: TaskContext) -> Iterator[Pair]:
        """Return an iterator over the pairs that the user's `run` method writes.

        `run` is stopped when the task ends, even if the task fails outside the user's code.
        """
        pairs = context._streamed(self.user().run)
        self.context.ending.callback(pairs.close)
        return pairs


class MapTask(_Task):
    """An adapter that calls a Hadoop mapper's `run` on all records of a task."""

    def __init__(self, settings: Settings, user: type[Mapper]) -> None:
        super().__init__(settings, user)
        method = user.map if user.run is Mapper.run else user.run
        self.map_all = functools.update_wrapper(lambda records: self._map_all(records), method)

    def _map_all(self, records: Iterable[Pair]) -> Iterator[Pair]:
        context = MapContext(self.context, self.settings, self.user.__qualname__, records)
        return self._streamed(context)


class ReduceTask(_Task):
    """An adapter that calls a Hadoop reducer's `run` on all groups of a task."""

    def __init__(self, settings: Settings, user: type[Reducer]) -> None:
        super().__init__(settings, user)
        method = user.reduce if user.run is Reducer.run else user.run
        self.reduce_all = functools.update_wrapper(lambda groups: self._reduce_all(groups), method)

    def _reduce_all(self, groups: Iterable[tuple[Any, Iterator[Any]]]) -> Iterator[Pair]:
        if self.settings.partitioner is not None:
            groups = without_partitions(groups)
        context = ReduceContext(self.context, self.settings, self.user.__qualname__, groups)
        return self._streamed(context)


class CombineTask(_Task):
    """An adapter that calls a Hadoop combiner's `reduce` for one key at a time."""

    def __init__(self, settings: Settings, user: type[Reducer]) -> None:
        super().__init__(settings, user)
        combine = self._with_partition if settings.partitioner else self._combined
        self.reduce = functools.update_wrapper(
            lambda key, values: combine(key, values), user.reduce
        )

    def setup(self) -> None:
        self._combiner = self.user()
        self._setup_context = self._context_for([])
        self._combiner.setup(self._setup_context)
        self._setup_context._taken()  # a combiner can write only to the key that it is combining

    def _with_partition(self, key: Any, values: Iterator[Any]) -> list[Pair]:
        partition, key = key
        pairs = self._combined(key, values)
        return [((partition, written), value) for written, value in pairs]

    def _combined(self, key: Any, values: Iterator[Any]) -> list[Pair]:
        context = self._context_for([(key, values)])
        context.next_key()
        method: Callable[..., object] = self._combiner.reduce
        if method(context.current_key, context.values, context) is not None:
            raise _returned(method)
        # Hadoop passes one context to all methods, so a combiner may have kept that of `setup`.
        return context._taken() + self._setup_context._taken()

    def _context_for(self, groups: Iterable[tuple[Any, Iterable[Any]]]) -> ReduceContext:
        return ReduceContext(
            self.context, self.settings, self.user.__qualname__, groups, combines=True
        )


def factory(task: type[_Task], settings: Settings, user: type) -> Callable[[], Any]:
    """Return a function that creates the adapter `task`, and is named after the user's class."""
    # Remove the other user classes from the settings, so that editing the reducer does not
    # change the fingerprints of the map tasks.
    settings = dataclasses.replace(settings, mapper=Mapper, reducer=Reducer, combiner=None)
    return named_like(user, functools.partial(task, settings, user))


def named_like(user: type, function: Callable[..., Any]) -> Callable[..., Any]:
    """Give `function` the name and module of the user's class, so the job ships that module."""
    vars(function).update(__name__=user.__qualname__, __module__=user.__module__)
    return function
