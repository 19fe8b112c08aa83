"""The actions of a `Dataset`: the methods that run its job."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Generic, Literal, NewType, TypeVar, Unpack

from dynamo.store import Store
from mapreduce.api.option_values import as_count
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.data.formats.contract import Batch, check_pyarrow
from mapreduce.dataset.advice.hooks import Advised
from mapreduce.dataset.base import batch_formats, operations
from mapreduce.dataset.base.arguments import checked_shard
from mapreduce.dataset.base.fields import function_of, names_in
from mapreduce.dataset.options import ActionOptions, ToJobOptions, WriteOptions
from mapreduce.dataset.plan import filtered_joins, sizes, sources
from mapreduce.dataset.plan.nodes import Apply, Node, Shuffle, Source, Union
from mapreduce.dataset.running import actions, computing, frames, taking
from mapreduce.dataset.shuffles import aggregation
from mapreduce.dataset.verbs import batches, keying, summaries
from mapreduce.errors import JobError
from mapreduce.job import Job, Runner
from mapreduce.runners.local import pipes
from mapreduce.runners.result import RunResult, import_pandas, report, warn

if TYPE_CHECKING:
    import pandas  # type: ignore[import-untyped]
    import pyarrow

    from mapreduce.runners.cluster.client import Cluster
else:
    # These stand-ins let `typing.get_type_hints` work without the slow imports.
    Cluster = NewType("Cluster", object)
    pandas = SimpleNamespace(DataFrame=NewType("DataFrame", object))
    pyarrow = SimpleNamespace(Schema=NewType("Schema", object), Table=NewType("Table", object))

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
On = Callable[[T], Any] | str | Sequence[str] | None
"""A function of an item, the name of a field, a list of names, or None for the item itself."""


def merge_options(
    runner: object, cluster: object, processes: object, reuse: bool, options: actions.Options
) -> dict[str, Any]:
    """Return an action's explicit keyword arguments and its `**options` as one dict."""
    return {"runner": runner, "cluster": cluster, "processes": processes, "reuse": reuse, **options}


