"""The actions of a `Dataset`: the methods that run its job."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, Unpack

from dynamo.store import Store
from mapreduce.data.formats.contract import Batch, check_pyarrow
from mapreduce.dataset.base import batch_formats, operations
from mapreduce.dataset.base.arguments import check_count, check_shard
from mapreduce.dataset.base.fields import function_of
from mapreduce.dataset.options import ActionOptions, ToJobOptions, WriteOptions
from mapreduce.dataset.plan import explanation, inference, sizes, sources
from mapreduce.dataset.plan.nodes import Apply, Node, Shuffle, Source, Union
from mapreduce.dataset.running import actions, frames, iteration, taking
from mapreduce.dataset.shuffles import aggregation
from mapreduce.dataset.verbs import batches, summaries
from mapreduce.errors import JobError
from mapreduce.job import Job, Runner
from mapreduce.runners.result import RunResult, import_pandas, report, warn

if TYPE_CHECKING:
    import pandas  # type: ignore[import-untyped]
    import pyarrow

    from mapreduce.runners.cluster.client import Cluster

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
On = Callable[[T], Any] | str | Sequence[str] | None
"""A function of an item, the name of a field, a list of names, or None for the item itself."""


def merge_options(
    runner: object, cluster: object, processes: object, reuse: bool, options: actions.Options
) -> dict[str, Any]:
    """Return an action's explicit keyword arguments and its `**options` as one dict."""
    return {"runner": runner, "cluster": cluster, "processes": processes, "reuse": reuse, **options}


