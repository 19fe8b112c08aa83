"""The lines of `mapreduce.api.known_types` that list the fields of rows.

    line = mark JSON        as in  ={"town": "string", "total": "int64"}

There is a line for each schema that a task has read. Operations that name their fields change each
line, and a user's function ends it. The lines need no pyarrow. They have no tab, so releases up to
0.3.0 skip them in stored files.
"""

import functools
import json
from collections.abc import Callable, Iterable, Mapping

Columns = Mapping[str, str]
"""The fields of rows in their order, each with the name of its type."""

NO_TYPE = "null"
UNREAD = "unread"
"""In the place of a type: nothing uses this column, so the reader has left it blank."""
ANY_DATETIME, ANY_DECIMAL = "any datetime", "any decimal"
"""In the place of a type: only values tell the zone, or the places. SQL types nulls by them."""
TEXT, UNTYPED = "string", "utf8"
"""Two names of one type in Arrow. The second marks the fields of CSV that `types` does not name."""
OTHERS = "\0others"
"""In the place of a name: rows may have further fields."""
UNKNOWN: Columns = {OTHERS: NO_TYPE}
"""The columns of rows without a line."""

ROWS, LEFT, RIGHT = MARKS = "=", "<", ">"
"""Whose columns a line has: those of the items, or within `join(on=)` those of a side."""


def line_for(columns: Columns, mark: str = ROWS) -> str:
    return "" if (columns, mark) == (UNKNOWN, ROWS) else mark + json.dumps(columns)


def each_in(text: str, mark: str = ROWS) -> list[Columns]:
    """The columns of each line."""
    return [_parse(line) for line in text.split("\n") if line.startswith(mark)]


def columns_in(text: str) -> Columns:
    """The columns of all lines together, with only the types that a file can have."""
    columns = unite(each_in(text) or [UNKNOWN])
    in_files = {ANY_DATETIME: NO_TYPE, ANY_DECIMAL: NO_TYPE, UNTYPED: TEXT}
    return {name: in_files.get(kind, kind) for name, kind in columns.items()}


def complete_in(text: str) -> Columns:
    """The columns of a result without rows; none unless all of them are known."""
    columns = columns_in(text)
    return {} if OTHERS in columns else columns


def unread_in(text: str) -> list[str]:
    columns = columns_in(text) if UNREAD in text else {}
    return [name for name, kind in columns.items() if kind == UNREAD]


@functools.lru_cache(maxsize=64)
def untyped_in(text: str) -> tuple[str, ...]:
    return tuple(name for name, kind in unite(each_in(text)).items() if kind == UNTYPED)


def distinct_types(kinds: Iterable[str]) -> set[str]:
    """The types that several lines give one field, each under a single name."""
    found = set(kinds) - {NO_TYPE}
    return found - {TEXT} if UNTYPED in found else found


def unite(several: Iterable[Columns]) -> Columns:
    """All fields. One with several types has none here, so the hints decide.

    >>> unite([{"id": "int8", "day": "null"}, {"id": "int64", "day": "date32"}])
    {'id': 'null', 'day': 'date32'}
    """
    kinds: dict[str, set[str]] = {}
    for columns in several:
        for name, kind in columns.items():
            kinds.setdefault(name, set()).add(kind)
    return {
        name: UNREAD if UNREAD in own else own.pop() if len(own) == 1 else NO_TYPE
        for name, own in zip(kinds, map(distinct_types, kinds.values()))
    }


def change_each(text: str, change: Callable[[Columns], Columns], mark: str = ROWS) -> str:
    """The text with other columns for the items. Their lines get the `mark`."""
    changed = (line_for(change(columns), mark) for columns in each_in(text) or [UNKNOWN])
    return "\n".join([*changed, *(line for line in text.split("\n") if not line.startswith(ROWS))])


@functools.lru_cache(maxsize=64)
def _parse(line: str) -> Columns:
    columns: Columns = json.loads(line[1:])
    return columns
