"""The base classes of mappers and reducers, and the reducers that have a name."""

import itertools
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import mapreduce.values.aggregates as aggregates
from mapreduce.api.context import Context, Pair
from mapreduce.errors import JobError, place_of, raised_by


class TaskObject:
    """The base of `Mapper`, `Reducer` and `PartitionReducer`. Each task creates its own object."""

    context: Context = Context()
    """Set for each task, before `setup` is called."""

    def setup(self) -> None:
        """Called once before the first record, key or piece of a task."""

    def cleanup(self) -> Iterable[Pair] | None:
        """Called once at the end of a task, after the last record, key or piece, and after the
        method `output` of a `PartitionReducer`; may yield further pairs."""
        return ()


class Mapper(TaskObject):
    """The base class of mappers: `map` is called once for each input record.

    Instead of `map` a class may define `map_batch(records)`, called with an iterable of many
    records, or `map_all(records)`, called once for each task with an iterator over all its records.
    A record is a pair (key, value). Both return pairs as `map` does. Or it may define
    `map_table(table)`, called with a `pyarrow.Table` of many records; it returns a table with two
    columns, keys and values, or pairs.

    >>> class Words(Mapper):
    ...     def map(self, key, value):
    ...         for word in value.split():
    ...             yield word, 1
    >>> list(Words().map(0, "to be"))
    [('to', 1), ('be', 1)]
    """

    def map(self, key: Any, value: Any) -> Iterable[Pair] | None:
        """Yield any number of pairs for one record. In text files, `key` is the byte offset of the
        line, and `value` is the line without its line end."""
        return ((key, value),)


class Reducer(TaskObject):
    """The base class of reducers and combiners: `reduce` is called once for each key, in key order.

    Instead of `reduce` a class may define `reduce_all(groups)`, called once for each task with an
    iterator over all its groups in key order. A group is a key and an iterator of its values, which
    can be read until the next group is taken.

    A combiner is a reducer that also runs in map tasks, any number of times, on some of a key's
    values. It must yield pairs with the key it was called with.
    """

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair] | None:
        """Yield any number of pairs for one key. `values` can be read once."""
        return zip(itertools.repeat(key), values)


class Sum(Reducer):
    """The reducer "sum"."""

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, aggregates.total(values)


class Count(Reducer):
    """The reducer "count"."""

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, aggregates.count(values)


class Min(Reducer):
    """The reducer "min"."""

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, aggregates.minimum(values)


class Max(Reducer):
    """The reducer "max"."""

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, aggregates.maximum(values)


class Mean(Reducer):
    """The reducer "mean": a float, which does not depend on the order of the values.

    >>> list(Mean().reduce("a", iter([0.1] * 10))), list(Mean().reduce("b", iter([1, 2])))
    ([('a', 0.1)], [('b', 1.5)])
    """

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, aggregates.mean(values)


class Listed(Reducer):
    """The reducer "list"."""

    def reduce(self, key: Any, values: Iterator[Any]) -> Iterable[Pair]:
        yield key, list(values)


class PartitionReducer(TaskObject, ABC):
    """The base class of reducers that process the output of one map task at a time: `reduce` is
    called once for each map task's piece, in task order, and then `output` returns the result.

    One piece at a time is in memory. How pairs are divided into pieces depends on the input splits,
    which change with the input files and with options such as `split_bytes`. So the result should
    not depend on that division.

    >>> class Longest(PartitionReducer):
    ...     def setup(self):
    ...         self.longest = ""
    ...     def reduce(self, map_output):
    ...         self.longest = max([self.longest, *(word for word, _ in map_output)], key=len)
    ...     def output(self):
    ...         yield self.longest, len(self.longest)
    """

    @abstractmethod
    def reduce(self, map_output: list[Pair]) -> None:
        """Process all pairs that one map task emitted for this partition, sorted by key; pairs of
        one key are in the order of emission. Map tasks without pairs for it are left out."""

    @abstractmethod
    def output(self) -> Iterable[Pair] | None:
        """Called once, after the last piece: yield the pairs of the result."""

    def reduce_all(self, pieces: Iterator[tuple[str, Iterator[Pair]]]) -> Iterable[Pair] | None:
        """Internal: called by the engine with the name and the pairs of each map task."""
        for task, pairs in pieces:
            map_output = list(pairs)
            try:
                returned: object = self.reduce(map_output)
            except Exception as error:
                error = raised_by(self.reduce, error, f", for the piece of {task}")
                raise error
            if returned is not None:
                raise JobError(
                    f"{place_of(self.reduce)} yields or returns something, but only output() may "
                    "return pairs: keep results of a piece in self"
                )
        try:
            return self.output()
        except Exception as error:
            error = raised_by(self.output, error)
            raise error


MAP_METHODS = ("map_all", "map_batch", "map", "map_table", "map_tables")
REDUCE_METHODS = ("reduce_all", "reduce")
"""The methods that process records or groups; the first that a class defines is called."""


def method_of(user: Any, methods: Sequence[str]) -> str:
    """The first of `methods` that a class or object defines, else the default one."""
    default = "map" if methods is MAP_METHODS else "reduce"
    for name in methods:
        if _defines(user, name):
            return name
    return default


def _defines(user: Any, name: str) -> bool:
    """True if `user` has a method, and not only the `map` of `Mapper`."""
    method = getattr(user, name, None)
    return method is not None and getattr(method, "__func__", method) is not Mapper.map


def check_methods(user: Any, base: type[Mapper] | type[Reducer]) -> str:
    """The name of the method to call. Raises `JobError` if a class or object lacks a method that
    mappers or reducers need."""
    method = method_of(user, REDUCE_METHODS if base is Reducer else MAP_METHODS)
    lacks = [name for name in ("setup", method, "cleanup") if not hasattr(user, name)]
    if lacks:
        kind = user if isinstance(user, type) else type(user)
        raise JobError(
            f"{kind.__qualname__} is not a {base.__name__.lower()}, it lacks {', '.join(lacks)}: "
            f"derive it from mapreduce.{base.__name__}"
        )
    return method