class Computable(Generic[T_co]):
    """The base class of `Dataset`, with its actions."""

    def __init__(self, node: Node) -> None:
        """Internal: use `read`, `from_items`, `from_pandas` or `range` to make a dataset."""
        if not isinstance(node, Node):
            raise JobError("make a dataset with Dataset.read(path) or Dataset.from_items(items)")
        self._node = node

    def _then(self, *chain: operations.Operation) -> Computable[Any]:
        return Computable(Apply((self._node,), chain))

    def _result(self, options: actions.Options) -> Iterable[Any]:
        result = actions.compute(self._node, options)
        report(result)
        return result

    @property
    def _persisted(self) -> Any:
        """The result that has exactly these items; None if they need a job."""
        match self._node:
            case Source(origins=[RunResult() as persisted], runs_with=run_options) if run_options:
                return persisted
        return None

    def collect(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> list[T_co]:
        """Run the job, and return a list of all items.

        `runner` is "local", "inline", "cluster" or "spark", as for `Job.run`. The default is
        "local", or the runner that has persisted an input. All actions take `runner` and these
        `options`:

        - As for `Job.run`: `processes`, `cluster` and `progress`.
        - As for `Job`: `name`, `input_format`, `outputs`, `files`, `modules`, `modules_by_value`,
          `env`, `requirements`, `params`, `split_bytes`, `least_split_bytes`, `task_per_file`,
          `combine_files`, `memory_bytes`, `max_attempts`, `time_limit_s`, `memory_limit_bytes`,
          `skip_bad_records`, `reuse`, `reuse_despite_changes`, `reuse_check`, `depends_on`,
          `labels`, `priority`, `max_running`, `slow_start`, `backups` and `profile`.
        - `times="pandas"` gives the timestamps and durations of files and batches the types of
          pandas: see docs/reference/dataset-methods.md#column-types.

        An action prints warnings, skipped and rejected items and a profile to stderr. A terminal
        or notebook shows its progress, unless `progress=False`. A notebook's bar goes away if the
        action succeeds within five seconds; otherwise a line says how it ended.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        return list(self._result(settings))

    def take(
        self,
        count: int,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> list[T_co]:
        """The first `count` items: the same as `collect()[:count]`, with less work. `options` are
        those of `collect`.

        Each step reads its first split, up to the last item that is needed. For a cluster, the
        first 4 MiB of a step's local inputs are uploaded. If that gives too few items, `take`
        starts again with eight times as many splits, items or bytes, depending on the limit that it
        reached. For this, a step that samples or batches the items of another has stable splits in
        all actions (docs/reference/inputs-and-outputs.md#splits).

        - The input of a shuffle and the small side of a join are computed completely. A later part
          of a union runs only if the earlier ones may have too few items.
        - Of a zip archive, the index and the first members are read. Of a Parquet file, the index
          and the first row groups are read, or only their first pages if they are very large.
        - A Parquet file inside an archive is read completely. So is a zip archive inside another
          archive, unless the outer one is a zip archive without compression.
        - The type of a Parquet column of times depends on all its values. If the file's statistics
          don't tell the type, the column is read until a value decides it. That can be the whole
          column: if its unit is nanoseconds but all values are whole microseconds, or if it has no
          statistics, as with Spark's INT96. To avoid this, leave the column out with
          `format="parquet:columns=..."`.
        - Of a large local file, only the beginning and the end, which may have its index, are
          uploaded at first. If a task needs bytes in between, `take` uploads more and starts again.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_count("count", count, 0)
        return taking.taken(self._node, count, settings)[0]

    def count(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> int:
        """The number of items. A persisted dataset knows it without a job. `options` are those of
        `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        if (persisted := self._persisted) is not None:
            return len(persisted)
        return sum(self._then(summaries.CountItems())._result(settings))

    def sum(
        self,
        on: On[T_co] = None,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Any:
        """The sum of the items, of the field `on`, or of the results of the function `on`.

        As in `aggregate`, None is left out. The result is None if no value is left. `options` are
        those of `collect`.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        return self._folded("sum", on, settings)

    def mean(
        self,
        on: On[T_co] = None,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Any:
        """The arithmetic mean, or None if there is no value. `on` and `options` are as for
        `sum`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        return self._folded("mean", on, settings)

    def min(
        self,
        on: On[T_co] = None,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Any:
        """The least value, or None if there is none. `on` and `options` are as for `sum`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        return self._folded("min", on, settings)

    def max(
        self,
        on: On[T_co] = None,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Any:
        """The greatest value, or None if there is none; `top` returns whole items. `on` and
        `options` are as for `sum`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        return self._folded("max", on, settings)

    def _folded(self, fold: str, on: On[T_co], options: actions.Options) -> Any:
        before, after = aggregation.operations_for(None, {fold: (function_of(on), fold)})
        last = Shuffle((self._node,), before, after, {"reducers": 1})
        return next((row[fold] for row in Computable(last)._result(options)), None)

    def reduce(
        self,
        function: Callable[[T_co, T_co], T_co],
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> T_co:
        """The items, reduced to one in their order by an associative function of two. Raises
        `JobError` if there are no items. `options` are those of `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        task_results: list[T_co] = self._then(summaries.FoldItems(function)).collect(**settings)
        if not task_results:
            raise JobError("reduce has no result, because the dataset has no items")
        return functools.reduce(function, task_results)

    def show(
        self,
        count: int = 20,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> None:
        """Print the first `count` items as a table. `options` are those of `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        print(frames.text_of(self.take(count, **settings)) or "no items")

    def schema(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> pyarrow.Schema | None:
        """The `pyarrow.Schema` of the first 1,024 rows, or of the first 16 MiB if that is less.
        Without rows it has the known columns, or is None. `options` are those of `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_pyarrow("schema()")
        schemas = self._then(batches.ToTables(*batches.limits(None)), batches.Schemas())
        first_schemas, result = taking.taken(schemas._node, 1, settings)
        if first_schemas:
            return first_schemas[0]
        # Empty files report their columns only when they are read as rows, so read them again.
        if isinstance(self._node, Source | Union):
            _, result = taking.taken(self._node, 1, settings)
        return frames.table_of_batches(list(result._frames())).schema or None

    def __iter__(self) -> Iterator[T_co]:
        """Run the job, and iterate over its items. They need not fit into memory."""
        return iter(self._persisted or self._result({}))

    def iter_batches(
        self,
        size: int = 256,
        *,
        format: Literal["list"] | batch_formats.TableFormat = "list",
        shuffle_seed: int | None = None,
        shard: tuple[int, int] = (0, 1),
        drop_last: bool = False,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Iterator[Any]:
        """Run the job, and iterate over its items in batches of `size`; only the last may be
        smaller. A thread prepares the next batches meanwhile.

        - `format` is the type of a batch, as for `map_batches`.
        - `shuffle_seed` shuffles the items within each run of 10,000, or of 128 MiB if that is
          less.
        - `shard=(rank, count)` gives each of `count` processes its own share of the items.
        - `drop_last` leaves out the smaller batch, and gives all shards the same number of batches.
        - `options` are those of `collect`.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_count("size", size, 1)
        check_shard(shard)
        batch_formats.check("iter_batches", format)
        batching = iteration.Batching(size, shuffle_seed, *shard, drop_last)
        if format == "list":
            return iteration.prefetched(
                batching.of_items(self._persisted or self._result(settings))
            )
        tables = self._then(batches.ToTables(*batches.limits(None)))._result(settings)
        in_pandas = settings.get("times") == "pandas"
        return iteration.prefetched(batching.of_tables(tables, format, in_pandas=in_pandas))

    def to_pandas(
        self,
        columns: Iterable[str] | None = None,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> pandas.DataFrame:
        """The items as the rows of a DataFrame. `columns` names the fields of tuples, or selects
        those of dicts. `options` are those of `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        import_pandas()
        return frames.frame_of_batches(self._batches(settings), columns)

    def to_arrow(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> pyarrow.Table:
        """The items as the rows of a `pyarrow.Table`, whose columns keep their types. `options` are
        those of `collect`."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_pyarrow("to_arrow()")
        return frames.table_of_batches(self._batches(settings))

    def _batches(self, options: actions.Options) -> list[Batch]:
        result = actions.compute(self._node, options, None, actions.WITH_TABLES)
        report(result)
        return list(result._frames())

    def write(
        self,
        output: str | os.PathLike[str],
        *,
        format: str | None = None,
        partition_by: str | Iterable[str] = (),
        files: int | Iterable[str | os.PathLike[str]] = (),
        file_size: int | str | None = None,
        overwrite: bool | Literal["partitions"] = False,
        append: bool = False,
        rejects: bool = False,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[WriteOptions],
    ) -> RunResult:
        """Write the items into the folder `output`, or pairs as keys of the store to "keys:PREFIX".
        Returns the job's result, which reads the items back from the files.

        - `format` is an output format (docs/reference/formats.md#output). By default it follows the
          extension of `output`; otherwise it is text, or Parquet with `partition_by`. "files"
          writes each pair (name, bytes or Path) as a file: see docs/guides/files.md.
        - `partition_by` names fields of the rows. Each of their values gets a folder such as
          `year=2024`.
        - `files=N` writes N files with equally many items, in order, as after `repartition(N)`;
          with `partition_by`, at most N in each folder. A list names side files, as in other
          actions. By default each task writes one file.
        - `file_size`, such as "128MB", writes as few files as that size allows, about equally large
          and in order. To find the size, the items are encoded twice. A file may be larger if the
          sizes of one task's items differ widely.
        - `overwrite=True` replaces the output of an earlier job once the new one is complete.
          "partitions" replaces only the folders that get rows. `append=True` adds the items to an
          earlier output. Without either, an existing output is an error. For "keys:PREFIX",
          `overwrite=True` deletes the keys that have no new result.
        - `rejects=True` keeps the rejected items in the files `_rejected-*.jsonl` of the output:
          see `FunctionContext.reject`. With `append` or `overwrite="partitions"`, the files of
          earlier jobs stay.
        - `options` are those of `collect`, and `merged` as for `Job`.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        settings |= {"files": files, "file_size": file_size}
        settings |= {"overwrite": overwrite, "append": append, "rejects": rejects}
        if partition_by:
            settings["partition_by"] = partition_by
        if not (path := os.fspath(output)):
            raise JobError("write needs the name of a folder")
        result = actions.compute(self._node, settings, path, format)
        warn(result)
        return result

    def explain(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> None:
        """Print the steps that an action would run with these `options`, which are those of
        `collect`. [tables] and [rows] mark where items begin to travel as such, for an action
        that takes tables, such as `to_pandas` or a `write` of Parquet."""
        settings = merge_options(runner, cluster, processes, reuse, options)
        print(actions.explained(self._node, settings))

    def to_job(
        self,
        name: str = "pipeline",
        *,
        output: str = "",
        format: str | None = None,
        small_sides: sizes.SmallSides | None = None,
        **options: Unpack[ToJobOptions],
    ) -> Job:
        """The `Job` that `write` would run, for a job file or for `Cluster.submit`. `options` are
        those of `write`, except `runner`, `processes`, `cluster` and `progress`.

        This method looks at no file, so it does not know their sizes. A side of a join that comes
        from files is therefore broadcast only with `broadcast=True`, or with
        `small_sides=dataset.small_sides(cluster.store, inputs)`. If a job file has the dataset
        itself, the command chooses the small sides when it creates the job; a pipe counts as large.
        For the same reason, only the command and the actions support `infer_types=True`.
        """
        if small_sides is None:
            small_sides = sizes.small_sides(self._node, sources.known_bytes)
        return actions.job_of(self._node, output, format, small_sides, {**options, "name": name})

    def small_sides(
        self, store: Store | None = None, inputs: Sequence[str] = ()
    ) -> sizes.SmallSides:
        """Choose the sides of joins to broadcast, by the present sizes of the files, for `to_job`.

        The files are local, or with a cluster's `store` where that cluster would find them.
        `inputs` are those that the job will run on.
        """
        return sizes.by_files(self._node, store, inputs)

    def _inference_options(
        self, store: Store | None, inputs: Sequence[str], input_format: str
    ) -> dict[str, str]:
        """Infer the CSV types for a job file, and return them as options for `to_job`."""
        types = inference.infer(self._node, lambda: store, input_format, inputs)
        return {inference.OPTION: types} if types else {}

    def __repr__(self) -> str:
        no_inference: dict[str, Any] = {inference.OPTION: inference.NO_TYPES}
        job = self.to_job(format=actions.WITH_TABLES, **no_inference)
        return f"<Dataset>\n{explanation.explain(job)}"
