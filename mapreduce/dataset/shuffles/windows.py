"""The operations of `filter` and `with_columns` with window functions. See `sql_groups`."""

import itertools
import operator
from collections.abc import Sequence
from dataclasses import field
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import Columns
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import Column, ItemTable, NeedsRows
from mapreduce.data.formats.tabular import as_row
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, TypesAround
from mapreduce.dataset.shuffles.sql_groups import Group, OverGroups, flattened
from mapreduce.dataset.verbs.rows import Drop
from mapreduce.dataset.verbs.sql_verbs import Evaluator, SqlFilter, UsesSql, WithColumns
from mapreduce.values.frozen import frozen

NUMBER = "\0number"
"""A temporary field, by which a row returns to its place after a second shuffle."""
ITEM = "\0item"
"""A temporary field for an item that is not a dict, because `filter` must not change it."""
_ROW_BITS = 40


class WindowKeys(UsesSql, KeepsRows):
    """Yields (key, item) for each item. The key has the values of a PARTITION BY."""

    @property
    def label(self) -> str:
        keys = ", ".join(map(str, self.expressions))
        return f"partition by {keys}" if keys else "no partition, so all rows go to one task"

    @property
    def key_fields(self) -> tuple[str, ...]:
        """The name of each part of the key that is a field, and the SQL of any other part."""
        return tuple(text.strip('"') for text in self.texts)

    def _items_with(self, items: list[Any], results: Sequence[list[Any]]) -> Items:
        keys = zip(*(map(_hashable, part) for part in results)) if results else itertools.repeat(())
        return zip(keys, items)

    def _table_with(self, table: ItemTable, results: Sequence[Column]) -> ItemTable:
        key = columnar.arrays.carried_row(dict(zip(self.texts, results)), in_pandas=False)
        columnar.arrays.check_keys(key)
        return table.with_layout((tuple(key.values()), table.layout))


def _hashable(value: Any) -> Any:
    """Return a key that is equal for values that SQL groups together."""
    if isinstance(value, dict):
        value = [value[name] for name in sorted(value) if value[name] is not None]
    if isinstance(value, list | tuple):
        return tuple(map(_hashable, value))
    return value if value == value else "NaN"


@frozen
class Windowed(OverGroups):
    """Evaluates window functions. Subclasses filter the rows by the results, or add fields."""

    is_numbered: bool = field(default=False, kw_only=True)
    """True if an earlier shuffle of the same call has mixed up the rows."""

    @property
    def looks_at(self) -> Wanted:
        return super().looks_at.plus(Wanted((), any_case=(NUMBER,) * self.is_numbered))

    def _of_pairs(self, evaluator: Evaluator, pairs: ItemTable) -> ItemTable:
        rows = pairs.values
        if self.is_numbered:
            groups = columnar.groups.runs(pairs.keys)
            numbers = columnar.groups.codes_of_column(rows.row()[NUMBER])
            codes = columnar.groups.Codes(groups.numbers, groups.count).then(numbers)
            rows = rows.take(codes.order())
        return self._table_with(self._with_blanks(rows), evaluator.of_table(rows))

    def _of_groups(self, evaluator: Evaluator, groups: Sequence[Group]) -> Items:
        for _, items in groups if self.is_numbered else ():
            items.sort(key=operator.itemgetter(NUMBER))
        items, numbers = flattened(groups)
        return self._items_with(items, evaluator.of_rows(items, numbers))


@frozen
class WindowFilter(Windowed, SqlFilter):
    """Keeps the items for which a condition with window functions is true."""


@frozen
class WindowColumns(Windowed, WithColumns):
    """Adds fields, of which at least one has a window function."""


@frozen
class Numbered(KeepsRows):
    """Adds `NUMBER` to each row. It must run in the map tasks of one step, which are in order."""

    keeps_items: bool
    on_tables = OnTables.PASSES
    uses_task_number = True
    """Tells reuse that a renumbered task must run again."""

    @property
    def depends_on_split(self) -> bool:
        return True

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        number = int(context.task.removeprefix("map-").partition(".")[0]) << _ROW_BITS

        def of_table(table: ItemTable) -> ItemTable:
            nonlocal number
            if type(table.layout) is not dict:
                raise NeedsRows("windows have several keys, and the items are pairs")
            numbers = columnar.vectors.numbered(number, table.size)
            number += table.size
            return table.with_layout(table.layout | {NUMBER: numbers})

        def of_rows(items: Items) -> Items:
            for at, item in enumerate(items, number):
                is_kept = self.keeps_items and type(item) is not dict
                yield {**as_row(item), NUMBER: at, **({ITEM: item} if is_kept else {})}

        return items.map(of_table, of_rows) if isinstance(items, TableStream) else of_rows(items)

    def columns_after(self, columns: Columns) -> Columns:
        return {**columns, NUMBER: "int64"}


class Unnumbered(Drop):
    """Removes the temporary fields of a call with several shuffles."""

    label = ""

    def apply(self, items: Items, context: Context) -> Items:
        return (row.get(ITEM, row) for row in super().apply(items, context))
