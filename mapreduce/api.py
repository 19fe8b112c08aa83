"""What users write: mappers, reducers and steps; and `Context`, which tells them of their task."""

import enum
import inspect
import itertools
import operator
import os
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol, TypeAlias, runtime_checkable

import mapreduce.aggregates as aggregates
from mapreduce.errors import JobError, ParameterMissing, place_of, raised_by
from mapreduce.snapshots import IMMUTABLE, snapshot

Pair = tuple[Any, Any]
"""A key and a value."""


class _Params(dict[str, str]):
    """A dict whose error for a missing name explains how to set a parameter."""

    def __missing__(self, name: str) -> str:
        raise ParameterMissing(name, tuple(self))

    def __reduce__(self) -> tuple[type[dict[str, str]], tuple[dict[str, str]]]:
        """Copies and pickles are plain dicts, so that reading a job's output needs no class."""
        return dict, (dict(self),)


@dataclass
class Context:
    """Where user code is running: `self.context` in a mapper or reducer.

    >>> context = Context("wordcount", "map-00003.1", params={"least": "3"})
    >>> context.count("empty lines")
    >>> context.counters["empty lines"], int(context.params["least"])
    (1, 3)
    """

    job: str = ""
    task: str = ""
    """The attempt, such as "map-00003.1"."""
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
    counters: Counter[str] = field(default_factory=Counter)
    status: str = ""
    """A short text for `mapreduce status` on what the task is doing. User code may set it."""
    progress: float | None = None
    """The part of the work that is done, from 0 to 1. User code may set it. If it does not, the
    progress of a task is how much of its input has been mapped or reduced."""
    measured: Callable[[], float] | None = field(default=None, repr=False)
    """Returns the progress measured by the engine."""
    file_names: Sequence[str] = ()
    """The names of the job's side files."""
    scratch: Path | None = None
    """A local folder for temporary files, deleted when the task ends."""
    ending: ExitStack = field(default_factory=ExitStack, repr=False)
    """Resources to close when the task ends, also when it fails."""
    find_file: Callable[[str], Path] | None = field(default=None, repr=False)
    write_named: Callable[[str, Any, Any], None] | None = field(default=None, repr=False)
    emitted: list[Pair] = field(default_factory=list, repr=False)
    """Emitted pairs that the caller of the user's method has not collected yet."""
    where: Callable[[bool], str] | None = field(default=None, repr=False)
    """Describes, for errors, the method being called and, if given True, its current record."""

    def __post_init__(self) -> None:
        if type(self.params) is dict:
            self.params = _Params(self.params)

    def emit(self, key: Any, value: Any, *, to: str = "") -> None:
        """Emit a pair, from a method that has no `yield`. With `to`, any method can write a pair to
        that named output of the job. The key and value may be modified afterwards."""
        if not to:
            if type(key) not in IMMUTABLE or type(value) not in IMMUTABLE:
                key, value = snapshot(key), snapshot(value)
            self.emitted.append((key, value))
        elif self.write_named is None:
            raise JobError(f"the named output {to!r} can't be written here")
        else:
            self.write_named(to, key, value)

    def count(self, name: str, by: int = 1) -> None:
        """Add to one of the job's counters. Only the attempt that wins its task is counted."""
        self.counters[name] += by

    def file(self, name: str) -> Path:
        """The local path of a side file, one of `Job(files=...)`, by its name.

        Raises `JobError` if the job has no such file.
        """
        if self.find_file is None:
            raise JobError(f"the job has no side file {name!r}: add it with files=[...]")
        return self.find_file(name)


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
    which differ between runners and input locations. For the same result everywhere, a reducer must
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
        """Called by the engine with the name and the pairs of each map task."""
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


MAP_METHODS = ("map_all", "map_batch", "map", "map_table")
REDUCE_METHODS = ("reduce_all", "reduce")
"""The methods that process records or groups; the first that a class defines is called."""


def method_of(user: Any, methods: Sequence[str]) -> str:
    """The first of `methods` that a class or object defines, else the default one."""
    default = "map" if methods is MAP_METHODS else "reduce"
    return next((name for name in methods if _defines(user, name)), default)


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


# Jobs --------------------------------------------------------------------------------------------


