"""`Step`, a map stage with its reduce stage, and `Input`, which describes what a step reads."""

import contextlib
import enum
import inspect
import math
import operator
import os
import reprlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Literal, Protocol, TypeAlias, runtime_checkable

import dynamo.sizes as sizes
import mapreduce.values.aggregates as aggregates
from mapreduce.api.classes import Count, Listed, Max, Mean, Min, PartitionReducer, Sum
from mapreduce.api.items import Items
from mapreduce.api.option_values import as_flag, as_int
from mapreduce.errors import JobError, place_of

_MIN_MEMORY_BYTES = 1 << 20


def memory_bytes(size: int | float | str) -> int:
    """Convert a step's `memory` option, a number or a string with a unit, to bytes.

    Examples:
        >>> memory_bytes("2g"), memory_bytes(4e9)
        (2147483648, 4000000000)
    """
    with contextlib.suppress(ValueError):
        size_bytes = sizes.parse(str(as_int("memory", size, math.floor)))
        # A tiny size is refused, because the user has probably forgotten the unit.
        if not 0 < size_bytes < _MIN_MEMORY_BYTES:
            return size_bytes
    raise JobError(f"memory must be a size such as 4GiB or 500MB, at least 1 MiB, not {size!r}")


@dataclass(frozen=True, kw_only=True)
class Step:
    """One step of a `Job`: a map stage, optionally followed by a reduce stage.

    Args:
        mapper: A `Mapper` class, or a function of `(key, value)` or of `(value)` that returns or
            yields pairs. Without a mapper, the reducer receives the records unchanged.
        reducer: A `Reducer` or `PartitionReducer` class; a function of `(key, values)` that
            returns or yields pairs; a function of `(values)` that returns the value for their
            key; or "sum", "count", "min", "max", "mean" or "list". Without a reducer, the
            mapper's pairs are the output.
        combiner: Merges each key's values inside the map tasks. A `Reducer` class, a function of
            two values such as `operator.add`, or "sum", "min" or "max".
        partitioner: A function of `(key, number of partitions)` that returns the key's
            partition, or a class with such a `partition` method.
        reducers: Number of reduce tasks, or "auto" to choose it from the input size.
        do_hash: Instead of a partitioner, a function of the key that returns any int. The
            partition is that int modulo the number of partitions.
        sort_key: A function of the key, by whose result the keys are sorted.
        group_key: A function of the key. Keys with the same result form one group, and `reduce`
            is called once with that result and all their values, in key order.
        sort_values: True to sort each key's values, or a function of the value to sort them by.
        descending: Sort the keys in descending order.
        total_order: Partition by key range, so that the output is sorted across all partitions.
        concurrency: How many calls of an `async def` mapper a task runs at a time. 0 means 16.
        inputs: Earlier steps of the job, `JOB_INPUTS`, paths, `Items`, results of other jobs, or
            `Input`s of any of these. By default a step reads the previous step, and the first
            step reads the job's inputs.
        broadcast: Earlier steps with small outputs, which tasks read with `Context.broadcast`.
        max_splits: Read only the beginning of the input, in at most this many map tasks.
        stable_splits: Split the output of earlier steps so that the first splits are the same
            however much output follows them.
        cpus: CPU cores to reserve for each task on its worker: see docs/guides/resources.md.
        memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
        gpus: GPUs to reserve for each task.

    Raises:
        JobError: The arguments don't fit together, such as a combiner without a reducer.

    Examples:
        Count words, then group the words by their counts:

        >>> from mapreduce import Items, Job, Step
        >>> count = Step(mapper=lambda line: [(word, 1) for word in line.split()], reducer="sum")
        >>> invert = Step(mapper=lambda word, n: [(n, word)], reducer="list")
        >>> job = Job("frequencies", steps=[count, invert])
        >>> list(job.run(Items(["to be or not to be"]), runner="inline"))
        [(1, ['not', 'or']), (2, ['be', 'to'])]
    """

    mapper: Callable[..., Any] | None = None
    reducer: Callable[..., Any] | str | None = None
    combiner: Callable[..., Any] | str | None = None
    partitioner: Callable[..., Any] | None = None
    reducers: int | Literal["auto"] = 1
    do_hash: Callable[[Any], int] | None = None
    sort_key: Callable[[Any], Any] | None = None
    group_key: Callable[[Any], Any] | None = None
    sort_values: bool | Callable[[Any], Any] = False
    descending: bool = False
    total_order: bool = False
    concurrency: int = 0
    # `repr` and `hash` omit these two fields, or they would visit every path of the step graph.
    inputs: "Iterable[Given] | Given | None" = field(default=None, repr=False, hash=False)
    broadcast: "Sequence[Step]" = field(default=(), repr=False, hash=False)
    max_splits: int = 0
    stable_splits: bool = False
    cpus: int = 0
    memory: int | str = 0
    gpus: int = 0

    def __post_init__(self) -> None:
        object.__setattr__(self, "memory", memory_bytes(self.memory))
        # Tasks read the flags from this object. The numbers are converted with the job's options.
        for option in fields(self):
            if option.default is False and not callable(value := getattr(self, option.name)):
                object.__setattr__(self, option.name, as_flag(value))
        is_list = isinstance(self.broadcast, Sequence)
        if not (is_list and all(isinstance(step, Step) for step in self.broadcast)):
            raise JobError(
                f"broadcast is a list of earlier Steps, not {reprlib.repr(self.broadcast)}; for "
                "files, add a step that reads them: Step(inputs=PATH)"
            )
        object.__setattr__(self, "broadcast", tuple(self.broadcast))
        if self.inputs is not None:
            object.__setattr__(self, "inputs", inputs_in(self.inputs))
            if not self.inputs:
                raise JobError("the inputs of a step are empty: name one, or leave `inputs` out")
        if self.reducers != "auto" and (isinstance(self.reducers, str) or self.reducers < 0):
            raise JobError(f'a step needs 0 or more reduce tasks, or "auto", not {self.reducers!r}')
        reducer, combiner = _resolve_names(self.reducer, self.combiner)
        object.__setattr__(self, "reducer", reducer)
        object.__setattr__(self, "combiner", combiner)
        for name in _CALLABLE_OPTIONS:
            _check_callable(name, getattr(self, name))
        _check_combiner(self.combiner, self.reducer)
        if self.reducer is None or self.reducers == 0:
            self._check_map_only_options()
            object.__setattr__(self, "reducers", 0)
            object.__setattr__(self, "reducer", None)
        if self.partitioner is not None and self.do_hash is not None:
            raise JobError("partitioner and do_hash both choose a key's partition: give only one")
        if self.total_order and (chosen := self.partitioner or self.do_hash) is not None:
            name = "partitioner" if chosen is self.partitioner else "do_hash"
            raise JobError(f"`total_order` chooses the partitions itself: leave out `{name}`")
        if self.total_order and self.group_key is not None:
            raise JobError("total_order could split a group: give either group_key or total_order")
        if is_partition_reducer(self.reducer):
            check_partition_reducer(self)

    def _check_map_only_options(self) -> None:
        if self.combiner is not None:
            raise JobError("a combiner without a reducer never runs: add a `reducer`, or remove it")
        for name in _REDUCE_OPTIONS:
            if getattr(self, name):
                raise JobError(
                    f"{name} needs a reducer and at least 1 reduce task: without them nothing is "
                    "sorted; mapreduce.Reducer itself returns all pairs unchanged"
                )


