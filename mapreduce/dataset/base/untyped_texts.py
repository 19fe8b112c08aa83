"""Warns where a field of CSV is used as if its type had been guessed, as by DuckDB and pandas.

Only fields that `types` does not name are looked at. So texts from other formats never warn, and
to name a field, if only as `str`, ends its warning.
"""

import contextlib
import itertools
import re
from collections.abc import Callable, Iterator, Set
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.api.exact_columns import untyped_in
from mapreduce.api.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import Part, TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.dataset.base.operations import Items
from mapreduce.dataset.base.result_check import MOST_WARNINGS

GAPS = frozenset(["", "NA", "N/A", "NaN", "NULL", "null"])
"""What programs commonly write for a missing value."""
NO_GAPS = frozenset[str]()
SAMPLE_ROWS = 20
"""A column counts as numbers if so many rows of a task's first table are."""
SHOWN_FIELDS = 5

_NUMBER = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?")


@dataclass(frozen=True)
class GapCheck:
    """For the operation `label`, which would treat None otherwise than a text."""

    label: str
    misleading: Callable[[str], Set[str]]
    """For the name of a field, those of the `GAPS` that the operation takes for values."""
    types: KnownTypes
    context: Context

    def watched(self, items: Items) -> Items:
        """The same items."""
        if isinstance(items, TableStream):
            return items.map_parts(self._part)
        return iter(self._part(items))

    def _part(self, part: Part) -> Part:
        if not isinstance(part, ItemTable):
            return itertools.chain.from_iterable(self._runs_of(iter(part)))
        if sought := self._sought():
            with contextlib.suppress(NeedsRows):
                for name, column in part.row().items():
                    gaps = sought.get(name)
                    if gaps and (gap := columnar.parsing.first_among(column, gaps)) is not None:
                        self._warn(name, gap)
        return part

    def _runs_of(self, rows: Items) -> Iterator[Items]:
        """The columns are known once a row is read. If none is sought, no Python runs per row."""
        for first in itertools.islice(rows, 1):
            all_rows = itertools.chain([first], rows)
            sought = self._sought()
            yield self._searched(all_rows, sought) if sought else all_rows

    def _searched(self, rows: Items, sought: dict[str, Set[str]]) -> Items:
        for row in rows:
            for name, gaps in sought.items() if type(row) is dict else ():
                if type(text := row.get(name)) is str and text in gaps:
                    self._warn(name, text)
                    sought[name] = NO_GAPS
            yield row

    def _sought(self) -> dict[str, Set[str]]:
        names = untyped_in(self.types.text)
        return {name: gaps for name in names if (gaps := self.misleading(name))}

    def _warn(self, name: str, gap: str) -> None:
        warning = (
            f"{self.label} takes the text {gap!r} in {name!r} for a value: name the file's field "
            f"in read(types=...), as str or as a number, and add nulls=[{gap!r}] if that is a gap"
        )
        warnings = self.context.warnings
        if warning not in warnings and len(warnings) < MOST_WARNINGS:
            warnings.append(warning)


@dataclass
class FrameCheck:
    """For the operation `label`, whose function gets DataFrames. It warns once in a task."""

    label: str
    types: KnownTypes
    context: Context
    is_first: bool = True
    has_warned: bool = False

    def given(self, table: Any) -> Any:
        """The same table of pyarrow, before it is converted."""
        if self.has_warned or not (untyped := set(untyped_in(self.types.text))):
            return table
        columns = zip(table.column_names, table.columns)
        names = [name for name, texts in columns if name in untyped and self._misleads(texts)]
        self.is_first, self.has_warned = False, bool(names)
        if names:
            listed = ", ".join(map(repr, names[:SHOWN_FIELDS]))
            self.context.warnings.append(
                f"{self.label} gets numbers or gaps as texts, unlike from pandas.read_csv, in "
                f"{listed}{' and others' if names[SHOWN_FIELDS:] else ''}: name these fields in "
                "read(types=..., nulls=...), as str if they are texts, or leave them out by select"
            )
        return table

    def _misleads(self, texts: Any) -> bool:
        sample = texts[:SAMPLE_ROWS].drop_null().to_pylist() if self.is_first else []
        if sample and all(type(text) is str and _NUMBER.fullmatch(text) for text in sample):
            return True
        return any(columnar.parsing.first_among(one, GAPS) is not None for one in texts.chunks)
