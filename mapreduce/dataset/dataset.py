"""`Dataset`: what users call. docs/datasets.md teaches it."""

from __future__ import annotations

import operator
import os
from collections.abc import (
    AsyncIterable,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Sequence,
)
from typing import Any, Generic, Literal, NoReturn, TypeVar, get_args, overload

from dynamo.store import Store
from mapreduce.api import JOB_INPUTS, Items, Result
from mapreduce.data import formats
from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.dataset import (
    actions,
    batches,
    frames,
    groups,
    operations,
    sizes,
    sources,
    taking,
)
from mapreduce.dataset.arguments import check_choice, check_count, check_reducers, checked_needs
from mapreduce.dataset.awaited import Awaited
from mapreduce.dataset.joins import How
from mapreduce.dataset.nodes import Apply, Join, Node, Shuffle, Source, Union
from mapreduce.dataset.operations import Call, ExpectPairs, Operation, label_of
from mapreduce.errors import JobError
from mapreduce.job import Job, Runner
from mapreduce.jobs.options import CONCURRENCY, check_range
from mapreduce.runners.result import RunResult, import_pandas, report
from mapreduce.usercode.awaiting import is_async

T_co = TypeVar("T_co", covariant=True)
K = TypeVar("K")
U = TypeVar("U")
V = TypeVar("V")
W = TypeVar("W")
Many = Iterable[U] | AsyncIterable[U] | Awaitable[Iterable[U]]
Reducers = int | Literal["auto"]