class Computable(Advised, Generic[T_co]):
    """The base class of `Dataset`, with its actions."""

    def __init__(self, node: Node) -> None:
        """Use `read`, `from_items`, `from_pandas` or `range` to make a dataset."""
        if not isinstance(node, Node):
            raise JobError(
                "make a dataset with Dataset.read(path), Dataset.from_items(items) or "
                "Dataset.from_pandas(frame)"
            )
        self._node = node

    def _group_fields(self) -> tuple[str, ...] | None:
        match self._node:
            case Shuffle(before=keying.KeyBy(method="group_by", key=key)):
                return names_in(key)
        return None

    def _then(self, *chain: operations.Operation) -> Computable[Any]:
        return Computable(Apply((self._node,), chain))

    def _result(self, options: actions.Options) -> Iterable[Any]:
        """Run the job, print its warnings and profile, and return its items."""
        result = computing.compute(self._node, options)
        report(result)
        return result

    def _persisted(self, options: actions.Options) -> Any:
        """Return the `RunResult` that `persist` stored, or None if a job must run."""
        if options.get("max_rejects") is not None and actions.earlier_rejects(self._node):
            return None  # only a job checks the limit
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
        """Run the pipeline and return a list of all items.

        The action prints warnings, skipped and rejected items, and any profile to stderr. A
        terminal or notebook shows the progress, unless `progress=False`. A notebook's bar
        disappears if the action succeeds within five seconds; otherwise a line says how it
        ended.

        All actions take the arguments below, and these further options:

        - `progress`, as for `Job.run`.
        - As for `Job`: `name`, `input_format`, `outputs`, `files`, `modules`,
          `modules_by_value`, `env`, `requirements`, `params`, `split_bytes`,
          `least_split_bytes`, `task_per_file`, `combine_files`, `memory_bytes`, `max_attempts`,
          `time_limit_s`, `memory_limit_bytes`, `skip_bad_records`, `max_rejects`,
          `reuse_despite_changes`, `reuse_check`, `depends_on`, `labels`, `priority`,
          `max_running`, `slow_start`, `backups` and `profile`.
        - `times="pandas"` uses pandas' types for all timestamps and durations in files and
          batches: see docs/reference/dataset-methods.md#column-types.

        Args:
            runner: Where to run: "local" (processes on this machine), "inline" (this process,
                for debugging), "cluster" or "spark". Defaults to the runner that persisted an
                input, and otherwise as for `Job.run`, which usually means "local".
            cluster: A `Cluster`, or the path of a cluster.ini. Selects the "cluster" runner.
            processes: Number of task processes for the "local" runner.
            reuse: Skip tasks that have finished before with the same input, code and options:
                see docs/guides/reuse.md.
            **options: The further options listed above.

        Raises:
            JobError: The job can't start, for example because an input is missing.
            JobFailed: The job failed. The "inline" runner raises your code's own exception instead.

        Examples:
            >>> squares = Dataset.range(4).map(lambda n: n * n)
            >>> squares.collect()
            [0, 1, 4, 9]
            >>> squares.collect(cluster="cluster.ini")
            [0, 1, 4, 9]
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
        """Return the first `count` items, like `collect()[:count]` but with less work.

        Each step reads its first split, up to the last item that is needed. For a cluster, the
        first 4 MiB of a step's local inputs are uploaded. If that gives too few items, `take`
        starts again with eight times as many splits, items or bytes, depending on the limit that
        it reached. So that the items match those of `collect`, a step that samples or batches
        another step's output has stable splits in all actions
        (docs/reference/inputs-and-outputs.md#splits).

        - The input of a shuffle and the small side of a join are computed completely. A later
          part of a union runs only if the earlier parts may have too few items.
        - From a zip archive, `take` reads the index and the first members. From a Parquet file,
          it reads the index and the first row groups, or only their first pages if they are very
          large.
        - A Parquet file inside an archive is read completely. So is a zip archive inside another
          archive, unless the outer archive is an uncompressed zip file.
        - The type of a Parquet time column depends on all its values. If the file's statistics
          don't determine the type, the column is read until a value does. The whole column may
          be read if its unit is nanoseconds but all values are whole microseconds, or if it has
          no statistics, as with Spark's INT96. To avoid this, leave the column out with
          `format="parquet:columns=..."`.
        - At first, only the beginning of a large local file is uploaded, and its end, which may
          contain an index. If a task needs bytes in between, `take` uploads more and starts
          again.

        Args:
            count: Maximum number of items to return.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.range(1_000_000).map(str).take(3)
            ['0', '1', '2']
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        count = as_count("count", count, 0)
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
        """Return the number of items.

        A persisted dataset knows the number without running a job.

        Args:
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items(["to be", "or not"]).flat_map(str.split).count()
            4
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        if (persisted := self._persisted(settings)) is not None:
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
        """Return the sum of the values, or None if there are no values.

        As in `aggregate`, values that are None are ignored.

        Args:
            on: A field name, or a function of the item. Defaults to the item itself.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([{"price": 3}, {"price": None}, {"price": 8}]).sum("price")
            11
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
        """Return the arithmetic mean of the values, or None if there are no values.

        Args:
            on: A field name, or a function of the item, as for `sum`.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items(["to", "sleep"]).mean(len)
            3.5
        """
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
        """Return the smallest value, or None if there are no values.

        Args:
            on: A field name, or a function of the item, as for `sum`.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([{"price": 3}, {"price": 8}]).min("price")
            3
        """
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
        """Return the largest value, or None if there are no values.

        To find the whole item that has this value, use `top`.

        Args:
            on: A field name, or a function of the item, as for `sum`.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([{"price": 3}, {"price": 8}]).max("price")
            8
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        return self._folded("max", on, settings)

    def _folded(self, fold: str, on: On[T_co], options: actions.Options) -> Any:
        """Compute the aggregate named `fold`, such as "sum", over the whole dataset."""
        self._check_not_for_each_group(fold, on)
        before, after = aggregation.operations_for(None, {fold: (function_of(on), fold)})
        last = Shuffle((self._node,), before, after, {"reducers": 1})
        return next((row[fold] for row in Computable(last)._result(options)), None)

    def _check_not_for_each_group(self, fold: str, on: On[T_co]) -> None:
        """Refuse a call such as `group_by("town").sum("price")`, which would fail in a task."""
        if (group_fields := self._group_fields()) is None:
            return
        is_row_field = isinstance(on, str) and on not in ("key", "value")
        if is_row_field or (on is None and fold in ("sum", "mean")):
            from mapreduce.dataset.advice import messages  # only errors need it

            field = on if isinstance(on, str) else "price"
            cause = f"can't compute a {fold} for each group"
            raise JobError(messages.for_groups(cause, group_fields, field, fold))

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
        """Combine all items, in their order, into a single value.

        Args:
            function: Combines two values into one. It must be associative, because each task
                first reduces its own items.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Raises:
            JobError: The dataset is empty.

        Examples:
            >>> Dataset.from_items([2, 3, 4]).reduce(lambda a, b: a * b)
            24
        """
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
        """Print the first items as a table.

        Args:
            count: Maximum number of items to print.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([{"town": "Oslo", "price": 8}]).show()
            town    price
            'Oslo'  8
        """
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
        """Return the names and types of the columns, as found in the first rows.

        Args:
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Returns:
            The `pyarrow.Schema` of the first 1,024 rows, or of the first 16 MiB if that is less.
            For an empty dataset, the schema of its known columns, or None if none are known.

        Examples:
            >>> Dataset.from_items([{"town": "Oslo", "price": 8}]).schema()
            town: string
            price: int64
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_pyarrow("schema()")
        first_rows = self._then(batches.ToTables(*batches.limits(None)), batches.FirstRows())
        with pipes.sharing_copies():
            count = batches.DEFAULT_SIZE
            while True:
                items, result = taking.taken(first_rows._node, count, settings)
                tables = [item for item in items if item is not None]
                if len(items) < count or any(map(len, tables)):
                    break
                count *= taking.MORE  # that many tasks had no rows
            if tables:
                return frames.united(tables).schema
            # Empty files report their columns only when they are read as rows, so read them again.
            if isinstance(self._node, Source | Union):
                _, result = taking.taken(self._node, 1, settings)
        return frames.table_of_batches(list(result._frames())).schema or None

    def __iter__(self) -> Iterator[T_co]:
        """Run the job, and iterate over its items. They need not fit into memory."""
        return iter(self._persisted({}) or self._result({}))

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
        """Run the pipeline and iterate over its items in batches.

        A background thread prepares the next batches while you process the current batch.

        Args:
            size: Number of items in a batch. Only the last batch may be smaller.
            format: The type of a batch: "list", "arrow", "pandas" or "numpy"; see `map_batches`.
            shuffle_seed: If given, shuffle the items within each window of 10,000 items, or of
                128 MiB if that is less.
            shard: `(rank, count)` gives each of `count` processes its own share of the items.
            drop_last: Drop an incomplete last batch, and give all shards equally many batches.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> list(Dataset.range(5).iter_batches(2))
            [[0, 1], [2, 3], [4]]
        """
        from mapreduce.dataset.running import iteration  # few programs need it

        settings = merge_options(runner, cluster, processes, reuse, options)
        size = as_count("size", size, 1)
        shard = checked_shard(shard)
        batch_formats.check("iter_batches", format)
        batching = iteration.Batching(size, shuffle_seed, *shard, drop_last)
        if format == "list":
            return iteration.prefetched(
                batching.of_items(self._persisted(settings) or self._result(settings))
            )
        tables = self._then(batches.ToTables(*batches.limits(None)))._result(settings)
        times = TimeRules(in_pandas=settings.get("times") == "pandas")
        return iteration.prefetched(batching.of_tables(tables, format, times))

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
        """Run the pipeline and return its items as the rows of a pandas DataFrame.

        Args:
            columns: Column names for the fields of tuples, or the fields to select from dicts.
                A string is a single name, unless the items have one field for each letter.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([("Oslo", 8), ("Rome", 3)]).to_pandas(["town", "price"])
               town  price
            0  Oslo      8
            1  Rome      3
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        import_pandas()
        return frames.frame_of_batches(self._batches(settings, actions.WITH_TABLES), columns)

    def to_arrow(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> pyarrow.Table:
        """Run the pipeline and return its items as the rows of a `pyarrow.Table`.

        Columns keep their types.

        Args:
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items([{"price": 3}, {"price": 8}]).to_arrow().to_pydict()
            {'price': [3, 8]}
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        check_pyarrow("to_arrow()")
        return frames.table_of_batches(self._batches(settings, actions.FOR_ARROW))

    def _batches(self, options: actions.Options, output_format: str) -> list[Batch]:
        """Run the job and return its output in batches, without converting tables to rows."""
        result = computing.compute(self._node, options, None, output_format)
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
        """Run the pipeline and write its items as files in a folder.

        Args:
            output: The folder to create. It is a folder even if its name has an extension. On a
                cluster, "keys:PREFIX" writes pairs as keys of the store instead.
            format: An output format, such as "csv", "jsonlines" or "parquet": see
                docs/reference/formats.md#output. The default follows the extension of `output`;
                otherwise it is text, or Parquet with `partition_by`. "files" writes each pair
                (name, bytes or Path) as a file: see docs/guides/files.md.
            partition_by: Fields by whose values rows are divided into folders such as `year=2024`.
            files: Number of files to write, with equally many items and in order, as after
                `repartition`. With `partition_by`, the maximum number in each folder. By default
                each task writes one file. A list names side files instead, as in other actions.
            file_size: A size such as "128MB". Writes as few files as that size allows, about
                equally large and in order. The items are encoded twice, first to measure them. A
                file may be larger if the sizes of one task's items differ widely.
            overwrite: True replaces an earlier output once the new output is complete.
                "partitions" replaces only the partition folders that receive rows. For
                "keys:PREFIX", True deletes the keys that have no new result.
            append: Add the items to an earlier output.
            rejects: Keep rejected items in the output's `_rejected-*.jsonl` files: see
                `FunctionContext.reject`. With `append` or `overwrite="partitions"`, such files
                of earlier jobs are not deleted.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.
                `merged` is as for `Job`.

        Returns:
            The job's result, with its counters. Iterating over it reads the items from the files.

        Raises:
            OutputExists: The output exists, and neither `overwrite` nor `append` is set.

        Examples:
            >>> orders = Dataset.from_items([{"town": "Oslo", "price": 8}])
            >>> result = orders.write("orders", format="parquet", overwrite=True)
            >>> Dataset.read("orders").collect()
            [{'town': 'Oslo', 'price': 8}]
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        settings |= {"files": files, "file_size": file_size}
        settings |= {"overwrite": overwrite, "append": append, "rejects": rejects}
        if partition_by:
            settings["partition_by"] = partition_by
        if not (path := os.fspath(output)):
            raise JobError("write needs the name of a folder")
        result = computing.compute(self._node, settings, path, format)
        warn(result)
        return result

    def write_database(
        self,
        connection: Any,
        table: str,
        *,
        overwrite: bool = False,
        append: bool = False,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> int:
        """Run the pipeline, load its rows into a PostgreSQL or SQLite table, and commit.

        The commit includes your own uncommitted statements on the connection. After a refusal
        or failure, the table is unchanged, and those statements are still pending. See
        docs/guides/databases.md.

        Args:
            connection: An open connection of sqlite3 or psycopg 3. It is not sent to tasks.
            table: An existing table, as "name" or "schema.name", without SQL quotes. The rows'
                fields are matched with its columns by name.
            overwrite: Replace the table's rows. This is refused if the deletion would cascade to
                other tables, or if items were rejected or skipped and `max_rejects` is not given.
            append: Add to the table's rows.
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Returns:
            The number of rows written.

        Raises:
            JobError: The table is missing, it lacks a column, or it has rows and neither
                `overwrite` nor `append` is set. The database's own errors are raised as the
                driver's exceptions.

        Examples:
            >>> import sqlite3
            >>> connection = sqlite3.connect(":memory:")
            >>> _ = connection.execute("create table towns (name text)")
            >>> Dataset.from_items([{"name": "Oslo"}]).write_database(connection, "towns")
            1
            >>> connection.close()
        """
        from mapreduce.dataset.running import databases  # lazy: few programs need it

        settings = merge_options(runner, cluster, processes, reuse, options)
        return databases.write(
            self._node, connection, table, settings, overwrite=overwrite, append=append
        )

    def explain(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> None:
        """Print the steps that an action would run, without running them.

        The labels `[tables]` and `[rows]` show where items begin to travel as Arrow tables or as
        single rows. They apply to actions that accept tables, such as `to_pandas` or a Parquet
        `write`.

        Args:
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> Dataset.from_items(["to be", "or not"]).flat_map(str.split).count_by().explain()
            step 1
              map     2 items: flat_map(str.split) > count_by()
              shuffle combine, reducers=auto
              reduce  sum
        """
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
        """Return the `Job` that `write` would run, for a job file or for `Cluster.submit`.

        This method opens no files, so it does not know their sizes. A side of a join that comes
        from files is therefore broadcast only with `broadcast=True` or with `small_sides`. If a
        job file defines the dataset itself, the command chooses the small sides when it creates
        the job, and treats a pipe as large. CSV types are inferred when the job is run or
        submitted.

        Args:
            name: The name of the job.
            output: The intended output, which determines the default format. Pass the output
                again when you run or submit the job.
            format: The output format, as for `write`.
            small_sides: The join sides to broadcast, as returned by the method `small_sides`.
            **options: As for `write`, except `runner`, `processes`, `cluster` and `progress`.

        Examples:
            >>> job = Dataset.range(3).map(lambda n: n * n).to_job("squares")
            >>> list(job.run())
            [0, 1, 4]
        """
        if small_sides is None:
            small_sides = sizes.small_sides(self._node, sources.known_bytes)
        return actions.job_of(self._node, output, format, small_sides, {**options, "name": name})

    def small_sides(
        self, store: Store | None = None, inputs: Sequence[str] = ()
    ) -> sizes.SmallSides:
        """Choose which sides of joins to broadcast, based on the current file sizes.

        Args:
            store: A cluster's store, to look for the files where that cluster would. By default
                the files are local.
            inputs: The inputs that the job will run on.

        Returns:
            The value for the `small_sides` argument of `to_job`.

        Examples:
            >>> from pathlib import Path
            >>> _ = Path("towns.jsonl").write_text('{"town": "Oslo", "country": "NO"}')
            >>> joined = Dataset.read().join(Dataset.read("towns.jsonl"), on="town")
            >>> job = joined.to_job(small_sides=joined.small_sides())
        """
        return sizes.by_files(self._node, store, inputs)

    def _join_options(
        self, store: Store | None, inputs: Sequence[str], job_options: dict[str, Any]
    ) -> dict[str, sizes.SmallSides]:
        """Choose the methods of a job file's joins, and return them as options for `to_job`."""
        if not (small_sides := self.small_sides(store, inputs)):
            return {}
        filters = filtered_joins.as_options(self._node, small_sides, job_options, store, inputs)
        return {"small_sides": small_sides, **filters}

    def __repr__(self) -> str:
        from mapreduce.dataset.plan import explanation  # few programs need it

        job = self.to_job(format=actions.WITH_TABLES)
        return f"<Dataset>\n{explanation.explain(job)}"