@dataclass(frozen=True, kw_only=True)
class Step:
    """One map and one reduce.

    `inputs` are what it reads: earlier steps of its job, `JOB_INPUTS`, paths, results of other
    jobs, or `Input`s of any of these. Without them it reads the step before, or as the first step
    the job's inputs.

    `mapper` and `reducer` are classes, or functions that return objects with the methods of
    `Mapper` and `Reducer`, or a `PartitionReducer`. The reducer may also be "sum", "count",
    "min", "max", "mean" or "list" of the values. Without a mapper the reducer gets the records
    unchanged; without a reducer the mapper's pairs are the output. Options of the shuffle:

    `combiner`      a class like `Reducer`, or a function of two values such as `operator.add`,
                    which folds the values of a key, or "sum", "min" or "max"
    `partitioner`   a function (key, number of partitions) -> partition, or a class with such a
                    method `partition`
    `do_hash`       instead of a partitioner, a function of the key that returns any int: the
                    partition is that int modulo the number of partitions
    `sort_key`      a function of the key: keys are sorted by its result
    `descending`    keys are sorted in descending order
    `group_key`     a function of the key: keys with the same result form one group, and `reduce`
                    is called once with that result and all their values, in key order
    `sort_values`   True, or a function of the value to sort by: the values of each key are sorted
    `total_order`   every key of a partition sorts before every key of the next one

    >>> Step(mapper=Mapper, reducer=Reducer, reducers=4, descending=True).reducers
    4
    >>> Step(mapper=Mapper, combiner=max)
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: a combiner without a reducer would change nothing; give it both
    """

    mapper: Callable[[], Any] | None = None
    reducer: Callable[[], Any] | str | None = None
    combiner: Callable[..., Any] | str | None = None
    partitioner: Callable[..., Any] | None = None
    reducers: int = 1
    do_hash: Callable[[Any], int] | None = None
    sort_key: Callable[[Any], Any] | None = None
    group_key: Callable[[Any], Any] | None = None
    sort_values: bool | Callable[[Any], Any] = False
    descending: bool = False
    total_order: bool = False
    # A repr or a hash with the inputs would visit each path through the graph.
    inputs: "Iterable[Given] | Given | None" = field(default=None, repr=False, hash=False)

    def __post_init__(self) -> None:
        if self.inputs is not None:
            object.__setattr__(self, "inputs", inputs_in(self.inputs))
            if not self.inputs:
                raise JobError("the inputs of a step are empty: name one, or leave `inputs` out")
        if self.reducers < 0:
            raise JobError(f"a step needs 0 or more reduce tasks, not {self.reducers}")
        reducer, combiner = _named(self.reducer, self.combiner)
        object.__setattr__(self, "reducer", reducer)
        object.__setattr__(self, "combiner", combiner)
        for name in _CALLED:
            _check_callable(name, getattr(self, name))
        if self.reducer is None or self.reducers == 0:
            self._check_has_no_use_for_a_reducer()
            object.__setattr__(self, "reducers", 0)
            object.__setattr__(self, "reducer", None)
        if self.partitioner is not None and self.do_hash is not None:
            raise JobError("partitioner and do_hash both choose a key's partition: give only one")
        if self.total_order and (chosen := self.partitioner or self.do_hash) is not None:
            name = "partitioner" if chosen is self.partitioner else "do_hash"
            raise JobError(f"total_order chooses the partitions itself: give it no {name}")
        if self.total_order and self.group_key is not None:
            raise JobError("total_order could split a group: give either group_key or total_order")
        if is_partition_reducer(self.reducer):
            check_partition_reducer(self)

    def _check_has_no_use_for_a_reducer(self) -> None:
        if self.combiner is not None:
            raise JobError("a combiner without a reducer would change nothing; give it both")
        for name in _OF_REDUCING:
            if getattr(self, name):
                raise JobError(
                    f"{name} needs a reducer and at least 1 reduce task: without them nothing is "
                    "sorted; mapreduce.Reducer itself returns all pairs unchanged"
                )


REDUCERS = {"sum": Sum, "count": Count, "min": Min, "max": Max, "mean": Mean, "list": Listed}
COMBINERS = {"sum": aggregates.add, "min": aggregates.lesser, "max": aggregates.greater}
PYTHON_COMBINERS = {"sum": operator.add, "min": min, "max": max}
"""Python's functions for the same. With the reducer of that name, they stand for the name."""


def _named(reducer: Any, combiner: Any) -> tuple[Any, Any]:
    """The code of a reducer and a combiner, of which each may be a name. Raises `JobError` for an
    unknown name, and for a combiner whose results are not what the reducer needs."""
    for kind, name in (("reducer", reducer), ("combiner", combiner)):
        if isinstance(name, str) and name not in REDUCERS:
            known = ", ".join(REDUCERS)
            raise JobError(f"no {kind} is called {name!r}: give one of {known}, or a class")
    if (combiner, reducer) == ("count", "sum"):
        reducer = "count"  # the sum of the counts
    for name, function in PYTHON_COMBINERS.items():
        if combiner is function and reducer in (name, REDUCERS[name]):
            combiner = name
    if isinstance(combiner, str):
        if combiner != reducer and (isinstance(reducer, str) or combiner not in COMBINERS):
            raise JobError(
                f"the combiner {combiner!r} would give the reducer other values than it needs: "
                'leave the combiner out; reducers with a name, such as "mean", need none'
            )
        combiner = COMBINERS.get(combiner)  # the others are part of their reducer
    return REDUCERS[reducer] if isinstance(reducer, str) else reducer, combiner


