"""Looks for the fields of SQL expressions in the rows that an earlier filter drops.

SQL refuses a field that no row has, because its name is probably misspelt. But an optional field
must not be refused merely because a filter has dropped all the rows that have it.
"""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.formats.tabular import fields_of
from mapreduce.data.sql.paths import ITEM, MAX_NAMES, Path, lower
from mapreduce.dataset.base.operations import Items, Operation
from mapreduce.dataset.shuffles.sql_groups import FieldsBeforeShuffle, OverGroups
from mapreduce.dataset.verbs.chance import Sample, SplitPart
from mapreduce.dataset.verbs.conditions import Where
from mapreduce.dataset.verbs.functions import Filter
from mapreduce.dataset.verbs.sql_names import named_paths
from mapreduce.dataset.verbs.sql_verbs import SqlFilter, UsesSql, WithColumns

_FILTERS = Filter, SqlFilter, Where, Sample, SplitPart, FieldsBeforeShuffle


class Unfiltered:
    """The search for some fields in the input of a filter."""

    def __init__(self, *, has_keys: bool) -> None:
        self._has_keys = has_keys
        self.sought: set[Path] = set()
        self.found: set[Path] = set()

    def watch(self, items: Items) -> Items:
        """Return `items`, and search them until all the fields are found."""
        if not self.sought or isinstance(items, TableStream):  # a filter keeps a table's columns
            return items
        rows = iter(items)
        return itertools.chain(self._searched(rows), rows)

    def _searched(self, items: Iterable[Any]) -> Iterator[Any]:
        missing = set(self.sought)
        other_names: set[str] = set()  # skipping them keeps the search for a rare field cheap
        for item in items:
            row = fields_of(item[1] if self._has_keys else item) or {}
            for name in row.keys() - other_names:
                paths = [path for path in missing if path[0] == lower(name)]
                if not paths and len(other_names) < MAX_NAMES:
                    other_names.add(name)
                for path in paths:
                    if _has(row[name], path[1:]):
                        self.found.add(path)
                        missing.remove(path)
            yield item
            if not missing:
                return


def _has(value: Any, path: Path) -> bool:
    if not path:
        return True
    if path[0] == ITEM:
        parts = value if isinstance(value, list | tuple) else ()
    else:
        parts = [part for name, part in (fields_of(value) or {}).items() if lower(name) == path[0]]
    return any(_has(part, path[1:]) for part in parts)


def connect(operations: Sequence[Operation]) -> tuple[list[Operation], dict[int, Unfiltered]]:
    """Give each SQL operation the fields that are found before the filters that precede it.

    Returns the operations, and the searches by the position of their first filter.
    """
    connected = []
    searches = {}
    search = None
    added: set[str] = set()  # the fields that `with_columns` has added since the first filter
    for at, operation in enumerate(operations):
        if search and isinstance(operation, UsesSql):
            paths = named_paths(operation.expressions)
            search.sought.update(path for path in paths if path[0] not in added)
            connected.append(replace(operation, found_earlier=search.found))
        else:
            connected.append(operation)
        if isinstance(operation, WithColumns):
            added.update(map(lower, operation.names))
        elif not isinstance(operation, _FILTERS):
            search = None
        elif search is None:
            search = searches[at] = Unfiltered(has_keys=isinstance(operation, OverGroups))
            added = set()
    return connected, searches
