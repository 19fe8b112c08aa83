"""`Step`, one map and one reduce, and `Input`, what a step reads."""

import contextlib
import enum
import inspect
import operator
import os
import reprlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, Protocol, TypeAlias, runtime_checkable

import dynamo.sizes as sizes
import mapreduce.values.aggregates as aggregates
from mapreduce.api.classes import Count, Listed, Max, Mean, Min, PartitionReducer, Sum
from mapreduce.api.items import Items
from mapreduce.errors import JobError, place_of

_LEAST_MEMORY_BYTES = 1 << 20


def memory_bytes(size: int | float | str) -> int:
    """The memory that a step asks for: a number of bytes, or a text with a unit.

    >>> memory_bytes("2g"), memory_bytes(4e9)
    (2147483648, 4000000000)
    """
    with contextlib.suppress(ValueError):
        size_bytes = sizes.parse(str(size))
        if not 0 < size_bytes < _LEAST_MEMORY_BYTES:  # else the unit was forgotten
            return size_bytes
    raise JobError(f"memory must be a size such as 4GiB or 500MB, at least 1 MiB, not {size!r}")


@dataclass(frozen=True, kw_only=True)
class Step:
    """One map and one reduce of a `Job`.

    **Code**

    - `mapper`: a class like `Mapper`, or a function of `(key, value)` or of `(value)` that returns
      or yields pairs. Without a mapper, the reducer gets the records unchanged.
    - `reducer`: a class like `Reducer` or `PartitionReducer`; a function of `(key, values)` that
      returns or yields pairs; a function of `(values)` that returns the value for their key; or
      "sum", "count", "min", "max", "mean" or "list". Without a reducer, the mapper's pairs are the
      output.
    - `combiner`: a class like `Reducer`, a function of two values such as `operator.add`, or "sum",
      "min" or "max". It merges the values of each key inside the map tasks.
    - `concurrency`: if the mapper is `async def`, each task runs up to this many calls at a time;
      by default 16.

    **Partitions and order**

    - `reducers`: the number of reduce tasks, or "auto" to choose it from the size of the input.
    - `partitioner`: a function of `(key, number of partitions)` that returns the partition, or a
      class with such a method `partition`.
    - `do_hash`: instead of a partitioner, a function of the key that returns any int. The partition
      is that int modulo the number of partitions.
    - `sort_key`: a function of the key; keys are sorted by its result.
    - `descending`: sort the keys in descending order.
    - `group_key`: a function of the key. Keys with the same result form one group, and `reduce` is
      called once with that result and all their values, in key order.
    - `sort_values`: sort the values of each key: True, or a function of the value to sort by.
    - `total_order`: every key of a partition sorts before every key of the next one.

    **Input**

    - `inputs`: earlier steps of the job, `JOB_INPUTS`, paths, `Items`, results of other jobs, or
      `Input`s of any of these. By default a step reads the step before, and the first step reads
      the job's inputs.
    - `broadcast`: earlier steps with a small output, which each task can look up with
      `Context.broadcast`.
    - `max_splits`: read only the beginning of the input, in at most this many map tasks.
    - `stable_splits`: no split depends on what earlier steps have written after its beginning.

    Each task gets `cpus`, `memory` (bytes, or a string such as "4GiB") and `gpus` reserved on its
    worker: see docs/guides/resources.md. Arguments that don't fit together raise `JobError`.

    >>> from mapreduce import Mapper, Reducer
    >>> Step(mapper=Mapper, reducer=Reducer, reducers=4, descending=True).reducers
    4
    >>> Step(mapper=Mapper, combiner=max)
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: a combiner without a reducer would change nothing; give it both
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
    # A repr or a hash with the inputs would visit each path through the graph.
    inputs: "Iterable[Given] | Given | None" = field(default=None, repr=False, hash=False)
    broadcast: "Sequence[Step]" = field(default=(), repr=False, hash=False)
    max_splits: int = 0
    stable_splits: bool = False
    cpus: int = 0
    memory: int | str = 0
    gpus: int = 0

    def __post_init__(self) -> None:
        object.__setattr__(self, "memory", memory_bytes(self.memory))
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
        reducer, combiner = _named(self.reducer, self.combiner)
        object.__setattr__(self, "reducer", reducer)
        object.__setattr__(self, "combiner", combiner)
        for name in _CALLED:
            _check_callable(name, getattr(self, name))
        _check_combiner(self.combiner, self.reducer)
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


def _check_combiner(combiner: Any, reducer: Any) -> None:
    """A function like `reduce` has two parameters too, and would get two values for them."""
    if not (inspect.isfunction(combiner) and combiner.__code__.co_argcount):
        return
    if combiner is reducer or inspect.isgeneratorfunction(combiner):
        raise JobError(
            f"the combiner {place_of(combiner)} is a reducer, but a function as combiner gets two "
            "values and returns one, as operator.add does: write it so, or as a Reducer class"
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
"""Where records come from."""


@dataclass(frozen=True)
class Input:
    """An input with its own format or mapper. Use several of them for a join.

    `path` names files, or is `Items` or the result of another job. Among the inputs of a step it
    may also be an earlier step or `JOB_INPUTS`.

    >>> Input("users.csv", format="csv:header=yes").path
    'users.csv'
    """

    path: Origin
    """Files, `Items`, the result of a job, an earlier `Step` or `JOB_INPUTS`."""
    format: str | None = None
    """By default the job's `input_format`; for a result, the format that it was written in."""
    mapper: Callable[..., Any] | None = None
    """By default the mapper of the step that reads the input."""
    _partitions: tuple[tuple[str, tuple[str, ...]], ...] = field(
        default=(), kw_only=True, repr=False
    )
    """Those that `Dataset.read` has chosen: see `InputSpec.partitions`."""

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
"""An input, as jobs and steps accept it."""


def inputs_in(given: Iterable[Given] | Given | None) -> tuple[Input, ...]:
    """No, one or several inputs, each as an `Input`."""
    if given is None:
        return ()
    # A text and a result are iterable too.
    several: Iterable[Any] = (
        given if isinstance(given, Iterable) and not _is_origin(given) else [given]
    )
    listed = (one for each in several for one in _in_place_of_one(each))
    return tuple(one if isinstance(one, Input) else Input(one) for one in listed)


def _in_place_of_one(given: Any) -> list[Any]:
    """A list stands for several inputs if it has any, else for its items. Texts are paths."""
    if not isinstance(given, list):
        return [given]
    one_of_each_type = {type(one): one for one in given}.values()
    has_inputs = any(isinstance(one, Input) or _is_origin(one) for one in one_of_each_type)
    return given if has_inputs else [Items(given)]


def _is_origin(given: object) -> bool:
    if type(given) in (tuple, list):  # the check of a protocol is slow
        return False
    return isinstance(given, (str, os.PathLike, Items, Step, JobInputs, Result))
