"""Finds the time zone or decimal places of declared fields for which there is no sample.

That applies to JSON, for example. Each task examines the first values that it converts, and the
types then travel with its rows.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import Columns
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.dataset.base.operations import Items, TypesAround


class UnsampledTypes:
    """Adds the placeholder types of some fields to the output types of an operation."""

    def __init__(
        self, names: Iterable[str], columns_after: Callable[[Columns], Columns], types: TypesAround
    ) -> None:
        self._columns_after = columns_after
        self._types = types
        self._remaining = dict.fromkeys(names, placeholders.EXAMPLES)
        """For each field, how many more values are examined."""
        self._kinds: dict[str, str] = {}

    def watching(self, items: Items) -> Items:
        """Return the same rows or tables, and examine them while they are read."""
        if isinstance(items, TableStream):
            return items.map(self._of_table, self._of_rows)
        return self._of_rows(items)

    def _of_table(self, table: ItemTable) -> ItemTable:
        row = table.row()
        columns = ((name, row[name]) for name in self._remaining if name in row)
        firsts = ((name, columnar.arrays.first_matches(column, ())) for name, column in columns)
        self._examine({name: values[0] for name, values in firsts if values})
        return table

    def _of_rows(self, items: Items) -> Items:
        rows = iter(items)
        return itertools.chain(self._examined(rows), rows)

    def _examined(self, rows: Iterator[Any]) -> Items:
        for row in rows:
            if type(row) is dict:
                for name in self._remaining:
                    if row.get(name) is not None:
                        self._examine(row)
                        break
            yield row
            if not self._remaining:
                return

    def _examine(self, row: Mapping[str, Any]) -> None:
        kinds = dict(self._kinds)
        for name in [name for name in self._remaining if row.get(name) is not None]:
            earlier = {kinds[name]} if name in kinds else set()
            common = placeholders.merged(earlier | placeholders.of_values([row[name]]))
            if len(common) == 1:
                kinds[name] = common.pop()
            self._remaining[name] -= 1
            if not self._remaining[name]:
                del self._remaining[name]
        if kinds != self._kinds:
            self._kinds = kinds
            self._types.after.add(self._types.before.value.map_rows(self._with_kinds))

    def _with_kinds(self, before: Columns) -> Columns:
        after = self._columns_after(before)
        return {name: self._kinds.get(name, kind) for name, kind in after.items()}
