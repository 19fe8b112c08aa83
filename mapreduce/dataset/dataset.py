"""`Dataset`, with its sources and operations. Its actions are in computable.py."""

from __future__ import annotations

import operator
import os
from collections.abc import (
    AsyncIterable,
    Awaitable,
    Callable,
    Collection,
    Coroutine,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from typing import TYPE_CHECKING, Any, Literal, Never, TypeVar, Unpack, get_args, overload

from mapreduce.api import JOB_INPUTS, Items, Result
from mapreduce.api.option_values import as_count
from mapreduce.data import formats
from mapreduce.data.formats import hive, tabular
from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.dataset.base import batch_formats
from mapreduce.dataset.base.arguments import (
    bounds_of,
    check_choice,
    check_read_options,
    check_reducers,
    checked_needs,
    checked_per_task,
)
from mapreduce.dataset.base.fields import function_of, names_in
from mapreduce.dataset.base.operations import Operation, label_of
from mapreduce.dataset.base.retries import ErrorPolicy, OnError, RetryOn, error_policy
from mapreduce.dataset.computable import Computable, On, T_co, merge_options
from mapreduce.dataset.csv_types import missing_values
from mapreduce.dataset.csv_types.source_types import Schema, Types
from mapreduce.dataset.options import ActionOptions, AsyncNeeds, ResourceNeeds
from mapreduce.dataset.plan import layout, sources
from mapreduce.dataset.plan.nodes import (
    Apply,
    Join,
    Node,
    Placed,
    Shuffle,
    Source,
    Union,
    split_salts,
)
from mapreduce.dataset.running import computing, frames
from mapreduce.dataset.shuffles import aggregation, directions, joins, positions
from mapreduce.dataset.shuffles.portions import GroupsAsItems
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs import (
    batches,
    chance,
    conditions,
    functions,
    groups,
    instances,
    keying,
    rows,
    sql_verbs,
    summaries,
)
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.keying import ExpectPairs
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.options import CONCURRENCY, check_range
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.errors import JobError
from mapreduce.job import Runner

if TYPE_CHECKING:
    import pandas  # type: ignore[import-untyped]

    from mapreduce.runners.cluster.client import Cluster
else:
    from mapreduce.dataset.computable import Cluster, pandas

K = TypeVar("K")
U = TypeVar("U")
V = TypeVar("V")
W = TypeVar("W")
Many = Iterable[U] | AsyncIterable[U] | Awaitable[Iterable[U]]
Reducers = int | Literal["auto"]


class Dataset(Computable[T_co]):
    """A lazy pipeline: a source of items, and the operations that follow it.

    Start with `read`, `from_items`, `from_pandas`, `from_arrow` or `range`. An *operation* such
    as `map` or `join` returns a new dataset and computes nothing. An *action* such as `collect`
    or `write` runs the whole pipeline as one job. Bad arguments raise `JobError`, and a job that
    fails raises `JobFailed`.

    An *item* is any object that can be pickled. A *pair* is a tuple of a key and a value, and a
    *row* is an item with named fields, such as a dict. Many methods share these arguments:

    - `key` is a function of the item, a field name, or a list of field names. Keys must be
      hashable and can't be NaN: see docs/reference/keys.md.
    - `reducers` is the number of reduce tasks; by default it depends on the input size. If
      `write` comes next, it is also the number of files.
    - `per_task` spreads a slow function over all cores: each task receives at most this many
      items. Choose about ten seconds of work. The items and the results are stored, so they must
      be picklable: see docs/reference/dataset-methods.md#items-per-task.
    - `retries` is how many times a call that raises an exception is repeated. The delay begins
      at about a second, and doubles up to 30 s.
    - `on_error` decides what follows the last try: "fail" fails the task, and "reject" drops and
      counts the item. `write(rejects=True)` keeps such items with their errors. See
      docs/reference/dataset-methods.md#failed-calls.
    - `cpus`, `memory` and `gpus` are reserved for each task of the operation, as for `Step`.
    - `concurrency` is how many calls of an `async def` function each task runs at a time, by
      default 16. The results keep their order.
    - `options` of an action are listed under `collect`.

    docs/guides/datasets.md is the tutorial. docs/reference/dataset-methods.md has the rules for
    order, rows and column types.

    Examples:
        >>> from mapreduce import Dataset
        >>> words = Dataset.from_items(["To be or", "not to be"]).flat_map(str.split)
        >>> words.count_by(str.lower).sort().collect()
        [('be', 2), ('not', 1), ('or', 1), ('to', 2)]
    """

    # Sources -------------------------------------------------------------------------------------

    @staticmethod
    def read(
        *paths: str | os.PathLike[str] | Result,
        format: str | None = None,
        types: Types | Schema | None = None,
        infer_types: bool | None = None,
        nulls: Collection[str] | Mapping[Any, Collection[str]] | None = None,
        on_error: Literal["fail", "reject"] = "fail",
        columns: Iterable[str] | None = None,
        partitions: Mapping[str, Any] | None = None,
        **unknown: Never,
    ) -> Dataset[Any]:
        """Create a dataset from the lines or rows of files.

        A text file gives a string for each line. CSV and Parquet files give a dict for each row.
        Unused columns of Parquet files, Delta tables and large CSV or TSV files are skipped, but
        text and JSON files are read in full: see docs/reference/dataset-methods.md#unused-columns.

        Args:
            *paths: Files, folders, globs, URLs or job results. In a job file, omit them to read
                the command's inputs. On a cluster, paths that begin with / are in the store, and
                "scan:PREFIX" gives the store's keys as pairs (key, bytes), whatever `format` is.
                For keys with siblings, see docs/reference/inputs-and-outputs.md#scans.
            format: An input format with its options: see docs/reference/formats.md#input. The
                default follows each file's extension. Items are pairs for the formats whose keys
                are data: `pairs`, `pickle`, `whole`, and any format with `pairs=yes`.
            types: Converts fields from strings, as in `{"price": float}`. A type is `int`,
                `float`, `bool`, `Decimal`, `date`, `datetime`, `time`, `str`, or any function of
                the string. Without a header, name the fields by their index. An empty field
                becomes None, except for `str`. `int` also reads "3.0". A string that can't be
                converted is an error. You can also pass the result of `schema`; missing values
                then follow the rules of `infer_types=True`.
            infer_types: By default, the types of the other CSV and TSV fields are inferred from a
                sample: see docs/reference/dataset-methods.md#csv-types. False keeps the strings.
                True also turns empty strings into None, and skips some precautions.
            nulls: The strings that become None besides the empty one. A dict such as
                `{"price": ["-"]}` adds to the usual ones, such as NA, in single fields. A list
                replaces the usual ones in all declared and converted fields.
            on_error: "reject" rejects bad records, as `FunctionContext.reject` does, instead of
                failing the job. These are rows in which a field of `types` is missing or can't
                be converted, rows with more or fewer fields than their header, and lines that
                are not valid JSON. `write(rejects=True)` keeps them as they were read. In CSV,
                an unclosed quote still fails the job, and so do invalid bytes without
                `errors=replace`.
            columns: The fields that the rows will have, after `types` is applied. A field that a
                row lacks is None. A name that no file has, or that a file spells in another case,
                is an error.
            partitions: Read only these partition folders, as in `{"year": [2024, 2025]}`. If no
                folder matches, the dataset is empty. Dates and times match however a folder
                spells them, and a date stands for its midnight. A time with a time zone is
                refused for folders without a zone, and vice versa. The float 12.0 also matches
                the folder for 12. Other values must be spelled as in the folder's name.
            **unknown: Any other argument raises `TypeError`. Delimiters and encodings are part of
                `format`.

        Examples:
            >>> from pathlib import Path
            >>> _ = Path("sales.csv").write_text("town,price\\nOslo,8\\nRome,3\\n")
            >>> Dataset.read("sales.csv").collect()
            [{'town': 'Oslo', 'price': 8}, {'town': 'Rome', 'price': 3}]
        """
        check_read_options(paths, format, infer_types, unknown)
        if format is not None:
            formats.reading(sources.with_header(format))
        wrong = [path for path in paths if not isinstance(path, str | os.PathLike | Result)]
        if wrong:
            raise JobError(f"read takes paths, not {wrong[0]!r:.80}: for a list write read(*paths)")
        origins = tuple(path if isinstance(path, Result) else os.fspath(path) for path in paths)
        unique = sources.without_repeats(origins) or (JOB_INPUTS,)
        check_choice("on_error", on_error, ("fail", "reject"))
        rejects = on_error == "reject"
        selected = rows.of_columns(columns)
        names = selected[0].names if selected else ()
        missing = missing_values.checked(nulls)
        typed = []
        if types is not None:
            from mapreduce.dataset.csv_types import declared_types  # only CSV files need it

            typed.append(declared_types.typed(types, missing, rejects, names))
        if infer_types is False:
            missing.check_applies_to(typed[0].types if typed else ())
        chosen = () if partitions is None else hive.partitions_of(partitions)
        return Dataset(
            Source(
                (),
                unique,
                format,
                conversions=(*typed, *selected),
                rejects_invalid=rejects,
                partitions=chosen,
                infer_types=infer_types,
                nulls=missing,
            )
        )

    @staticmethod
    def from_items(items: Iterable[U], *, per_task: int | None = None) -> Dataset[U]:
        """Create a dataset from Python objects.

        Args:
            items: The objects. They are pickled immediately, and sent with the job. For the
                rows of a DataFrame, use `from_pandas`.
            per_task: Number of items per task. By default there are about 32 tasks. A batch
                never spans two tasks, so set this if a short list should give large batches.

        Examples:
            >>> Dataset.from_items(["Oslo", "Rome"]).collect()
            ['Oslo', 'Rome']
        """
        frames.check_not_table(items)
        return Dataset(Source((), (Items(items, per_task=per_task),)))

    @staticmethod
    def from_pandas(
        frame: pandas.DataFrame, *, per_task: int | None = None
    ) -> Dataset[dict[str, Any]]:
        """Create a dataset of dicts from the rows of a pandas DataFrame.

        Args:
            frame: The DataFrame. Named index levels become fields, and missing values become None.
            per_task: Number of rows per task, as for `from_items`.

        Examples:
            >>> import pandas
            >>> Dataset.from_pandas(pandas.DataFrame({"price": [2.5, None]})).collect()
            [{'price': 2.5}, {'price': None}]
        """
        items = Items(frames.rows_of(frame), per_task=per_task)
        return Dataset(Source((), (items,), conversions=frames.types_of(frame)))

    @staticmethod
    def from_arrow(table: Any, *, per_task: int | None = None) -> Dataset[dict[str, Any]]:
        """Create a dataset from the rows of an Arrow table.

        The rows are copied immediately, and are kept in Arrow format. Columns keep their types,
        except that unordered categories are replaced by their values.

        Args:
            table: Any object with `__arrow_c_stream__`, such as a pyarrow Table or a Polars
                DataFrame.
            per_task: Number of rows per task. By default there are about 32 tasks, each with at
                least 1,024 rows but at most 16 MiB.

        Examples:
            >>> import pyarrow
            >>> Dataset.from_arrow(pyarrow.table({"price": [3, 8]})).collect()
            [{'price': 3}, {'price': 8}]
        """
        check_pyarrow("from_arrow()")
        from mapreduce.data.formats.arrow.given_tables import blocks_of

        if per_task is not None:
            per_task = as_count("per_task", per_task, 1)
        encoded = blocks_of(table, per_task, refuses_periods=plan_version.current() >= 5)
        blocks = sources.EncodedTables(encoded, per_task=1)
        blocks._has_chosen_tasks = per_task is not None
        return Dataset(Source((), (blocks,), conversions=(batches.FromArrow(), batches.ToRows())))

    @staticmethod
    def from_database(
        connection: Any,
        query: str,
        values: Sequence[Any] | Mapping[str, Any] | None = None,
        *,
        per_task: int | None = None,
        progress: bool | None = None,
    ) -> Dataset[dict[str, Any]]:
        """Create a dataset of dicts from the result of a PostgreSQL or SQLite query.

        The query runs immediately, and only once. The rows need not fit into memory: see
        docs/guides/databases.md.

        Args:
            connection: An open connection of sqlite3 or psycopg 3. It is not sent to tasks.
            query: A SELECT statement whose columns have distinct names.
            values: The values for the query's placeholders, as for the driver's `execute`.
            per_task: Number of rows per task. By default a small result has about 32 tasks, and
                a large result has a few MiB in each task.
            progress: Whether to show the number of rows during a long read. By default only a
                terminal or notebook shows it.

        Raises:
            JobError: The connection or the columns are unsuitable. The database's own errors
                are raised as the driver's exceptions.

        Examples:
            >>> import sqlite3
            >>> connection = sqlite3.connect(":memory:")
            >>> Dataset.from_database(connection, "select ? as town", ["Oslo"]).collect()
            [{'town': 'Oslo'}]
            >>> connection.close()
        """
        from mapreduce.dataset.running import databases  # lazy: few programs need it

        return Dataset(databases.read(connection, query, values, per_task, progress))

    @staticmethod
    def range(count: int, *, per_task: int | None = None) -> Dataset[int]:
        """Create a dataset of the integers from 0 to `count` - 1.

        Args:
            count: Number of integers.
            per_task: Number of integers per task, as for `from_items`.

        Examples:
            >>> Dataset.range(3).collect()
            [0, 1, 2]
        """
        count = as_count("count", count, 0)
        if per_task is not None:
            per_task = as_count("per_task", per_task, 1)
        return Dataset(Source((), (sources.range_input(count, per_task),)))

    # Item by item --------------------------------------------------------------------------------

    @overload
    def map(
        self,
        function: Callable[[T_co], Coroutine[Any, Any, U]],
        *,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[U]: ...

    @overload
    def map(
        self,
        function: Callable[[T_co], U],
        *,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[U]: ...

    def map(
        self,
        function: Callable[[T_co], Any],
        *,
        per_task: int | None = None,
        retries: int = 0,
        retry_on: RetryOn | None = None,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """Replace each item with the result of a function.

        Args:
            function: Takes an item and returns the new item. It may be `async def`.
            per_task: Maximum number of items per task, to spread a slow function over all cores.
            retries: How many times to repeat a call that raises an exception.
            retry_on: The exception classes to retry, or a function of the exception. Default: all.
            on_error: After the last try, "fail" fails the task and "reject" drops the item.
            cpus: CPU cores to reserve for each task.
            memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
            gpus: GPUs to reserve for each task.
            **needs: `concurrency`, for an async function. `Dataset` explains these arguments.

        Examples:
            >>> Dataset.from_items(["to", "sleep"]).map(len).collect()
            [2, 5]
            >>> Dataset.from_items(["1", "two", "3"]).map(int, on_error="reject").collect()
            [1, 3]
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error, retry_on)
        return self._call(functions.Map, function, policy, per_task, resources)

    def flat_map(
        self,
        function: Callable[[T_co], Many[U]],
        *,
        per_task: int | None = None,
        retries: int = 0,
        retry_on: RetryOn | None = None,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[U]:
        """Replace each item with any number of items.

        Args:
            function: Takes an item, and returns or yields the new items. It may be `async def`.
            per_task: Maximum number of items per task, to spread a slow function over all cores.
            retries: How many times to repeat a call that raises an exception.
            retry_on: The exception classes to retry, or a function of the exception. Default: all.
            on_error: After the last try, "fail" fails the task and "reject" drops the item.
            cpus: CPU cores to reserve for each task.
            memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
            gpus: GPUs to reserve for each task.
            **needs: `concurrency`, for an async function. `Dataset` explains these arguments.

        Examples:
            >>> Dataset.from_items(["to be", "or not"]).flat_map(str.split).collect()
            ['to', 'be', 'or', 'not']
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error, retry_on)
        return self._call(functions.FlatMap, function, policy, per_task, resources)

    def filter(
        self,
        function: Callable[[T_co], object] | str | conditions.Expression,
        *,
        values: Mapping[str, Any] | None = None,
        per_task: int | None = None,
        retries: int = 0,
        retry_on: RetryOn | None = None,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[T_co]:
        """Keep the items for which a function or an SQL condition is true.

        A condition works on Arrow tables without converting them to rows, and drops rows for
        which it is null. It can't be combined with `retries` or `on_error`.

        Args:
            function: A function of the item, or an SQL expression as in `with_columns`. A
                `pyarrow.compute.Expression` also works, but is inexact with decimals and
                divisions.
            values: The values of the `$name` parameters in an SQL condition.
            per_task: Maximum number of items per task, to spread a slow function over all cores.
            retries: How many times to repeat a call that raises an exception.
            retry_on: The exception classes to retry, or a function of the exception. Default: all.
            on_error: After the last try, "fail" fails the task and "reject" drops the item.
            cpus: CPU cores to reserve for each task.
            memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
            gpus: GPUs to reserve for each task.
            **needs: `concurrency`, for an async function. `Dataset` explains these arguments.

        Examples:
            >>> Dataset.range(5).filter(lambda n: n % 2 == 0).collect()
            [0, 2, 4]
            >>> orders = Dataset.from_items([{"price": 3}, {"price": None}, {"price": 8}])
            >>> orders.filter("price > $minimum", values={"minimum": 5}).collect()
            [{'price': 8}]
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error, retry_on)
        if policy and (isinstance(function, str) or conditions.is_expression(function)):
            raise JobError(
                "retries and on_error work only with a function, not with a condition: remove "
                "them, or pass a function"
            )
        if isinstance(function, str):
            condition = sql_verbs.filtering(function, values)
            if not (per_task or any(resources.values())):
                return self._with_sql(condition)
            if condition.expressions[0].partitions:
                raise JobError("a window function takes no per_task or resources: remove them")
            return self._apply(condition, per_task=per_task, needs=resources)
        if values is not None:
            raise JobError('`values` works only with a condition in SQL, such as "town = $town"')
        if conditions.is_expression(function):
            return self._apply(conditions.Where(function), per_task=per_task, needs=resources)
        return self._call(functions.Filter, function, policy, per_task, resources)

    @overload
    def map_values(
        self: Dataset[tuple[K, V]],
        function: Callable[[V], Coroutine[Any, Any, U]],
        *,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[tuple[K, U]]: ...

    @overload
    def map_values(
        self: Dataset[tuple[K, V]],
        function: Callable[[V], U],
        *,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[tuple[K, U]]: ...

    def map_values(
        self,
        function: Callable[[Any], Any],
        *,
        per_task: int | None = None,
        retries: int = 0,
        retry_on: RetryOn | None = None,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """Replace the value of each (key, value) pair with the result of a function.

        Args:
            function: Takes a value and returns the new value. It may be `async def`.
            per_task: Maximum number of items per task, to spread a slow function over all cores.
            retries: How many times to repeat a call that raises an exception.
            retry_on: The exception classes to retry, or a function of the exception. Default: all.
            on_error: After the last try, "fail" fails the task and "reject" drops the item.
            cpus: CPU cores to reserve for each task.
            memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
            gpus: GPUs to reserve for each task.
            **needs: `concurrency`, for an async function. `Dataset` explains these arguments.

        Examples:
            >>> Dataset.from_items([("ann", [3, 4]), ("bo", [5])]).map_values(sum).collect()
            [('ann', 7), ('bo', 5)]
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error, retry_on)
        return self._call(functions.MapValues, function, policy, per_task, resources)

    @overload
    def map_batches(
        self,
        function: Callable[[list[T_co]], Many[U]] | Callable[[], Callable[[list[T_co]], Many[U]]],
        *,
        size: int | None = ...,
        format: Literal["list"] = ...,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[U]: ...

    @overload
    def map_batches(
        self,
        function: Callable[[Any], Any] | Callable[[], Callable[[Any], Any]],
        *,
        size: int | None = ...,
        format: batch_formats.TableFormat,
        per_task: int | None = ...,
        retries: int = ...,
        retry_on: RetryOn | None = ...,
        on_error: OnError = ...,
        cpus: int | None = ...,
        memory: int | str | None = ...,
        gpus: int | None = ...,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[dict[str, Any]]: ...

    def map_batches(
        self,
        function: Callable[..., Any],
        *,
        size: int | None = None,
        format: str = "list",
        per_task: int | None = None,
        retries: int = 0,
        retry_on: RetryOn | None = None,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """Replace each batch of items with the items that a function returns for it.

        Args:
            function: Takes a batch, and returns items or a table, whose rows become the items.
                It may be a class with `__call__`, or a `functools.partial` of such a class. Each
                process then creates one instance and calls it, so a model is loaded only once.
            size: Maximum number of items in a batch. Defaults to 1,024, or about 16 MiB if that
                is less. A batch never spans two tasks.
            format: The type of a batch: "list", "arrow" (a `pyarrow.Table`), "pandas" (a
                DataFrame) or "numpy" (a dict of arrays).
            per_task: Maximum number of items per task. Must be at least `size` if you pass both.
            retries: How many times to repeat a failed batch as a whole.
            retry_on: The exception classes to retry, or a function of the exception. Default: all.
            on_error: After the last try, "fail" fails the task. "reject" halves the batch until
                it has found the bad items: see docs/reference/dataset-methods.md#failed-calls.
            cpus: CPU cores to reserve for each task.
            memory: Memory to reserve for each task, in bytes or as a string such as "4GiB".
            gpus: GPUs to reserve for each task.
            **needs: `concurrency`, for an async function. `Dataset` explains these arguments.

        Examples:
            >>> numbers = Dataset.range(5, per_task=5)
            >>> numbers.map_batches(lambda batch: [sum(batch)], size=2).collect()
            [1, 5, 4]
        """
        function = instances.function_of(function)
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error, retry_on)
        if size is not None:
            size = as_count("size", size, 1)
            if 0 < checked_per_task(per_task) < size:
                raise JobError(
                    f"per_task={per_task} is less than size={size}, but a batch has the items of "
                    "only one task: per_task counts items, so make it a multiple of size"
                )
        size, budget_bytes = batches.limits(size)
        batch_formats.check("map_batches", format)
        if format == "list":
            return self._call(
                batches.MapLists, function, policy, per_task, resources, size, budget_bytes
            )
        on_tables = batches.MapTables(function, size, format, policy=policy)
        to_tables = batches.ToTables(size, budget_bytes)
        return self._apply(
            to_tables, on_tables, batches.ToRows(), per_task=per_task, needs=resources
        )

    def with_columns(
        self, columns: Mapping[str, str], *, values: Mapping[str, Any] | None = None
    ) -> Dataset[dict[str, Any]]:
        """Add or replace fields of each row, using SQL expressions.

        This method needs the `sql` extra. Each expression sees the original row, not the results
        of the other expressions. A field that the row lacks is null. A window function, such as
        `lag(price) over (partition by user order by day)`, shuffles the rows.

        Args:
            columns: Maps each field name to an expression in DuckDB's SQL.
            values: The values of the `$name` parameters in the expressions.

        Raises:
            JobError: An expression has bad syntax, or depends on more than the row and its
                windows, as `sum(price)` and `now()` do.

        Examples:
            >>> orders = Dataset.from_items([{"town": "oslo", "price": 8}])
            >>> columns = {"town": "upper(town)", "tax": "price * $rate"}
            >>> orders.with_columns(columns, values={"rate": 0.25}).collect()
            [{'town': 'OSLO', 'price': 8, 'tax': 2.0}]
        """
        return self._with_sql(sql_verbs.adding(columns, values))

    def select(self, *names: str | Sequence[str]) -> Dataset[dict[str, Any]]:
        """Keep only the named fields of each row, in the given order.

        Args:
            *names: Field names, or a list of them. A row that lacks any of them is an error.

        Examples:
            >>> Dataset.from_items([{"town": "Oslo", "price": 8}]).select("price").collect()
            [{'price': 8}]
        """
        return self._apply(rows.Select(rows.checked_names("select", names)))

    def drop(self, *names: str | Sequence[str]) -> Dataset[dict[str, Any]]:
        """Remove the named fields from each row.

        Args:
            *names: Field names, or a list of them. A row that lacks any of them is an error.

        Examples:
            >>> Dataset.from_items([{"town": "Oslo", "price": 8}]).drop("price").collect()
            [{'town': 'Oslo'}]
        """
        return self._apply(rows.Drop(rows.checked_names("drop", names)))

    def rename(self, names: Mapping[str, str]) -> Dataset[dict[str, Any]]:
        """Rename fields of each row.

        Args:
            names: Maps each old name to its new name.

        Examples:
            >>> Dataset.from_items([{"town": "Oslo"}]).rename({"town": "city"}).collect()
            [{'city': 'Oslo'}]
        """
        return self._apply(rows.renaming(names))

    def sample(self, fraction: float, *, seed: int = 0) -> Dataset[T_co]:
        """Keep a random sample of the items.

        The choice depends on the item's value, the seed, the fraction and the number of earlier
        operations, so it is the same in every run of one pipeline. Only the number of equal items
        that are chosen may vary with the input splits.

        Args:
            fraction: The probability that an item is kept, from 0 to 1.
            seed: The random seed. Use a new seed to sample a sample that you have written to files.

        Examples:
            >>> 70 < Dataset.range(1000).sample(0.1).count() < 130
            True
        """
        check_range("fraction", fraction, 0, 1)
        return self._apply(chance.Sample(fraction, seed, self._node.depth))

    def split(
        self, fractions: Sequence[float], *, key: On[T_co] = None, seed: int = 0
    ) -> list[Dataset[T_co]]:
        """Divide the items randomly among several datasets.

        Each item is in exactly one part, even if separate jobs compute the parts. If an earlier
        function draws random numbers, the job fails: call `persist` first.

        With a `key`, an item's part depends only on its key, the seed and the fractions, in every
        script and release. Keys that are equal in `group_by` are in the same part.

        Without a `key`, the part depends on the whole item, the seed, the fractions and the number
        of earlier operations. So one more `filter` gives a different split. Equal items are in the
        same part, unless they are stored differently, like the decimals 1.5 and 1.50, or one
        instant in two time zones.

        Args:
            fractions: The approximate share of each part. They must add up to 1.
            key: A field name, a list of field names, or a function of the item.
            seed: The random seed. Use a new seed to split a part that you have written to files.

        Returns:
            One dataset for each fraction.

        Raises:
            JobError: This split and an earlier split of the pipeline both have a key, and have
                the same seed and fractions.

        Examples:
            >>> visits = Dataset.from_items([{"user": n % 50, "page": n} for n in range(200)])
            >>> train, validation, test = visits.split([0.8, 0.1, 0.1], key="user")
            >>> train.join(test, on="user").count()
            0
        """
        bounds = bounds_of(fractions)
        if key is not None:
            parts = chance.keyed_parts(bounds, seed, function_of(key), split_salts(self._node))
            return [self._apply(part) for part in parts]
        depth = self._node.depth
        return [self._apply(chance.Part(bounds, i, seed, depth)) for i, _ in enumerate(fractions)]

    def union(self, *others: Dataset[U]) -> Dataset[T_co | U]:
        """Append the items of other datasets, keeping duplicates.

        Args:
            *others: The datasets to append, in order.

        Examples:
            >>> Dataset.range(2).union(Dataset.range(3)).collect()
            [0, 1, 0, 1, 2]
        """
        return Dataset(Union((self._node, *map(_node_of, others))))

    # Across items --------------------------------------------------------------------------------

    def aggregate(
        self,
        key: On[T_co],
        /,
        *,
        reducers: Reducers = "auto",
        **results: aggregation.Asked,
    ) -> Dataset[dict[str, Any]]:
        """Compute counts, sums and other statistics for each key, like SQL's GROUP BY.

        - All statistics ignore None, except a plain "count". Unlike in pandas, NaN is not
          ignored: see docs/reference/job-rules.md#nulls-nan-and-sums.
        - Sums are exact, for floats as with `math.fsum`. "std" is the sample standard deviation,
          as with `statistics.stdev`.
        - Quantiles are interpolated linearly. Quantiles and "count_distinct" are exact, so the
          distinct values of one group must fit into memory.
        - If you name fields instead of passing functions, counts, sums, means, minima and maxima
          work directly on Arrow tables: see docs/guides/datasets.md#tables-stay-tables.

        Args:
            key: A field name, a list of names, a function of the item, or None for a single
                group. A function's result appears in the field "key".
            reducers: Number of reduce tasks; see `Dataset`.
            **results: The fields to compute. Each is `(field or function, statistic)`, or a
                statistic alone for the items themselves. The statistics are "count", "sum",
                "mean", "min", "max", "std", "count_distinct" and "median". A quantile is
                `("price", "quantile", 0.9)`. Any other string is an aggregate in DuckDB's SQL,
                such as "arg_max(shop, day)", for which each group must fit into memory.

        Returns:
            A dataset with one dict per key, which contains the key's fields and the results. An
            empty dataset gives no row, even if `key` is None.

        Examples:
            >>> rows = [{"user": "ann", "price": 3}, {"user": "ann", "price": 4}]
            >>> orders = Dataset.from_items(rows)
            >>> orders.aggregate("user", n="count", total=("price", "sum")).collect()
            [{'user': 'ann', 'n': 2, 'total': 7}]
        """
        from mapreduce.dataset.shuffles import sql_aggregates  # few programs need it

        return self._shuffle(*sql_aggregates.operations_for(key, results), reducers=reducers)

    @overload
    def group_by(
        self, key: Callable[[T_co], K], *, reducers: Reducers = ...
    ) -> Dataset[tuple[K, list[T_co]]]: ...

    @overload
    def group_by(
        self, key: Sequence[str], *, reducers: Reducers = ...
    ) -> Dataset[tuple[Any, list[T_co]]]: ...

    def group_by(self, key: Any, *, reducers: Reducers = "auto") -> Dataset[Any]:
        """Group the items into pairs (key, list of items).

        Each list keeps the order of its items, and must fit into memory. For larger groups, use
        `map_groups` on pairs. For sums and other statistics, use `aggregate`.

        Args:
            key: A function of the item, a field name, or a list of field names.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> sorted(Dataset.from_items(["not", "to", "be"]).group_by(len).collect())
            [(2, ['to', 'be']), (3, ['not'])]
        """
        before = keying.KeyBy("group_by", function_of(key))
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    def group_by_key(
        self: Dataset[tuple[K, V]], *, reducers: Reducers = "auto"
    ) -> Dataset[tuple[K, list[V]]]:
        """Group (key, value) pairs into pairs (key, list of values).

        Each list keeps the order of its values, and must fit into memory. For larger groups, use
        `map_groups`.

        Args:
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> Dataset.from_items([("ann", 3), ("ann", 4)]).group_by_key().collect()
            [('ann', [3, 4])]
        """
        before = ExpectPairs("group_by_key()")
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    @overload
    def map_groups(
        self: Dataset[tuple[K, V]],
        function: Callable[[K, Iterator[V]], Iterable[U]],
        *,
        sort: bool | str | Callable[[V], Any] = ...,
        reverse: bool = ...,
        reducers: Reducers = ...,
    ) -> Dataset[U]: ...

    @overload
    def map_groups(
        self,
        function: Callable[[Any, Any], Any] | Callable[[], Callable[[Any, Any], Any]],
        *,
        by: str | Sequence[str],
        sort: str | Sequence[str] = ...,
        reverse: bool | Sequence[bool] = ...,
        format: Literal["list"] | batch_formats.TableFormat = ...,
        reducers: Reducers = ...,
        per_task: int | None = ...,
        **needs: Unpack[ResourceNeeds],
    ) -> Dataset[Any]: ...

    def map_groups(
        self,
        function: Callable[..., Any],
        *,
        by: str | Sequence[str] | None = None,
        sort: Any = False,
        reverse: bool | Sequence[bool] = False,
        format: str = "list",
        reducers: Reducers = "auto",
        per_task: int | None = None,
        **needs: Unpack[ResourceNeeds],
    ) -> Dataset[Any]:
        """Replace each group with the items that `function(key, group)` returns or yields.

        **Rows** are grouped with `by`. A group must fit into memory about four times, whatever
        `memory_bytes` is.

        **Pairs** are grouped by their keys, without `by`. A group is an iterator over the
        values, so it need not fit into memory. `format`, `per_task` and `needs` are not
        available for pairs.

        Args:
            function: Called once for each group. For rows, it may be a class and may return a
                table, as for `map_batches`. It may also return None, or a dict of scalars for a
                single row. The key is not added to the results.
            by: The field to group rows by, or a list of fields, which makes the key a tuple.
            sort: The order within a group. For rows, the fields to sort by, ascending and with
                None first. For pairs, True to sort the values, or a field or function of the
                value.
            reverse: True for descending order, or for rows, a list with a flag for each field.
            format: The type of a group: "list", "arrow", "pandas" or "numpy"; see `map_batches`.
            reducers: Number of reduce tasks; see `Dataset`.
            per_task: Maximum number of groups per task; see `Dataset`.
            **needs: The `cpus`, `memory` and `gpus` to reserve for each task. Without
                `per_task`, the shuffle's map tasks reserve them too.

        Examples:
            >>> sales = Dataset.from_items([{"shop": "a", "day": 9}, {"shop": "a", "day": 2}])
            >>> sales.map_groups(lambda shop, rows: rows[:1], by="shop", sort="day").collect()
            [{'shop': 'a', 'day': 2}]
        """
        if reverse and not sort:
            raise JobError('`reverse` needs an order: add `sort`, as in sort="price"')
        if by is not None:
            batch_formats.check("map_groups", format)
            order = function_of(rows.checked_names("sort", [sort])) if sort else None
            flags = directions.flags_for(names_in(order), reverse)
            call = MapWholeGroups(instances.function_of(function), order, format, flags)
            return self._map_whole_groups(call, by, reducers, per_task, {**needs})
        if needs or per_task is not None or format != "list":
            option = next(iter(needs), "format" if per_task is None else "per_task")
            raise JobError(
                f"map_groups takes no `{option}` for pairs: remove that argument, or group rows by "
                'a field, as in by="shop"'
            )
        before = ExpectPairs("map_groups()")
        after = groups.MapGroups(function)
        order = sort if isinstance(sort, bool) else function_of(sort)
        if not isinstance(reverse, bool):
            raise JobError(f"for pairs, `reverse` is True or False, not {reverse!r}")
        if reverse:
            order = directions.Reversed(order if callable(order) else None)
        return self._shuffle(before, after, sort_values=order, reducers=reducers)

    def _map_whole_groups(
        self,
        call: MapWholeGroups,
        by: Any,
        reducers: Reducers,
        per_task: int | None,
        needs: dict[str, Any],
    ) -> Dataset[Any]:
        check_reducers(reducers)
        rows.checked_names("by", [by])
        after = GroupsAsItems() if per_task else keying.Unchanged()
        around = keying.KeyBy("by", function_of(by), call.sort), after
        grouped = Shuffle((self._node,), *around, {"reducers": reducers}, keeps_tasks=bool(needs))
        return Dataset(grouped)._apply(call, per_task=per_task, needs=needs)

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
        """Combine the values of (key, value) pairs into one pair per key.

        Args:
            function: An associative function of two values, or one of "sum", "min", "max",
                "count", "mean" and "list": see docs/reference/job-rules.md#nulls-nan-and-sums.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> Dataset.from_items([("ann", 1), ("ann", 5)]).reduce_by_key("mean").collect()
            [('ann', 3.0)]
        """
        after: Operation
        if isinstance(function, str):
            check_choice("the name of a reducer", function, tuple(groups.NAMED))
            aggregate, combiner = groups.NAMED[function]
            after = groups.Aggregate(function, aggregate)
        else:
            after = groups.Fold(function)
            combiner = function
        before = ExpectPairs(label_of("reduce_by_key", function))
        return self._shuffle(before, after, combiner=combiner, reducers=reducers)

    @overload
    def count_by(self, *, reducers: Reducers = ...) -> Dataset[tuple[T_co, int]]: ...

    @overload
    def count_by(
        self, key: Callable[[T_co], K], *, reducers: Reducers = ...
    ) -> Dataset[tuple[K, int]]: ...

    @overload
    def count_by(
        self, key: Sequence[str], *, reducers: Reducers = ...
    ) -> Dataset[tuple[Any, int]]: ...

    def count_by(self, key: Any = None, *, reducers: Reducers = "auto") -> Dataset[Any]:
        """Count how often each key occurs, giving pairs (key, count).

        Args:
            key: A function of the item, or one or more field names. Defaults to the item itself.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> Dataset.from_items(["to", "be", "to"]).count_by().sort().collect()
            [('be', 1), ('to', 2)]
        """
        before = keying.CountBy("count_by", function_of(key))
        after = groups.Aggregate("sum", sum, names_in(function_of(key)))
        return self._shuffle(before, after, combiner=operator.add, reducers=reducers)

    def distinct(self, key: On[T_co] = None, *, reducers: Reducers = "auto") -> Dataset[T_co]:
        """Remove duplicates, keeping the first item with each key.

        Args:
            key: A function of the item, or one or more field names. Defaults to the item itself,
                which may be a dict.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> Dataset.from_items(["to", "be", "TO"]).distinct(str.lower).sort().collect()
            ['be', 'to']
        """
        if key is None:
            keys = rows.DistinctKeys()
            items = rows.DistinctItems()
            return self._shuffle(keys, items, combiner=rows.first_of, reducers=reducers)
        before = keying.FirstBy("distinct", function_of(key))
        after = groups.FirstValues()
        return self._shuffle(before, after, combiner=groups.KeepFirst, reducers=reducers)

    def sort(
        self,
        key: On[T_co] = None,
        *,
        reverse: bool | Sequence[bool] = False,
        reducers: Reducers = "auto",
    ) -> Dataset[T_co]:
        """Sort the items, as `sorted` does.

        The sort key must be hashable, so pass `key` if the items are dicts or contain lists.
        None is the smallest value. Ordered categories are sorted by their values. Instances of
        your own classes that define no order are sorted by their fields.

        Args:
            key: A function of the item, or one or more field names. Defaults to the item itself.
            reverse: True for descending order, or a list with a flag for each field of the key.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> orders = Dataset.from_items([{"price": 3}, {"price": None}, {"price": 8}])
            >>> orders.sort("price", reverse=True).collect()
            [{'price': 8}, {'price': 3}, {'price': None}]
        """
        before = keying.KeyBy("sort", function_of(key))
        after = groups.AllValues()
        order = directions.options_for(key, reverse)
        return self._shuffle(before, after, total_order=True, **order, reducers=reducers)

    def shuffle(self, seed: int = 0, *, reducers: Reducers = "auto") -> Dataset[T_co]:
        """Put the items in a random order.

        Args:
            seed: Determines the order, together with the number of earlier operations. Only the
                positions of equal items may vary with the input splits.
            reducers: Number of reduce tasks; see `Dataset`.

        Examples:
            >>> Dataset.range(5).shuffle(seed=1).collect()
            [0, 1, 2, 4, 3]
        """
        before = chance.RandomKeys(seed, self._node.depth)
        after = groups.AllValues()
        return self._shuffle(before, after, total_order=True, reducers=reducers)

    def repartition(self, count: int) -> Dataset[T_co]:
        """Divide the items evenly among `count` tasks, keeping their order.

        The items are stored and read twice: first to count them, then to pass them on.

        Args:
            count: Number of tasks.

        Examples:
            >>> Dataset.range(4).repartition(2).map_batches(lambda batch: [batch]).collect()
            [[0, 1], [2, 3]]
        """
        count = as_count("count", count, 1)
        return Dataset(layout.repartitioned(self._node, count))

    def zip_with_index(self) -> Dataset[tuple[T_co, int]]:
        """Pair each item with its position from 0, giving pairs (item, index).

        The items are stored and read twice, as for `repartition`.

        Examples:
            >>> Dataset.from_items(["to", "be"]).zip_with_index().collect()
            [('to', 0), ('be', 1)]
        """
        return Dataset(Placed((self._node,), positions.WithIndex()))

    def top(self, count: int, key: On[T_co] = None) -> Dataset[T_co]:
        """Keep the `count` largest items, in descending order.

        Args:
            count: Maximum number of items to keep.
            key: A function of the item, or one or more field names. Defaults to the item itself.

        Examples:
            >>> Dataset.from_items(["to", "sleep", "perchance"]).top(2, key=len).collect()
            ['perchance', 'sleep']
        """
        count = as_count("count", count, 0)
        return self._choose_globally(summaries.Top(count, function_of(key)))

    def limit(self, count: int) -> Dataset[T_co]:
        """Keep the first `count` items.

        Each task computes up to `count` items, so the action `take` is cheaper if you only want
        to look at them.

        Args:
            count: Maximum number of items to keep.

        Examples:
            >>> Dataset.range(5).limit(2).collect()
            [0, 1]
        """
        count = as_count("count", count, 0)
        return self._choose_globally(summaries.First(count))

    def _choose_globally(self, choose: Operation) -> Dataset[T_co]:
        """Apply `choose` in each task, and again in one reduce task to all chosen items."""
        chosen = self._apply(choose)._shuffle(keying.OneKey(), groups.AllValues(), reducers=1)
        return chosen._apply(choose)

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

    @overload
    def join(
        self: Dataset[tuple[K, V]],
        other: Dataset[tuple[K, W]],
        how: Literal["right"],
        *,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, tuple[V | None, W]]]: ...

    @overload
    def join(
        self: Dataset[tuple[K, V]],
        other: Dataset[tuple[K, W]],
        how: Literal["semi", "anti"],
        *,
        broadcast: bool | None = ...,
        reducers: Reducers = ...,
    ) -> Dataset[tuple[K, V]]: ...

    @overload
    def join(
        self,
        other: Dataset[Any],
        how: joins.How | joins.Derived = ...,
        *,
        on: str | Sequence[str] | Mapping[str, str],
        broadcast: bool | None = ...,
        reducers: Reducers = ...,
    ) -> Dataset[dict[str, Any]]: ...

    def join(
        self,
        other: Dataset[Any],
        how: joins.How | joins.Derived = "inner",
        *,
        on: str | Sequence[str] | Mapping[str, str] | None = None,
        broadcast: bool | None = None,
        reducers: Reducers = "auto",
    ) -> Dataset[Any]:
        """Join two datasets of pairs by their keys, or two datasets of rows by the fields `on`.

        None as a key matches None, unlike in SQL; NaN matches nothing. The string "7" does not
        match the number 7, so read the keys of a CSV file with `types`. A field that is on both
        sides and not in `on` is an error: `rename` or `drop` it.

        **A small side is broadcast**: each process loads it once, and the other side is not
        shuffled. Otherwise both sides are shuffled, and the values of a key need not fit into
        memory. A side is small if its sources total at most 10 MiB, and no operation follows
        that can multiply items, such as `flat_map` or `join`. Items of `from_items` and `range`
        are estimated at 100 bytes each. Compressed files and Parquet files are read to measure
        their content, and are estimated at five times their size or more. If functions make a
        small side larger than 32 MiB, each process keeps the rest on its disk. For jobs that run
        later, see `to_job`.

        Args:
            other: The right side of the join.
            how: What happens to items without a match. "inner" drops them. "left" keeps this
                dataset's, "right" keeps those of `other`, and "outer" keeps both; the missing
                value or fields are None. To find the names of these fields, their side is read
                twice; an empty side adds its known columns, unless the other side has them.
                "semi" gives this dataset's items that have a match, and "anti" those that have
                none.
            on: The field or fields to join rows by. If the sides name a field differently, write
                `{"left": "right"}`; the result has the left name.
            broadcast: True broadcasts `other`, which must fit into memory. False shuffles both
                sides, which is better if, for example, `map` loads a picture for each name. An
                outer join can't broadcast. A left join can broadcast only `other`. A right join
                can broadcast only this dataset, so it refuses True.
            reducers: Number of reduce tasks; see `Dataset`.

        Returns:
            A dataset with an item for each match. For pairs, that is `(key, (value, other
            value))`. For rows, it is one row with the fields of both sides. If the keys of two
            pairs are equal but differ, as 7 and 7.0 do, the result has the left key. It has the
            right key only in a right join, or if there is no left item.

        Examples:
            >>> orders = Dataset.from_items([{"user": "ann", "price": 3}])
            >>> users = Dataset.from_items([{"user": "ann", "town": "Oslo"}])
            >>> orders.join(users, on="user").collect()
            [{'user': 'ann', 'price': 3, 'town': 'Oslo'}]
            >>> ages = Dataset.from_items([("ann", 31)])
            >>> ages.join(Dataset.from_items([("bo", "Rome")]), "outer").sort().collect()
            [('ann', (31, None)), ('bo', (None, 'Rome'))]
        """
        check_reducers(reducers)
        check_choice("how", how, (*get_args(joins.How), *get_args(joins.Derived)))
        if broadcast and how in ("outer", "right"):
            raise JobError(
                f"the join {how!r} can't broadcast, because no single task knows which keys have "
                "no match: remove `broadcast=True`"
            )
        if on is not None:
            from mapreduce.dataset.plan import row_joins  # only joins need it

            theirs, names = row_joins.with_left_names(_node_of(other), on, how)
            sides = self._node, theirs
            left, right = map(Dataset[Any], row_joins.keyed(sides, names))
            pairs = left._join(right, how, broadcast, reducers)
            return Dataset(row_joins.merged(pairs._node, sides, names, how))
        return self._join(other, how, broadcast, reducers)

    def _join(
        self,
        other: Dataset[Any],
        how: joins.How | joins.Derived,
        broadcast: bool | None,
        reducers: Reducers,
    ) -> Dataset[Any]:
        mine = self._node
        theirs = _node_of(other)
        options = {"reducers": reducers}
        match how:
            case "right":
                swapped = Join((theirs, mine), "left", broadcast, options)
                return Dataset(Apply((swapped,), (joins.Swap(),)))
            case "semi" | "anti":
                keys = other._apply(joins.MarkKeys())._shuffle(
                    keying.Unchanged(), groups.FirstPairs(), combiner="max", reducers=reducers
                )
                marked = Join((mine, keys._node), "left", broadcast, options)
                return Dataset(Apply((marked,), (joins.WithMatch(how == "semi"),)))
            case _:
                return Dataset(Join((mine, theirs), how, broadcast, options))

    def _call(
        self,
        kind: type[functions.ItemCall | batches.MapLists],
        function: Any,
        policy: ErrorPolicy | None,
        per_task: int | None,
        needs: dict[str, Any],
        *size: int,
    ) -> Dataset[Any]:
        """Append an operation that calls a user's function, which may be async."""
        if not is_async(function):
            return self._apply(kind(function, *size, policy=policy), per_task=per_task, needs=needs)
        concurrency = as_count("concurrency", needs.setdefault("concurrency", CONCURRENCY), 1)
        awaited = Awaited(kind.method, function, concurrency, *size, policy=policy)
        needs = checked_needs(needs, "concurrency")
        return Dataset(Apply((self._node,), (awaited,), needs, checked_per_task(per_task)))

    def _apply(
        self, *chain: Operation, per_task: int | None = None, needs: dict[str, Any] | None = None
    ) -> Dataset[Any]:
        needs = checked_needs(needs or {})
        return Dataset(Apply((self._node,), chain, needs, checked_per_task(per_task)))

    def _with_sql(self, operation: sql_verbs.SqlFilter | sql_verbs.WithColumns) -> Dataset[Any]:
        from mapreduce.dataset.plan import window_shuffles  # only SQL needs it

        return Dataset(window_shuffles.node_for(self._node, operation))

    def _shuffle(self, before: Operation, after: Operation, **options: Any) -> Dataset[Any]:
        check_reducers(options["reducers"])
        return Dataset(Shuffle((self._node,), before, after, options))

    def persist(
        self,
        *,
        runner: Runner | None = None,
        cluster: str | os.PathLike[str] | Cluster | None = None,
        processes: int | None = None,
        reuse: bool = False,
        **options: Unpack[ActionOptions],
    ) -> Dataset[T_co]:
        """Compute the items now, and return a dataset that reads them from temporary files.

        Use this for a dataset that several actions need. The files are deleted when no dataset
        needs them any more. Later actions use the same runner by default.

        Args:
            **options: These, `runner`, `cluster`, `processes` and `reuse` are as for `collect`.

        Examples:
            >>> squares = Dataset.range(4).map(lambda n: n * n).persist()
            >>> squares.count(), squares.max()
            (4, 9)
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        return Dataset(computing.persisted(self._node, settings))


def _node_of(other: object) -> Node:
    if isinstance(other, Dataset):
        return other._node
    if tabular.is_table(other):
        source = "from_pandas(frame)" if tabular.is_pandas(other) else "from_arrow(table)"
        remedy = f"make one with Dataset.{source}"
    elif isinstance(other, list | tuple) and any(isinstance(item, Dataset) for item in other):
        remedy = "pass the datasets one by one, as in union(*datasets)"
    else:
        remedy = "make one with Dataset.from_items(items)"
    raise JobError(f"a value of type {type(other).__name__} is not a Dataset: {remedy}")
