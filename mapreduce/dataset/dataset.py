"""`Dataset`: what users call. docs/guides/datasets.md teaches it."""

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
from mapreduce.data import formats
from mapreduce.data.formats import hive
from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.dataset.base import batch_formats
from mapreduce.dataset.base.arguments import (
    bounds_of,
    check_choice,
    check_count,
    check_read_options,
    check_reducers,
    checked_needs,
    checked_per_task,
)
from mapreduce.dataset.base.fields import function_of, names_in
from mapreduce.dataset.base.operations import Operation, label_of
from mapreduce.dataset.base.retries import ErrorPolicy, OnError, error_policy
from mapreduce.dataset.computable import Computable, On, T_co, merge_options
from mapreduce.dataset.options import ActionOptions, AsyncNeeds, ResourceNeeds
from mapreduce.dataset.plan import layout, row_joins, sources
from mapreduce.dataset.plan.nodes import Apply, Join, Node, Placed, Shuffle, Source, Union
from mapreduce.dataset.running import actions, frames
from mapreduce.dataset.shuffles import aggregation, directions, joins, positions
from mapreduce.dataset.shuffles.portions import GroupsAsItems
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs import (
    batches,
    chance,
    conditions,
    field_types,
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
from mapreduce.engine.plan.options import CONCURRENCY, check_range
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.errors import JobError
from mapreduce.job import Runner

if TYPE_CHECKING:
    import pandas  # type: ignore[import-untyped]

    from mapreduce.runners.cluster.client import Cluster

K = TypeVar("K")
U = TypeVar("U")
V = TypeVar("V")
W = TypeVar("W")
Many = Iterable[U] | AsyncIterable[U] | Awaitable[Iterable[U]]
Reducers = int | Literal["auto"]


class Dataset(Computable[T_co]):
    """A pipeline: a source, and the operations that follow it.

    Start with `read`, `from_items`, `from_pandas`, `from_arrow` or `range`. An operation such as
    `map` or `join` returns a new dataset and computes nothing. An action such as `collect` or
    `write` runs one job, from the sources on. Bad arguments raise `JobError`, and a job that fails
    raises `JobFailed`.

    >>> words = Dataset.from_items(["To be or", "not to be"]).flat_map(str.split)
    >>> words.count_by(str.lower).top(2, key=lambda pair: pair[1]).collect(runner="inline")
    [('be', 2), ('to', 2)]

    An *item* is any object that can be pickled. A *pair* is a tuple of a key and a value, and a
    *row* is an item with named fields, such as a dict. Many methods share these arguments:

    - `key` is a function of the item, the name of a field, or a list of names. Keys must be
      hashable and can't be NaN: see docs/reference/keys.md.
    - `reducers` is the number of reduce tasks; by default it follows from the size of the input. If
      `write` comes next, it is also the number of files.
    - `per_task` spreads a slow function over all cores: each of its tasks gets at most so many
      items. Choose about ten seconds of work. The items and the results are stored, so they must
      pickle: see docs/reference/dataset-methods.md#items-per-task.
    - `retries` is how often a call that raises an exception is repeated. The delay begins at about
      a second, and doubles up to 30 s.
    - `on_error` decides what follows the last try: "fail" fails the task, and "reject" drops and
      counts the item. `write(rejects=True)` keeps such items with their errors. See
      docs/reference/dataset-methods.md#failed-calls.
    - `needs` are `cpus`, `memory` and `gpus`, which are reserved for each task of the operation, as
      for `Step`. If the function is `async def`, each task runs up to `concurrency` calls at a
      time, by default 16, and the results stay in order.
    - `options` of an action are listed under `collect`.

    docs/guides/datasets.md is the tutorial. docs/reference/dataset-methods.md has the rules for
    order, rows and column types.
    """

    # Sources -------------------------------------------------------------------------------------

    @staticmethod
    def read(
        *paths: str | os.PathLike[str] | Result,
        format: str | None = None,
        types: field_types.Types | None = None,
        infer_types: bool | None = None,
        nulls: Collection[str] | None = None,
        on_error: Literal["fail", "reject"] = "fail",
        columns: Iterable[str] | None = None,
        partitions: Mapping[str, Any] | None = None,
        **unknown: Never,
    ) -> Dataset[Any]:
        """The lines or rows of files, folders, globs, URLs or results of jobs. Without `paths`, a
        job file reads the inputs of its command. On a cluster, "scan:PREFIX" gives the keys of the
        store as pairs with their values in bytes, whatever the `format` is.

        - `format` is an input format with its options (docs/reference/formats.md#input). By default
          it follows each file's extension. Items are pairs for the formats whose keys are data:
          `pairs`, `pickle`, `whole`, and any format with `pairs=yes`.
        - `types` converts fields from strings, as in `{"price": float}`. A type is `int`, `float`,
          `bool`, `Decimal`, `date`, `datetime`, `time` (in ISO 8601), `str`, or any function of the
          string. Without a header, name the fields by their index. An empty field becomes None,
          except for `str`. `int` also reads "3.0". A string that does not fit is an error.
        - `infer_types=True` infers the types of the other CSV and TSV fields from a sample of the
          files: see docs/reference/dataset-methods.md#csv-types. By default these fields are
          strings, with a warning if they hold numbers. False keeps the strings without a warning.
        - `nulls` lists further strings that become None, as in `["NA", "-"]`. It applies to the
          fields of `types`, or with `infer_types=True` to all fields.
        - `on_error="reject"` rejects bad records, as `FunctionContext.reject` does, instead of
          failing the job: rows that lack a field of `types` or don't fit its type, rows with more
          or fewer fields than their header, and lines that are not valid JSON.
          `write(rejects=True)` keeps them as they were read. In CSV, an open quote still fails the
          job, and so do invalid bytes without `errors=replace`.
        - `columns` names the fields that the rows will have, after `types` is applied. A field that
          a row lacks is None; if no row has it, there is a warning.
        - `partitions` opens only the files in some partition folders, as in
          `{"year": [2024, 2025], "town": "Rome"}`. If there are none, the dataset is empty. Dates
          and times match however a folder spells them, and a date stands for its midnight. A time
          with a zone is refused for folders without one, and the reverse. The float 12.0 also finds
          the folder of 12. Other values must be spelled as in the folder.
        - `unknown` arguments are refused. Options such as pandas' `sep` belong in `format`.

        Columns that the pipeline does not use are not read:
        see docs/reference/dataset-methods.md#unused-columns.
        """
        check_read_options(paths, format, infer_types, unknown)
        if format is not None:
            formats.reading(sources.with_header(format))
        wrong = [path for path in paths if not isinstance(path, str | os.PathLike | Result)]
        if wrong:
            raise JobError(f"read takes paths, not {wrong[0]!r:.80}: for a list write read(*paths)")
        origins = tuple(path if isinstance(path, Result) else os.fspath(path) for path in paths)
        unique = tuple(dict.fromkeys(origins)) or (JOB_INPUTS,)
        check_choice("on_error", on_error, ("fail", "reject"))
        rejects = on_error == "reject"
        selected = rows.of_columns(columns)
        names = selected[0].names if selected else ()
        nulls = field_types.checked_nulls(nulls, has_types=types is not None or bool(infer_types))
        typed = [] if types is None else [field_types.Typed(types, nulls or (), rejects, names)]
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
                nulls=nulls,
            )
        )

    @staticmethod
    def from_items(items: Iterable[U], *, per_task: int | None = None) -> Dataset[U]:
        """Objects of this program. They are pickled at once, and sent with the job.

        `per_task` is the number of items for each task; by default there are about 32 tasks. A
        batch never has items of two tasks, so set `per_task` if a short list should give large
        batches. A DataFrame gives the names of its columns, with a warning: use `from_pandas` for
        its rows.
        """
        frames.warn_of_table(items)
        return Dataset(Source((), (Items(items, per_task=per_task),)))

    @staticmethod
    def from_pandas(
        frame: pandas.DataFrame, *, per_task: int | None = None
    ) -> Dataset[dict[str, Any]]:
        """The rows of a DataFrame as dicts, with the named levels of its index. Missing values are
        None. For `per_task` see `from_items`."""
        items = Items(frames.rows_of(frame), per_task=per_task)
        return Dataset(Source((), (items,), conversions=frames.types_of(frame)))

    @staticmethod
    def from_arrow(table: Any, *, per_task: int | None = None) -> Dataset[dict[str, Any]]:
        """The rows of anything with `__arrow_c_stream__`, such as a table of pyarrow or a frame of
        Polars. They are copied at once, and stay in tables. Columns keep their types, but
        categories without an order become their values.

        `per_task` is the number of rows for each task. By default there are about 32 tasks, each
        with at least 1,024 rows but at most 16 MiB.
        """
        check_pyarrow("from_arrow()")
        from mapreduce.data.formats.arrow.given_tables import blocks_of

        if per_task is not None:
            check_count("per_task", per_task, 1)
        blocks = sources.EncodedTables(blocks_of(table, per_task), per_task=1)
        blocks.has_chosen_tasks = per_task is not None
        return Dataset(Source((), (blocks,), conversions=(batches.FromArrow(), batches.ToRows())))

    @staticmethod
    def range(count: int, *, per_task: int | None = None) -> Dataset[int]:
        """The numbers from 0 to `count` - 1. For `per_task` see `from_items`."""
        check_count("count", count, 0)
        if per_task is not None:
            check_count("per_task", per_task, 1)
        return Dataset(Source((), (sources.range_input(count, per_task),)))

    # Item by item --------------------------------------------------------------------------------

    @overload
    def map(
        self,
        function: Callable[[T_co], Coroutine[Any, Any, U]],
        *,
        per_task: int | None = ...,
        retries: int = ...,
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
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """The result of `function` for each item.

        For `per_task`, `retries`, `on_error`, and the `needs` `cpus`, `memory`, `gpus` and
        `concurrency`, see `Dataset`.
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error)
        return self._call(functions.Map, function, policy, per_task, resources)

    def flat_map(
        self,
        function: Callable[[T_co], Many[U]],
        *,
        per_task: int | None = None,
        retries: int = 0,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[U]:
        """All items that `function` returns or yields for each item.

        For `per_task`, `retries`, `on_error`, and the `needs` `cpus`, `memory`, `gpus` and
        `concurrency`, see `Dataset`.
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error)
        return self._call(functions.FlatMap, function, policy, per_task, resources)

    def filter(
        self,
        function: Callable[[T_co], object] | str | conditions.Expression,
        *,
        values: Mapping[str, Any] | None = None,
        per_task: int | None = None,
        retries: int = 0,
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[T_co]:
        """The items for which a function returns a true value, or a condition in SQL is true.

        A condition is an expression as in `with_columns`, with `values` for its parameters. It
        keeps tables as tables. A row for which it is null is dropped.

        >>> orders = Dataset.from_items([{"price": 3}, {"price": None}, {"price": 8}])
        >>> orders.filter("price > $least", values={"least": 5}).collect(runner="inline")
        [{'price': 8}]

        A `pyarrow.compute.Expression` still works, but is inexact with decimals and divisions.
        For `per_task`, `retries`, `on_error`, and the `needs` `cpus`, `memory`, `gpus` and
        `concurrency`, see `Dataset`.
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error)
        if policy and (isinstance(function, str) or conditions.is_expression(function)):
            raise JobError(
                "retries and on_error work only with a function, not with a condition: remove "
                "them, or pass a function"
            )
        if isinstance(function, str):
            return self._apply(
                sql_verbs.filtering(function, values), per_task=per_task, needs=resources
            )
        if values is not None:
            raise JobError('values is for a condition in SQL, such as "town = $town"')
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
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """For a dataset of pairs: each key with the result of `function` for its value.

        For `per_task`, `retries`, `on_error`, and the `needs` `cpus`, `memory`, `gpus` and
        `concurrency`, see `Dataset`.
        """
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error)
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
        on_error: OnError = "fail",
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        **needs: Unpack[AsyncNeeds],
    ) -> Dataset[Any]:
        """All items that `function` returns for batches of items. If it returns a table, the rows
        are the items.

        - `function` may be a class with `__call__`, or a `functools.partial` of one. Each process
          then creates one object and calls that, so a model is loaded only once.
        - `size` is the most items in a batch: by default 1,024, or about 16 MiB if that is less. A
          batch has items of only one task.
        - `format` is the type of a batch: "list", "arrow" (a `pyarrow.Table`), "pandas" (a
          DataFrame) or "numpy" (a dict of arrays).
        - `per_task` counts items, and must be at least `size` if you give both.
        - `retries` repeats a failed batch as a whole. `on_error="reject"` then halves the batch
          until it has found the bad items: see docs/reference/dataset-methods.md#failed-calls.
        - `needs` are `cpus`, `memory`, `gpus` and `concurrency`: see `Dataset`.

        >>> numbers = Dataset.range(5, per_task=5)
        >>> numbers.map_batches(lambda batch: [sum(batch)], size=2).collect(runner="inline")
        [1, 5, 4]
        """
        function = instances.function_of(function)
        resources = {"cpus": cpus, "memory": memory, "gpus": gpus, **needs}
        policy = error_policy(retries, on_error)
        if size is not None:
            check_count("size", size, 1)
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
        """Rows with new or replaced fields: `columns` has an expression in DuckDB's SQL for each.
        This needs the extra `sql`.

        Each expression sees the row as it came in. A field that the row lacks is null, and `$name`
        stands for one of the `values`. Raises `JobError` for bad syntax, and for all that depends
        on more than the row, such as `sum(price)` or `now()`.

        >>> orders = Dataset.from_items([{"town": "oslo", "price": 8}])
        >>> columns = {"town": "upper(town)", "tax": "price * $rate"}
        >>> orders.with_columns(columns, values={"rate": 0.25}).collect(runner="inline")
        [{'town': 'OSLO', 'price': 8, 'tax': 2.0}]
        """
        return self._apply(sql_verbs.adding(columns, values))

    def select(self, *names: str | Sequence[str]) -> Dataset[dict[str, Any]]:
        """Rows with only these fields, in this order. A row that lacks one is an error."""
        return self._apply(rows.Select(rows.checked_names("select", names)))

    def drop(self, *names: str | Sequence[str]) -> Dataset[dict[str, Any]]:
        """Rows without these fields. A row that lacks one is an error."""
        return self._apply(rows.Drop(rows.checked_names("drop", names)))

    def rename(self, names: Mapping[str, str]) -> Dataset[dict[str, Any]]:
        """Rows in which some fields have new names: `rename({"old": "new"})`."""
        return self._apply(rows.renaming(names))

    def sample(self, fraction: float, *, seed: int = 0) -> Dataset[T_co]:
        """Each item with the probability `fraction`.

        The choice follows from the item's value and `seed`, so it is the same in every run. Only
        the number of equal items that are chosen may vary with the splits. To sample a sample that
        you have written to files, use another seed.
        """
        check_range("fraction", fraction, 0, 1)
        return self._apply(chance.Sample(fraction, seed, self._node.depth))

    def split(self, fractions: Sequence[float], *, seed: int = 0) -> list[Dataset[T_co]]:
        """A list of random parts with about these `fractions` of the items, which must add up to 1.

        Each item is in exactly one part, even if separate jobs compute the parts. Equal items are
        in the same part. To split a part that you have written to files, use another `seed`.
        """
        bounds = bounds_of(fractions)
        depth = self._node.depth
        return [self._apply(chance.Part(bounds, i, seed, depth)) for i, _ in enumerate(fractions)]

    def union(self, *others: Dataset[U]) -> Dataset[T_co | U]:
        """The items of this dataset, then those of the others."""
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
        """A dict for each value of `key`, with the key's fields and the named `results`.

        `key` may be None for a single group. If it is a function, its result is in the field "key".
        Each of `results` is `(field or function, name)`, or a name alone for the items themselves.
        The names are "count", "sum", "mean", "min", "max", "std", "count_distinct" and "median". A
        quantile is `("price", "quantile", 0.9)`.

        >>> orders = Dataset.from_items([{"user": "ann", "price": 3}, {"user": "ann", "price": 4}])
        >>> orders.aggregate("user", n="count", total=("price", "sum")).collect(runner="inline")
        [{'user': 'ann', 'n': 2, 'total': 7}]

        - All results leave out None, except "count" alone. Unlike in pandas, NaN is not left out:
          see docs/reference/job-rules.md#nulls-nan-and-sums. An empty dataset gives no row, even
          for the key None.
        - Sums are exact, for floats as from `math.fsum`. "std" is the standard deviation of a
          sample, as from `statistics.stdev`.
        - Quantiles are interpolated linearly. They and "count_distinct" are exact, so the distinct
          values of one group must fit into memory.

        With fields instead of functions, counts, sums, means and extremes keep tables as tables:
        see docs/guides/datasets.md#tables-stay-tables.
        """
        return self._shuffle(*aggregation.operations_for(key, results), reducers=reducers)

    @overload
    def group_by(
        self, key: Callable[[T_co], K], *, reducers: Reducers = ...
    ) -> Dataset[tuple[K, list[T_co]]]: ...

    @overload
    def group_by(
        self, key: Sequence[str], *, reducers: Reducers = ...
    ) -> Dataset[tuple[Any, list[T_co]]]: ...

    def group_by(self, key: Any, *, reducers: Reducers = "auto") -> Dataset[Any]:
        """Pairs of each `key` and the list of its items, in their order. A list must fit into
        memory; `map_groups` of pairs has no such limit."""
        before = keying.KeyBy("group_by", function_of(key))
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    def group_by_key(
        self: Dataset[tuple[K, V]], *, reducers: Reducers = "auto"
    ) -> Dataset[tuple[K, list[V]]]:
        """For a dataset of pairs: each key with the list of its values, in their order. A list must
        fit into memory; `map_groups` has no such limit."""
        before = ExpectPairs("group_by_key()")
        return self._shuffle(before, groups.Aggregate("list", list), reducers=reducers)

    @overload
    def map_groups(
        self: Dataset[tuple[K, V]],
        function: Callable[[K, Iterator[V]], Iterable[U]],
        *,
        sort: bool | str | Callable[[V], Any] = ...,
        reducers: Reducers = ...,
    ) -> Dataset[U]: ...

    @overload
    def map_groups(
        self,
        function: Callable[[Any, Any], Any] | Callable[[], Callable[[Any, Any], Any]],
        *,
        by: str | Sequence[str],
        sort: str | Sequence[str] = ...,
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
        format: str = "list",
        reducers: Reducers = "auto",
        per_task: int | None = None,
        **needs: Unpack[ResourceNeeds],
    ) -> Dataset[Any]:
        """All items that `function(key, group)` returns or yields, called once for each group.

        **Rows** are grouped `by` a field, or by a list of fields, which makes the key a tuple. A
        group must fit into memory about four times, whatever `memory_bytes` is.

        - `sort` names the fields by which the rows of a group ascend, with None first.
        - `format` is the type of a group, and `function` may be a class, as for `map_batches`.
        - The function returns a table or items as for `map_batches`, a dict of single values for
          one row, or None. The key is not added.
        - `per_task` is the most groups for each task: see `Dataset`.
        - `needs` are `cpus`, `memory` and `gpus`. Without `per_task`, the map tasks of the shuffle
          reserve them too.

        >>> sales = Dataset.from_items([{"shop": "a", "day": 9}, {"shop": "a", "day": 2}])
        >>> firsts = sales.map_groups(lambda shop, rows: rows[:1], by="shop", sort="day")
        >>> firsts.collect(runner="inline")
        [{'shop': 'a', 'day': 2}]

        **Pairs** are grouped by their keys, without `by`. A group is an iterator over the values,
        so it need not fit into memory. `sort` orders them: True by themselves, or else by a field
        or a function of the value.
        """
        if by is not None:
            return self._map_whole_groups(function, by, sort, format, reducers, per_task, {**needs})
        if needs or per_task is not None or format != "list":
            option = next(iter(needs), "format" if per_task is None else "per_task")
            raise JobError(f'map_groups takes no {option} for pairs: group rows, as with by="shop"')
        before = ExpectPairs("map_groups()")
        after = groups.MapGroups(function)
        order = sort if isinstance(sort, bool) else function_of(sort)
        return self._shuffle(before, after, sort_values=order, reducers=reducers)

    def _map_whole_groups(
        self,
        function: Any,
        by: Any,
        sort: Any,
        format: str,
        reducers: Reducers,
        per_task: int | None,
        needs: dict[str, Any],
    ) -> Dataset[Any]:
        batch_formats.check("map_groups", format)
        check_reducers(reducers)
        rows.checked_names("by", [by])
        order = function_of(rows.checked_names("sort", [sort])) if sort else None
        call = MapWholeGroups(instances.function_of(function), order, format)
        after = GroupsAsItems() if per_task else keying.Unchanged()
        around = keying.KeyBy("by", function_of(by), order), after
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
        """For a dataset of pairs: each key with its values reduced to one.

        `function` is an associative function of two values, or one of "sum", "min", "max", "count",
        "mean" and "list" (docs/reference/job-rules.md#nulls-nan-and-sums).

        >>> Dataset.from_items([("a", 1), ("a", 5)]).reduce_by_key("mean").collect(runner="inline")
        [('a', 3.0)]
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
        """Pairs of each `key`, or of each item, and the number of times that it occurs."""
        before = keying.CountBy("count_by", function_of(key))
        after = groups.Aggregate("sum", sum, names_in(function_of(key)))
        return self._shuffle(before, after, combiner=operator.add, reducers=reducers)

    def distinct(self, key: On[T_co] = None, *, reducers: Reducers = "auto") -> Dataset[T_co]:
        """The first of all equal items, which may be dicts. With `key`, the first of all items with
        equal keys."""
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
        """The items in the order of `sorted`, by themselves or by `key`.

        `reverse` may be a list with a direction for each field of the key. None is the least value.
        Ordered categories are sorted by their values. Keys of your own classes that define no order
        are sorted by their fields.

        >>> Dataset.from_items([2, None, 1]).sort().collect(runner="inline")
        [None, 1, 2]
        """
        before = keying.KeyBy("sort", function_of(key))
        after = groups.AllValues()
        order = directions.options_for(key, reverse)
        return self._shuffle(before, after, total_order=True, **order, reducers=reducers)

    def shuffle(self, seed: int = 0, *, reducers: Reducers = "auto") -> Dataset[T_co]:
        """The items in a random order, which follows from `seed`. The places of equal items may
        vary with the splits."""
        before = chance.RandomKeys(seed, self._node.depth)
        after = groups.AllValues()
        return self._shuffle(before, after, total_order=True, reducers=reducers)

    def repartition(self, count: int) -> Dataset[T_co]:
        """The same items in the same order, divided evenly among `count` tasks. The items are
        stored and read twice: first to count them, then to pass them on."""
        check_count("count", count, 1)
        return Dataset(layout.repartitioned(self._node, int(count)))

    def zip_with_index(self) -> Dataset[tuple[T_co, int]]:
        """Pairs of each item and its position, from 0. The items are stored and read twice, as for
        `repartition`."""
        return Dataset(Placed((self._node,), positions.WithIndex()))

    def top(self, count: int, key: On[T_co] = None) -> Dataset[T_co]:
        """The `count` largest items, by themselves or by `key`, the largest first."""
        check_count("count", count, 0)
        return self._choose_globally(summaries.Top(count, function_of(key)))

    def limit(self, count: int) -> Dataset[T_co]:
        """The first `count` items. Each task computes up to `count` items, so the action `take` is
        cheaper if you only want to look at them."""
        check_count("count", count, 0)
        return self._choose_globally(summaries.First(count))

    def _choose_globally(self, choose: Operation) -> Dataset[T_co]:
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

        For pairs, each match gives `(key, (value, other value))`. For rows, each match gives one
        row with the fields of both. A field on both sides that is not in `on` is an error: `rename`
        or `drop` it. None as a key matches None, unlike in SQL; NaN matches nothing. The string "7"
        does not match the number 7, so read the keys of a CSV file with `types`. If the sides name
        the key differently, write `on={"left": "right"}`; the result has the left name.

        >>> ages, towns = Dataset.from_items([("ann", 31)]), Dataset.from_items([("bo", "Rome")])
        >>> ages.join(towns, "outer").sort().collect(runner="inline")
        [('ann', (31, None)), ('bo', (None, 'Rome'))]

        `how` says what happens to items without a match:

        - "inner" drops them.
        - "left" keeps those of this dataset, "right" those of `other`, and "outer" both. The
          missing value or fields are None. To find the names of these fields, their side is read
          twice; a side without rows adds its known columns, unless the other side has them.
        - "semi" gives this dataset's items that have a match, and "anti" those that have none.

        **A small side is broadcast**: each process loads it once, and the other side is not
        shuffled. Otherwise both sides are shuffled, and the values of a key need not fit into
        memory. A side is small if its sources have at most 10 MiB, and no operation follows that
        can multiply items, such as `flat_map` or `join`. Items and numbers count 100 bytes each.
        Compressed files and Parquet are read to measure their content, and count at least five
        times their size. If functions make a small side larger than 32 MiB, each process keeps the
        rest on its disk.

        To decide yourself, give `broadcast=True` for an `other` that fits into memory, or
        `broadcast=False`, for example if `map` loads a picture for each name. An outer join can't
        broadcast. A left join can broadcast only `other`, and a right join only this dataset, so it
        refuses `broadcast=True`. For jobs that run later, see `to_job`.
        """
        check_reducers(reducers)
        check_choice("how", how, (*get_args(joins.How), *get_args(joins.Derived)))
        if broadcast and how in ("outer", "right"):
            raise JobError(
                f"the join {how!r} can't broadcast: no single task knows which keys have no match"
            )
        if on is not None:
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
        if not is_async(function):
            return self._apply(kind(function, *size, policy=policy), per_task=per_task, needs=needs)
        concurrency = needs.setdefault("concurrency", CONCURRENCY)
        check_count("concurrency", concurrency, 1)
        awaited = Awaited(kind.method, function, concurrency, *size, policy=policy)
        needs = checked_needs(needs, "concurrency")
        return Dataset(Apply((self._node,), (awaited,), needs, checked_per_task(per_task)))

    def _apply(
        self, *chain: Operation, per_task: int | None = None, needs: dict[str, Any] | None = None
    ) -> Dataset[Any]:
        needs = checked_needs(needs or {})
        return Dataset(Apply((self._node,), chain, needs, checked_per_task(per_task)))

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
        """Compute the items now, and return a dataset that reads them. Use it for a dataset that
        several actions need.

        The temporary files are deleted when no dataset needs them any more. Later actions use the
        same `runner` by default. `options` are those of `collect`.
        """
        settings = merge_options(runner, cluster, processes, reuse, options)
        return Dataset(actions.persisted(self._node, settings))


def _node_of(other: object) -> Node:
    if not isinstance(other, Dataset):
        raise JobError(f"{other!r:.80} is not a Dataset: make one with Dataset.from_items(items)")
    return other._node
