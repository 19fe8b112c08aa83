"""`map_batches`: the user's function gets many items at a time, as a list or as a table."""

import functools
import itertools
from collections.abc import Iterator, Mapping
from dataclasses import field, replace
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import Columns
from mapreduce.columns.known_types import ColumnTypes, KnownTypes, unrepresentable_time
from mapreduce.data import batching, columnar
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats import by_ending, tabular
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.data.formats.wanted import ALL
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.batch_formats import CONVERSIONS, assumed_types, empty_times, row_tables
from mapreduce.dataset.base.function_results import ConvertsResults
from mapreduce.dataset.base.operations import (
    MAX_HINTS,
    Aliasing,
    Call,
    Items,
    KeepsRows,
    OnTables,
    Operation,
    TypesAround,
    fail,
    items_in,
)
from mapreduce.dataset.base.retries import Retryable, fail_at_table, materialize
from mapreduce.dataset.verbs.functions import watched
from mapreduce.engine.shuffle.columns import Results
from mapreduce.values.frozen import frozen

DEFAULT_SIZE = 1024
NO_COLUMNS: Columns = {}


def limits(size: int | None) -> tuple[int, int]:
    """Return a batch's item limit and byte limit. An explicit `size` disables the byte limit."""
    return (DEFAULT_SIZE, batching.BATCH_BYTES) if size is None else (size, 0)


def lists(items: Items, size: int, budget_bytes: int = 0) -> Iterator[list[Any]]:
    """Group items into lists of `size`, or shorter lists if they exceed `budget_bytes`."""
    if budget_bytes:
        return batching.batches(items, size, budget_bytes)
    items = itertools.chain(items)  # call `iter` only once: a key's values warn if re-iterated
    return iter(lambda: list(itertools.islice(items, size)), [])


def items_of(returned: Any) -> Any:
    """Return a batch function's result as items, converting a table or dict of columns to rows."""
    if (table := _table_in(returned)) is None:
        return items_in(returned)
    for name in row_tables().hint_of(table).texts:
        raise unrepresentable_time(name)
    return row_tables().rows_of(table)


def _are_tables(returned: Any) -> bool:
    return isinstance(returned, list | tuple) and all(map(tabular.is_table, returned))


def _table_in(returned: Any) -> Any:
    is_table = isinstance(returned, Mapping) or tabular.is_table(returned)
    return row_tables().as_table(returned) if is_table else None


@frozen
class MakesTimes(Operation):
    """An operation that converts time columns of tables to Python objects."""

    in_pandas: bool = field(default=False, kw_only=True)
    """True to use pandas' time types, as the option times="pandas" requests."""
    has_old_times: bool = field(default=True, kw_only=True)
    """Cleared by the compiler, except in jobs that were stored with a plan version below 6."""

    @property
    def times(self) -> TimeRules:
        return TimeRules(self.in_pandas, self.has_old_times)

    def _note(
        self, table: Any, types: KnownTypes, context: Context, placeholders: Columns = NO_COLUMNS
    ) -> None:
        """Record the column types of a table that the user has made.

        `placeholders` replace the types of some columns.
        """
        hint = row_tables().hint_of(table, self.times)
        if hint.orders and len(types.value.hints) > MAX_HINTS:
            hint = replace(hint, orders={})
        columns = row_tables().exact_columns_of(table, hint)
        types.add(ColumnTypes([hint], rows=[{**columns, **placeholders}]))
        context._engine.returned_types.add(ColumnTypes([hint]))
        if hint.texts and (check_columns := context._engine.input_types.on_growth):
            check_columns()

    def _part_of(self, table: Any, context: Context) -> Part:
        """Wrap a non-empty Arrow table as an `ItemTable` if possible; else iterate its rows."""
        table = assumed_types().untyped(table, for_sql=True)
        try:
            return columnar.arrays.rows_in(table, in_pandas=self.in_pandas)
        except NeedsRows as reason:
            context._engine.reasons_for_rows.update(reason.args)
            rows: Items = row_tables().rows_of(table, self.times)
            return rows


@frozen
class ReturnsTables(MakesTimes, ConvertsResults):
    """An operation whose function receives a batch or a group, and may return a table."""

    def _noted(
        self, table: Any, received: Any, batch_format: str, types: TypesAround, context: Context
    ) -> Any:
        """Record the types of a returned table, and return it without guessed time zones.

        `received` is the function's argument as an Arrow table, or None if it was a list.
        """
        from mapreduce.data.formats.arrow import open_types, periods  # they need pyarrow

        known = types.before.value
        if received is not None:
            table = empty_times().untyped(table, received, known)
        placeholders = open_types.still_vague(table, known)
        if self.converts_results:
            periods.refuse(table.schema, "a function's result")
            is_arrow = batch_format == "arrow"
            placeholders |= open_types.of_decimals(table, received if is_arrow else None, known)
        self._note(table, types.after, context, placeholders)
        return table


class InBatches(Operation):
    """An operation that takes `size` items at a time."""

    size: int
    holds = True

    @property
    def depends_on_split(self) -> bool:
        return True

    @property
    def reads_ahead(self) -> int:
        return self.size