class Dataset(Generic[T_co]):
    """Items that a job will compute. Operations return a new dataset and compute nothing; each
    action runs one job.

    >>> words = Dataset.from_items(["To be or", "not to be"]).flat_map(str.split)
    >>> words.count_by(str.lower).top(2, key=lambda pair: pair[1]).collect(runner="inline")
    [('be', 2), ('to', 2)]

    `needs` of an operation are `cpus`, `memory` and `gpus` for each of its tasks, as for `Step`.
    Its function may be `async def`; each task then runs up to `concurrency` calls at a time.
    `options` of an action are the parameters of `Job` and `Job.run`. The default `runner` is
    "local", or the one that has persisted an input. Bad arguments raise `JobError`.
    """

    def __init__(self, node: Node) -> None:
        """Use `read`, `from_items`, `from_pandas` or `range` to make a dataset."""
        if not isinstance(node, Node):
            raise JobError("make a dataset with Dataset.read(path) or Dataset.from_items(items)")
        self._node = node

    # Sources -------------------------------------------------------------------------------------

    @staticmethod
    def read(*paths: str | os.PathLike[str] | Result, format: str | None = None) -> Dataset[Any]:
        """The lines or rows of files, folders, globs, URLs or results of jobs; without any, of the
        inputs that a job file is run on. By default the format follows each file's ending. Items
        are pairs for the formats whose keys are data: pairs, pickle, whole, and with pairs=yes."""
        if format is not None:
            formats.reading(sources.with_header(format))
        if wrong := [one for one in paths if not isinstance(one, str | os.PathLike | Result)]:
            raise JobError(f"read takes paths, not {wrong[0]!r:.80}: for a list write read(*paths)")
        origins = tuple(one if isinstance(one, Result) else os.fspath(one) for one in paths)
        return Dataset(Source((), tuple(dict.fromkeys(origins)) or (JOB_INPUTS,), format))

    @staticmethod
    def from_items(items: Iterable[U], *, per_task: int | None = None) -> Dataset[U]:
        """Objects of this program, which are sent with the job; `per_task` in each map task."""
        return Dataset(Source((), (Items(items, per_task=per_task),)))

    @staticmethod
    def from_pandas(frame: Any, *, per_task: int | None = None) -> Dataset[dict[str, Any]]:
        """The rows of a DataFrame as dicts, with the named levels of its index."""
        return Dataset.from_items(frames.rows_of(frame), per_task=per_task)

    @staticmethod
    def range(count: int, *, per_task: int | None = None) -> Dataset[int]:
        """The numbers from 0 to `count` - 1."""
        check_count("count", count, 0)
        if per_task is not None:
            check_count("per_task", per_task, 1)
        return Dataset(Source((), (sources.range_input(count, per_task),)))

    # Item by item --------------------------------------------------------------------------------

    @overload
    def map(
        self, function: Callable[[T_co], Coroutine[Any, Any, U]], **needs: Any
    ) -> Dataset[U]: ...

    @overload
    def map(self, function: Callable[[T_co], U], **needs: Any) -> Dataset[U]: ...

    def map(self, function: Callable[[T_co], Any], **needs: Any) -> Dataset[Any]:
        """What `function` returns for each item."""
        return self._call(operations.Map, function, needs)

    def flat_map(self, function: Callable[[T_co], Many[U]], **needs: Any) -> Dataset[U]:
        """All that `function` returns or yields for each item."""
        return self._call(operations.FlatMap, function, needs)

    def filter(self, function: Callable[[T_co], object], **needs: Any) -> Dataset[T_co]:
        """The items for which `function` returns something true."""
        return self._call(operations.Filter, function, needs)

    @overload
    def map_values(
        self: Dataset[tuple[K, V]], function: Callable[[V], Coroutine[Any, Any, U]], **needs: Any
    ) -> Dataset[tuple[K, U]]: ...

    @overload
    def map_values(
        self: Dataset[tuple[K, V]], function: Callable[[V], U], **needs: Any
    ) -> Dataset[tuple[K, U]]: ...

    def map_values(self, function: Callable[[Any], Any], **needs: Any) -> Dataset[Any]:
        """Each key with what `function` returns for its value."""
        return self._call(operations.MapValues, function, needs)

    @overload
    def map_batches(
        self,
        function: Callable[[list[T_co]], Many[U]],
        *,
        size: int = ...,
        format: Literal["list"] = ...,
        **needs: Any,
    ) -> Dataset[U]: ...

    @overload
    def map_batches(
        self,
        function: Callable[[Any], Any],
        *,
        size: int = ...,
        format: Literal["arrow"],
        **needs: Any,
    ) -> Dataset[dict[str, Any]]: ...

    def map_batches(
        self,
        function: Callable[[Any], Any],
        *,
        size: int = 1024,
        format: str = "list",
        **needs: Any,
    ) -> Dataset[Any]:
        """All that `function` returns for batches of at most `size` items. A batch is a list, or
        with the format "arrow" a `pyarrow.Table`; of a returned table the rows are the items."""
        check_count("size", size, 1)
        check_choice("format", format, ("list", "arrow"))
        if format == "list":
            return self._call(batches.MapLists, function, needs, size)
        check_pyarrow('map_batches(format="arrow")')
        on_tables = batches.MapTables(function, size)
        return self._apply(batches.ToTables(size), on_tables, batches.ToRows(), needs=needs)

    def sample(self, fraction: float, *, seed: int = 0) -> Dataset[T_co]:
        """Each item with the probability `fraction`. The same seed chooses the same items."""
        check_range("fraction", fraction, 0, 1)
        return self._apply(operations.Sample(fraction, seed, self._node.depth))

    def union(self, *others: Dataset[U]) -> Dataset[T_co | U]:
        """The items of this dataset, then those of the others."""
        return Dataset(Union((self._node, *map(_node_of, others))))

    # Across items --------------------------------------------------------------------------------

    def group_by(
        self, key: Callable[[T_co], K], *, reducers: Reducers = "auto"
    ) -> Dataset[tuple[K, list[T_co]]]:
        """Each result of `key` with the list of its items."""
        before = operations.KeyBy("group_by", key)
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    def group_by_key(
        self: Dataset[tuple[K, V]], *, reducers: Reducers = "auto"
    ) -> Dataset[tuple[K, list[V]]]:
        """Each key with the list of its values."""
        before = ExpectPairs("group_by_key()")
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    def map_groups(
        self: Dataset[tuple[K, V]],
        function: Callable[[K, Iterator[V]], Iterable[U]],
        *,
        sort: bool | Callable[[V], Any] = False,
        reducers: Reducers = "auto",
    ) -> Dataset[U]:
        """All that `function` returns or yields for each key and an iterator over its values, which
        need not fit into memory. `sort` orders them: by themselves, or by a function."""
        after = groups.MapGroups(function)
        before = ExpectPairs("map_groups()")
        return self._shuffle(before, after, sort_values=sort, reducers=reducers)

    @overload
    def reduce_by_key(
        self: Dataset[tuple[K, V]],
        function: Callable[[V, V], V] | Literal["sum", "min", "max"],
        *,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, V]]: ...

    @overload
    def reduce_by_key(
        self: Dataset[tuple[K, V]],
        function: Literal["count", "mean", "list"],
        *,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, Any]]: ...

    def reduce_by_key(self, function: Any, *, reducers: Reducers = "auto") -> Dataset[Any]:
        """Each key with its values folded by an associative function of two values, or reduced by
        "sum", "min", "max", "count", "mean" or "list"."""
        after: Operation
        if isinstance(function, str):
            check_choice("the name of a reducer", function, tuple(groups.NAMED))
            aggregate, combiner = groups.NAMED[function]
            after = groups.Aggregate(function, aggregate)
        else:
            after, combiner = groups.Fold(function), function
        before = ExpectPairs(label_of("reduce_by_key", function))
        return self._shuffle(before, after, combiner=combiner, reducers=reducers)

    @overload
    def count_by(self, *, reducers: Reducers = ...) -> Dataset[tuple[T_co, int]]: ...

    @overload
    def count_by(
        self, key: Callable[[T_co], K], *, reducers: Reducers = ...
    ) -> Dataset[tuple[K, int]]: ...

    def count_by(self, key: Any = None, *, reducers: Reducers = "auto") -> Dataset[Any]:
        """Each result of `key`, or each item, with the number of times that it occurs."""
        before, after = operations.CountBy("count_by", key), groups.Aggregate("sum", sum)
        return self._shuffle(before, after, combiner=operator.add, reducers=reducers)

    def distinct(
        self, key: Callable[[T_co], Any] | None = None, *, reducers: Reducers = "auto"
    ) -> Dataset[T_co]:
        """The first of equal items, or of those with equal results of `key`."""
        if key is None:
            ones = operations.CountBy("distinct", None)
            return self._shuffle(ones, groups.Keys(), combiner=operator.add, reducers=reducers)
        before, after = operations.KeyBy("distinct", key), groups.FirstValues()
        return self._shuffle(before, after, combiner=groups.KeepFirst, reducers=reducers)

    def sort(
        self,
        key: Callable[[T_co], Any] | None = None,
        *,
        reverse: bool = False,
        reducers: Reducers = "auto",
    ) -> Dataset[T_co]:
        """The items in order, as from `sorted`."""
        before, after = operations.KeyBy("sort", key), groups.AllValues()
        return self._shuffle(before, after, total_order=True, descending=reverse, reducers=reducers)

    def top(self, count: int, key: Callable[[T_co], Any] | None = None) -> Dataset[T_co]:
        """The `count` largest items, the largest first."""
        check_count("count", count, 0)
        top = operations.Top(count, key)
        candidates = self._apply(top)._shuffle(operations.OneKey(), groups.AllValues(), reducers=1)
        return candidates._apply(top)

    @overload
    def join(
        self: Dataset[tuple[K, V]],
        other: Dataset[tuple[K, W]],
        how: Literal["inner"] = ...,
        *,
        broadcast: bool | None = ...,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, tuple[V, W]]]: ...

    @overload
    def join(
        self: Dataset[tuple[K, V]],
        other: Dataset[tuple[K, W]],
        how: Literal["left"],
        *,
        broadcast: bool | None = ...,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, tuple[V, W | None]]]: ...

    @overload
    def join(
        self: Dataset[tuple[K, V]],
        other: Dataset[tuple[K, W]],
        how: Literal["outer"],
        *,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, tuple[V | None, W | None]]]: ...

    def join(
        self,
        other: Dataset[Any],
        how: How = "inner",
        *,
        broadcast: bool | None = None,
        reducers: Reducers = "auto",
    ) -> Dataset[Any]:
        """(key, (value, other value)) for all pairs of the two datasets with equal keys. "left"
        also keeps this one's pairs without a match, and "outer" those of both, with None.

        `broadcast` says whether `other` is sent to every task instead of shuffling both. By default
        that is done with a side that is small by the sizes of its sources.
        """
        check_reducers(reducers)
        check_choice("how", how, get_args(How))
        if broadcast and how == "outer":
            raise JobError(
                "an outer join can't broadcast: no single task knows which keys have no match"
            )
        return Dataset(Join((self._node, _node_of(other)), how, broadcast, {"reducers": reducers}))

    def _call(
        self, kind: type[Call], function: Any, needs: dict[str, Any], *size: int
    ) -> Dataset[Any]:
        if not is_async(function):
            return self._apply(kind(function, *size), needs=needs)
        concurrency = needs.setdefault("concurrency", CONCURRENCY)
        check_count("concurrency", concurrency, 1)
        awaited = Awaited(kind.method, function, concurrency, *size)
        return Dataset(Apply((self._node,), (awaited,), checked_needs(needs, "concurrency")))

    def _apply(self, *chain: Operation, needs: dict[str, Any] | None = None) -> Dataset[Any]:
        return Dataset(Apply((self._node,), chain, checked_needs(needs or {})))

    def _shuffle(self, before: Operation, after: Operation, **options: Any) -> Dataset[Any]:
        check_reducers(options["reducers"])
        return Dataset(Shuffle((self._node,), before, after, options))

    # Actions -------------------------------------------------------------------------------------

    def collect(self, *, runner: Runner | None = None, **options: Any) -> list[T_co]:
        """All items."""
        result: Any = actions.run(self._node, {"runner": runner, **options})
        report(result)
        return list(result)

    def take(self, count: int, *, runner: Runner | None = None, **options: Any) -> list[T_co]:
        """The first `count` items of `collect`. Of an input that no shuffle needs, only the
        beginning is read, and uploaded to a cluster."""
        check_count("count", count, 0)
        return taking.taken(self._node, count, {"runner": runner, **options})

    def count(self, *, runner: Runner | None = None, **options: Any) -> int:
        """The number of items."""
        match self._node:
            case Source(origins=[RunResult() as persisted], runs_with=how) if how:
                return len(persisted)
        counts: Dataset[int] = self._apply(operations.CountItems())
        return sum(counts.collect(runner=runner, **options))

    def to_pandas(
        self, columns: Iterable[str] | None = None, *, runner: Runner | None = None, **options: Any
    ) -> Any:
        """The items as the rows of a DataFrame. `columns` names the fields of tuples, or selects
        those of dicts."""
        import_pandas()
        return frames.frame_of(self.collect(runner=runner, **options), columns)

    def write(
        self,
        output: str | os.PathLike[str],
        *,
        format: str | None = None,
        partition_by: str | Iterable[str] = (),
        runner: Runner | None = None,
        **options: Any,
    ) -> RunResult:
        """Write the items into the folder `output`, by default in the format that its ending
        suggests, or as text; or pairs as keys of the store, to "keys:PREFIX". `partition_by` names
        fields of the rows, for whose values there will be folders such as year=2024."""
        if partition_by:
            options["partition_by"] = partition_by
        return actions.run(self._node, {"runner": runner, **options}, os.fspath(output), format)

    def persist(self, *, runner: Runner | None = None, **options: Any) -> Dataset[T_co]:
        """Compute the items now, and return a dataset that reads them. Their temporary files are
        deleted when no dataset needs them any more."""
        return Dataset(actions.persisted(self._node, {"runner": runner, **options}))

    def explain(self, *, runner: Runner | None = None, **options: Any) -> None:
        """Print the steps that an action would run."""
        job, _ = actions.prepared(self._node, {"runner": runner, **options}, "", "pickle")
        print(actions.explained(job))

    def to_job(
        self,
        name: str = "pipeline",
        *,
        output: str = "",
        format: str | None = None,
        small_sides: sizes.SmallSides | None = None,
        **options: Any,
    ) -> Job:
        """The job that `write` would run, for a job file or `Cluster.submit`. It looks at no file,
        so a side of a join that comes from files is sent to the tasks only with `broadcast`, or
        with the result of the method `small_sides`."""
        if small_sides is None:
            small_sides = sizes.small_sides(self._node, sources.known_bytes)
        return actions.job_of(self._node, output, format, small_sides, {**options, "name": name})

    def small_sides(
        self, store: Store | None = None, inputs: Sequence[str] = ()
    ) -> sizes.SmallSides:
        """Choose the sides of joins to send to the tasks, by the present sizes of the files. These
        are local, or with a cluster's `store` where that cluster would find them. `inputs` are
        those that the job will be run on."""
        return sizes.by_files(self._node, store, inputs)

    def __iter__(self) -> NoReturn:
        raise TypeError("a Dataset has no items before a job has run: call collect() or take(n)")

    def __repr__(self) -> str:
        return f"<Dataset>\n{actions.explained(self.to_job(format='pickle'))}"


def _node_of(other: object) -> Node:
    if not isinstance(other, Dataset):
        raise JobError(f"{other!r:.80} is no Dataset: make one with Dataset.from_items(items)")
    return other._node