REDUCERS = {"sum": Sum, "count": Count, "min": Min, "max": Max, "mean": Mean, "list": Listed}
COMBINERS = {"sum": aggregates.add, "min": aggregates.lesser, "max": aggregates.greater}
PYTHON_COMBINERS = {"sum": operator.add, "min": min, "max": max}
"""Python's equivalents of `COMBINERS`.

If a step pairs such a function with the built-in reducer of the same name, the entry of
`COMBINERS` is used instead.
"""


def _resolve_names(reducer: Any, combiner: Any) -> tuple[Any, Any]:
    """Resolve names such as "sum", and return the reducer and the combiner as callables.

    Raises `JobError` for an unknown name, and for a combiner whose results the reducer can't use.
    """
    for kind, name in (("reducer", reducer), ("combiner", combiner)):
        if isinstance(name, str) and name not in REDUCERS:
            known = ", ".join(REDUCERS)
            raise JobError(f"no {kind} is called {name!r}: give one of {known}, or a class")
    if (combiner, reducer) == ("count", "sum"):
        # Summing partial counts is what the reducer "count" does.
        reducer = "count"
    for name, function in PYTHON_COMBINERS.items():
        if combiner is function and reducer in (name, REDUCERS[name]):
            combiner = name
    if isinstance(combiner, str):
        if combiner != reducer and (isinstance(reducer, str) or combiner not in COMBINERS):
            raise JobError(
                f"the combiner {combiner!r} would change the result of this reducer: "
                'leave the combiner out; built-in reducers, such as "mean", need none'
            )
        # "count", "mean" and "list" become None, because those reducers need no combiner.
        combiner = COMBINERS.get(combiner)
    return REDUCERS[reducer] if isinstance(reducer, str) else reducer, combiner


_CALLABLE_OPTIONS = (
    "mapper",
    "reducer",
    "combiner",
    "partitioner",
    "do_hash",
    "sort_key",
    "group_key",
)
_REDUCE_OPTIONS = (
    *("partitioner", "do_hash", "sort_key", "group_key"),
    *("sort_values", "descending", "total_order"),
)


def is_partition_reducer(reducer: Any) -> bool:
    """Return True for a `PartitionReducer` class or instance, but not for a factory function."""
    reducer = getattr(reducer, "func", reducer)  # unwrap a `functools.partial`
    return issubclass(reducer if isinstance(reducer, type) else type(reducer), PartitionReducer)