_CALLED = ("mapper", "reducer", "combiner", "partitioner", "do_hash", "sort_key", "group_key")
_OF_REDUCING = (
    *("partitioner", "do_hash", "sort_key", "group_key"),
    *("sort_values", "descending", "total_order"),
)


def is_partition_reducer(reducer: Any) -> bool:
    """True for a `PartitionReducer`, class or object, but not for a function that returns one."""
    reducer = getattr(reducer, "func", reducer)  # of a partial
    return issubclass(reducer if isinstance(reducer, type) else type(reducer), PartitionReducer)


def check_partition_reducer(step: Any, skip_bad_records: int = 0) -> None:
    """Raise `JobError` for options that a `PartitionReducer` does not support. `step` is a `Step`
    or a `StepSpec`, which has names instead of code."""
    if lacks := sorted(getattr(step.reducer, "__abstractmethods__", ())):
        raise JobError(
            f"{place_of(step.reducer)} lacks {' and '.join(lacks)}: a PartitionReducer has "
            "reduce(piece) and output()"
        )
    for name in _OF_KEYS:
        if getattr(step, name):
            raise JobError(
                f"{name} is about keys and their values, but a PartitionReducer gets whole pieces, "
                "all pairs of a map task: leave it out, or derive the reducer from "
                "mapreduce.Reducer"
            )
    if skip_bad_records:
        raise JobError(
            "skip_bad_records would skip the whole output of a map task, the unit that a "
            "PartitionReducer gets: leave it out, and let reduce() skip bad pairs"
        )


_OF_KEYS = ("combiner", "sort_key", "group_key", "sort_values", "descending", "total_order")


def _check_callable(name: str, value: Any) -> None:
    if value is not None and not (
        callable(value) or (name == "partitioner" and hasattr(value, "partition"))
    ):
        raise JobError(
            f"the {name} has to be a class or a function, and it is {value!r}: give the class "
            "itself; each task creates its own object"
        )
    if inspect.iscoroutinefunction(value):
        raise JobError(
            f"the {name} {place_of(value)} is async, and tasks await nothing: use a plain def"
        )


class JobInputs(enum.Enum):
    """The type of `JOB_INPUTS`."""

    JOB_INPUTS = "JOB_INPUTS"

    def __repr__(self) -> str:
        return self.name


JOB_INPUTS = JobInputs.JOB_INPUTS
"""As an input of a step: the inputs that its job is given, whichever these are."""


@runtime_checkable
class Result(Protocol):
    """The result of a finished job: see `mapreduce.runners.result.RunResult`."""

    output: str
    output_format: str
    parts: tuple[str, ...]


Origin: TypeAlias = str | Path | Result | Step | JobInputs
"""Where records come from."""


@dataclass(frozen=True)
class Input:
    """An input with its own format or mapper; use several of them for a join.

    `path` names files, or is the result of another job. Among the inputs of a step it may also be
    an earlier step or `JOB_INPUTS`.

    >>> Input("users.csv", format="csv:header=yes").path
    'users.csv'
    """

    path: Origin
    format: str | None = None
    """None: the job's `input_format`; for a result, the format that it was written in."""
    mapper: Callable[[], Any] | None = None
    """None: the mapper of the step that reads it."""

    def __post_init__(self) -> None:
        _check_callable("mapper", self.mapper)
        if not _is_origin(self.path):
            raise JobError(
                f"an input is a path, the result of a job, a Step or JOB_INPUTS, not {self.path!r}"
            )
        if isinstance(self.path, Step) and self.format is not None:
            raise JobError(f"the output of a step has no format: leave out {self.format!r}")


Given: TypeAlias = Origin | Input
"""An input, as jobs and steps accept it."""


def inputs_in(given: Iterable[Given] | Given | None) -> tuple[Input, ...]:
    """No, one or several inputs, each as an `Input`."""
    if given is None:
        return ()
    # A text and a result are iterable too.
    several: Iterable[Any] = (
        given if isinstance(given, Iterable) and not _is_origin(given) else [given]
    )
    return tuple(one if isinstance(one, Input) else Input(one) for one in several)


def _is_origin(given: object) -> bool:
    return isinstance(given, (str, os.PathLike, Step, JobInputs, Result))
