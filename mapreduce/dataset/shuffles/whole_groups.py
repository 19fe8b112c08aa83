"""`map_groups(by=)`: the user's function gets each whole group, as a list or as a table.

To convert a table to pandas or back takes milliseconds, however small it is. So neighbouring groups
are converted together, and so are their results.
"""

import contextlib
import itertools
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from mapreduce.api import Context
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import batching, columnar
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.formats import tabular
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.batch_formats import CONVERSIONS, empty_times, group_frames, row_tables
from mapreduce.dataset.base.fields import Field, key_in, names_in
from mapreduce.dataset.base.operations import Aliasing, Call, Items, OnTables, TypesAround, fail
from mapreduce.dataset.shuffles import group_results
from mapreduce.dataset.verbs.batches import ReturnsTables
from mapreduce.dataset.verbs.functions import watched
from mapreduce.errors import JobError
from mapreduce.values.canonical import comparable
from mapreduce.values.frozen import frozen

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.tables.key_ranges import KeyRange

MAX_FRAMES = 256
"""The maximum number of returned DataFrames that are converted to Arrow together."""


class _Neighbours(NamedTuple):
    """Consecutive whole groups in one `pyarrow.Table`, or a single group as a list."""

    rows: Any
    keys: Iterable[Any]
    sizes: Sequence[int]


@frozen
class MapWholeGroups(Call, ReturnsTables):
    """Calls the user's function with the key and all rows of each group in a reduce task."""

    sort: Field | None
    batch_format: str
    reverse: tuple[bool, ...] = ()
    """For each field of `sort`, whether its order is descending. Jobs of 0.9.0 have none."""
    may_grow = True
    aliasing = Aliasing.SHARED
    method = "map_groups"

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(self.batch_format != "list")

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return column_hints.beside_tables(types)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        def of_rows(groups: Items) -> Items:
            return (self._of_rows(key, values, types.before, context) for key, values in groups)

        if isinstance(items, TableStream):
            neighbours = iter(items.map(lambda keys: self._of_range(keys, types.before), of_rows))
        else:
            neighbours = of_rows(items)
        parts = (part for batch in neighbours for part in self._results(batch, types, context))
        results = TableStream(parts, context)
        return iter(results) if self.batch_format == "list" else results

    # Building the groups that the function receives

    def _of_rows(self, key: Any, values: Items, types: KnownTypes, context: Context) -> _Neighbours:
        try:
            rows = list(values)
            order = itertools.zip_longest(map(Field, names_in(self.sort)), self.reverse)
            for part, descends in reversed(list(order)):
                rows.sort(key=lambda row: comparable(part(row)), reverse=bool(descends))
            if self.batch_format != "list":
                plain = [tabular.plain(tabular.as_row(row)) for row in rows]
                table = row_tables().table_of(plain, types.value)
                rows = empty_times().typed(table, types.value)
        except (JobError, MemoryError, TypeError) as error:  # other errors come from the shuffle
            fail(self.function, error, key, context, "key")
        return _Neighbours(rows, [key], [len(rows)])

    def _of_range(self, keys: "KeyRange", types: KnownTypes) -> Iterator[_Neighbours]:
        pairs, groups = keys.grouped()
        rows = pairs.with_layout(pairs.values.row())
        codes = columnar.groups.Codes(groups.numbers, groups.count)
        if self.sort:
            within = rows.with_layout(key_in(rows, self.sort, allows_nan=True))
            directions = self.reverse or columnar.groups.ASCENDING
            codes = codes.then(columnar.groups.codes_of(within, directions))
        order = codes.order()
        starts = columnar.vectors.starts_of(groups.sizes)
        firsts = groups.keys

        def cut(span: slice) -> _Neighbours:
            sizes = groups.sizes[span].tolist()
            selected = rows.take(order[starts[span.start] :][: sum(sizes)])
            table = row_tables().table_of_columns(selected.row(), types.value)
            table = empty_times().typed(table, types.value)
            return _Neighbours(table, firsts.slice(span.start, span.stop), sizes)

        widths = groups.sizes * (rows.size_bytes // rows.size)
        return map(cut, columnar.vectors.portions(widths, keys.portion_bytes))

    def _in_format(self, batch: _Neighbours) -> Items:
        """Yield each group in the batch format that the user's function expects."""
        if self.batch_format == "list":
            yield batch.rows
        elif self.batch_format == "pandas":
            yield from group_frames().frames_of(batch.rows, batch.sizes, self.times)
        else:
            convert = CONVERSIONS[self.batch_format]
            for start, stop in itertools.pairwise(itertools.accumulate(batch.sizes, initial=0)):
                yield convert(batch.rows[start:stop], self.times)

    # Calling the function and converting its results

    def _calls(self, batch: _Neighbours, context: Context) -> Iterator[tuple[Any, Any]]:
        """Call the function for each group, and yield (key, result) unless the result is None."""
        groups = self._in_format(batch)
        for key in batch.keys:
            try:
                result = self.function(key, next(groups))
                result = group_results.checked(self._converted(result, self.batch_format))
            except Exception as error:
                fail(self.function, error, key, context, "key")
            if result is not None:
                yield key, result

    def _results(self, batch: _Neighbours, types: TypesAround, context: Context) -> Iterator[Part]:
        like = None if self.batch_format == "list" else batch.rows
        calls = self._calls(batch, context)
        for kind, alike in itertools.groupby(calls, lambda call: group_results.kind_of(call[1])):
            if kind is group_results.ITEMS:
                types.after.add(types.before.value.only_hints)
                for key, items in alike:
                    yield self._items(key, items, like, types, context)
                continue
            limit = 1 if kind is group_results.TABLE else MAX_FRAMES
            for table in self._tables(alike, limit, like, context):
                if len(table := self._noted(table, like, self.batch_format, types, context)):
                    yield self._part_of(table, context)

    def _items(
        self, key: Any, returned: Any, like: Any, types: TypesAround, context: Context
    ) -> Items:
        """Return the items that the function has yielded or listed for one group."""

        def rows_of(result: Any) -> Items:
            [table] = self._convert([(key, result)], like, context)
            table = self._noted(table, like, self.batch_format, types, context)
            rows: Items = row_tables().rows_of(table, self.times)
            return rows

        items = watched(returned, self.function, key, context, "key")
        if self.batch_format == "list":
            return self._list_items(items)
        return self._table_items(items, self.batch_format, rows_of, types.after)

    def _tables(self, calls: Items, limit: int, like: Any, context: Context) -> Items:
        count = 1
        while together := list(itertools.islice(calls, count)):
            tables = self._convert(together, like, context)
            yield from tables
            count = min(limit, batching.fitting(count, sum(map(batching.array_bytes, tables))))

    def _convert(self, calls: list[tuple[Any, Any]], like: Any, context: Context) -> list[Any]:
        if len(calls) > 1:
            # If this fails, convert each result separately, which works or names the bad key.
            # The program's filters may turn a warning of `concat` into an error.
            with contextlib.suppress(JobError, Warning):
                frame = sys.modules["pandas"].concat([df for _, df in calls], ignore_index=True)
                return [row_tables().as_table(frame, like, self.times)]
        tables = []
        for key, result in calls:
            try:
                tables.append(row_tables().as_table(result, like, self.times))
            except Exception as error:
                fail(self.function, error, key, context, "key")
        return tables