def check_partition_reducer(step: Any, skip_bad_records: int = 0) -> None:
    """Raise `JobError` if a `PartitionReducer` lacks a method or is given unsupported options.

    `step` is a `Step`, or a `StepSpec`, which contains names instead of code.
    """
    if lacks := sorted(getattr(step.reducer, "__abstractmethods__", ())):
        raise JobError(
            f"{place_of(step.reducer)} lacks {' and '.join(lacks)}: a PartitionReducer has "
            "reduce(piece) and output()"
        )
    for name in _KEY_OPTIONS:
        if getattr(step, name):
            raise JobError(
                f"`{name}` can't be used with a PartitionReducer, which receives all pairs of a "
                "map task at once: leave it out, or derive the reducer from mapreduce.Reducer"
            )
    if skip_bad_records:
        raise JobError(
            "skip_bad_records would skip the whole output of a map task, the unit that a "
            "PartitionReducer gets: leave it out, and let reduce() skip bad pairs"
        )


_KEY_OPTIONS = ("combiner", "sort_key", "group_key", "sort_values", "descending", "total_order")


def _check_combiner(combiner: Any, reducer: Any) -> None:
    """Raise `JobError` if a reducer function is used as a combiner.

    Both kinds of function have two parameters, so the reducer would be called with two values
    instead of `(key, values)`.
    """
    if not (inspect.isfunction(combiner) and combiner.__code__.co_argcount):
        return
    if combiner is reducer or inspect.isgeneratorfunction(combiner):
        raise JobError(
            f"the combiner {place_of(combiner)} is a reducer, but a `combiner` function must merge "
            "two values into one, as `operator.add` does: rewrite it, or use a Reducer class"
        )


def _check_callable(name: str, value: Any) -> None:
    if value is not None and not (
        callable(value) or (name == "partitioner" and hasattr(value, "partition"))
    ):
        raise JobError(
            f"the {name} has to be a class or a function, and it is {value!r}: give the class "
            "itself; each task creates its own object"
        )
    if name != "mapper" and (
        inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value)
    ):
        raise JobError(
            f"the {name} {place_of(value)} is async, but only mappers can be: use a plain def"
        )


class JobInputs(enum.Enum):
    """The type of `JOB_INPUTS`."""

    JOB_INPUTS = "JOB_INPUTS"

    def __repr__(self) -> str:
        return self.name


JOB_INPUTS = JobInputs.JOB_INPUTS
"""As an input of a step, this stands for the inputs that the job is run on."""


@runtime_checkable
class Result(Protocol):
    """The result of a finished job: see `mapreduce.runners.result.RunResult`."""

    output: str
    output_format: str
    parts: tuple[str, ...]


Origin: TypeAlias = str | Path | Items | Result | Step | JobInputs
"""The types from which a step can read records."""


@dataclass(frozen=True)
class Input:
    """An input with its own format or mapper. Use several of them for a join.

    Examples:
        >>> Input("users.csv", format="csv:header=yes").path
        'users.csv'
    """

    path: Origin
    """Files, `Items`, the result of a job, an earlier `Step` or `JOB_INPUTS`."""
    format: str | None = None
    """The input format. Defaults to the job's `input_format`, or to a result's output format."""
    mapper: Callable[..., Any] | None = None
    """The mapper for this input. Defaults to the mapper of the step that reads the input."""
    _partitions: tuple[tuple[str, tuple[str, ...]], ...] = field(
        default=(), kw_only=True, repr=False
    )
    """The partition folders selected in `Dataset.read`: see `InputSpec.partitions`."""

    def __post_init__(self) -> None:
        _check_callable("mapper", self.mapper)
        if not _is_origin(self.path):
            raise JobError(
                "an input is a path, Items(...), the result of a job, a Step or JOB_INPUTS, not "
                f"{reprlib.repr(self.path)}"
            )
        if isinstance(self.path, Items) and self.format is not None:
            raise JobError(f"items have no format: leave out {self.format!r}")
        if isinstance(self.path, Step) and self.format is not None:
            raise JobError(f"the output of a step has no format: leave out {self.format!r}")


Given: TypeAlias = Origin | Input | list[Any]
"""The types that jobs and steps accept as an input; `inputs_in` converts them to `Input`."""


def inputs_in(inputs: Iterable[Given] | Given | None) -> tuple[Input, ...]:
    """Convert None, a single input or an iterable of inputs to a tuple of `Input`s."""
    if inputs is None:
        return ()
    # A string or a job result is iterable, but is a single input.
    arguments: Iterable[Any] = (
        inputs if isinstance(inputs, Iterable) and not _is_origin(inputs) else [inputs]
    )
    listed = (item for argument in arguments for item in _expand_argument(argument))
    return tuple(item if isinstance(item, Input) else Input(item) for item in listed)


def _expand_argument(argument: Any) -> list[Any]:
    """Return the inputs that one argument stands for.

    A list that contains paths (any strings) or other inputs stands for those inputs. Any other
    list is data, and becomes a single `Items`.
    """
    if not isinstance(argument, list):
        return [argument]
    samples = {type(item): item for item in argument}.values()
    has_inputs = any(isinstance(item, Input) or _is_origin(item) for item in samples)
    return argument if has_inputs else [Items(argument)]


def _is_origin(value: object) -> bool:
    # Rule out common types first, because `isinstance` is slow for the protocol `Result`.
    if type(value) in (tuple, list):
        return False
    return isinstance(value, (str, os.PathLike, Items, Step, JobInputs, Result))