@frozen
class MapLists(Call, InBatches, ReturnsTables, Retryable):
    size: int
    budget_bytes: int = 0
    may_grow = True
    aliasing = Aliasing.SHARED
    method = "map_batches"

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.beside_tables(types)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        """Call the function on each batch. Results keep the input's type hints, except tables."""
        for batch, results in self._calls(lists(items, self.size, self.budget_bytes), context):
            try:
                table = _table_in(self._converted(results))
            except Exception as error:
                fail(self.function, error, batch, context, "batch")
            if table is None:
                types.after.add(types.before.value.only_hints)
            else:
                table = self._noted(table, None, "list", types, context)
                results = row_tables().rows_of(table, self.times)
            results = watched(results, self.function, batch, context, "batch")
            yield from self._list_items(results)

    def _calls(self, batches: Items, context: Context) -> Iterator[tuple[list[Any], Any]]:
        """Yield each batch with the function's result."""
        function = self.function
        if self.policy:
            yield from self._call_with_policy(
                function, lambda batch: materialize(function(batch)), batches, context, "batch"
            )
            return
        for batch in batches:
            try:
                results = function(batch)
            except Exception as error:
                fail(function, error, batch, context, "batch")
            yield batch, results


# Between `ToTables` and `ToRows`, the items of a chain are tables --------------------------------


@frozen
class ToTables(InBatches, KeepsRows):
    size: int
    budget_bytes: int = 0
    holds = False  # `plain` copies each row at once
    on_tables = OnTables.GAINS
    looks_at = ALL

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        def of_rows(items: Items) -> Items:
            rows = (tabular.plain(tabular.as_row(item)) for item in items)
            batches = lists(rows, self.size, self.budget_bytes)
            return (row_tables().table_of(batch, types.before.value) for batch in batches)

        def of_table(table: ItemTable) -> list[Any]:
            return [row_tables().table_of_columns(table.row(), types.before.value)]

        if not isinstance(items, TableStream):
            return of_rows(items)
        return iter(items.batch(self.size, self.budget_bytes).map(of_table, of_rows))


@frozen
class FromFile(Operation):
    """Passes on tables read directly from files, with the columns `ToTables` would give them."""

    input_format: str
    csv_refusal: str = ""
    refuses_periods: bool = False
    """Set by the compiler, except in jobs that were stored with a plan version below 5."""

    def apply(self, items: Items, context: Context) -> Items:
        from mapreduce.data.formats.arrow import periods  # it needs pyarrow

        for table in items:
            if self.refuses_periods:
                periods.refuse(table.schema, repr(context.input))
            name = self.input_format
            name = by_ending.format_of(context.input) if name.startswith("auto") else name
            is_text = name.startswith("text")
            yield table.select(["line"]).rename_columns(["value"]) if is_text else table


class FromArrow(MakesTimes):
    """Decodes the tables that `Dataset.from_arrow` has serialized."""

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        from mapreduce.data.formats.arrow.table_frames import decoded  # it needs pyarrow

        for table in map(decoded, items):
            self._note(table, types.after, context)
            yield table


@frozen
class MapTables(Call, ReturnsTables, Retryable):
    size: int
    batch_format: str = "arrow"
    may_grow = True
    method = "map_batches"

    @property
    def may_change(self) -> bool:
        return False  # a table can't be changed, and the other formats are copies

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.beside_tables(types)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        batches = (
            empty_times().typed(table.slice(start, self.size), types.before.value)
            for table in items
            for start in range(0, table.num_rows, self.size)
        )
        for batch, returned in self._calls(batches, context):
            for result in returned if _are_tables(returned) else [returned]:
                try:
                    converted = self._converted(result, self.batch_format)
                    table = row_tables().as_table(converted, batch, self.times)
                except Exception as error:
                    fail_at_table(self.function, error, batch, context)
                yield self._noted(table, batch, self.batch_format, types, context)

    def _calls(self, batches: Items, context: Context) -> Iterator[tuple[Any, Any]]:
        """Yield each batch, as an Arrow table, with the function's result."""
        convert = CONVERSIONS[self.batch_format]

        def call(batch: Any) -> Any:
            returned = self.function(convert(batch, self.times))
            return materialize(returned) if isinstance(returned, Iterator) else returned

        if self.policy:
            yield from self._call_with_policy(self.function, call, batches, context, "table")
            return
        for batch in batches:
            try:
                returned = call(batch)
            except Exception as error:
                fail_at_table(self.function, error, batch, context)
            yield batch, returned


class ToRows(MakesTimes, KeepsRows):
    def apply(self, items: Items, context: Context) -> Items:
        rows_of = functools.partial(row_tables().rows_of, times=self.times)
        return itertools.chain.from_iterable(map(rows_of, items))

    def in_tables(self, items: Items, context: Context) -> TableStream:
        """Return the rows as a `TableStream`, for following operations that work on tables."""
        return TableStream(
            (self._part_of(table, context) for table in items if len(table)), context
        )


class FirstRows(KeepsRows):
    """Yields the first row of each table as a table, from which `schema` takes the types.

    A None follows for each further row, so that `take` can count rows. A large row counts as
    several, so that `DEFAULT_SIZE` items stand for at most one batch. Of the tables without rows,
    only a task's first is yielded.
    """

    def apply(self, items: Items, context: Context) -> Items:
        from mapreduce.data.formats.arrow.copies import copy_of  # it needs pyarrow

        for number, table in enumerate(items):
            if len(table) or number == 0:
                yield copy_of(table.slice(0, 1))
                by_size = DEFAULT_SIZE * batching.array_bytes(table) // batching.BATCH_BYTES
                yield from itertools.repeat(None, max(len(table), by_size) - 1)


class Schemas(KeepsRows):
    """The predecessor of `FirstRows`, to which the jobs of earlier releases may refer."""

    def apply(self, items: Items, context: Context) -> Items:
        return (table.schema for table in items)


class TablesToParquet(KeepsRows):
    """Writes tables to Parquet without converting them to rows, so columns keep their types."""

    def apply(self, items: Items, context: Context) -> Items:
        return Results(map(row_tables().as_pairs, items))
