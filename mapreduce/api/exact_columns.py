"""Exact columns: the lines of a `KnownTypes` text that list which fields the rows have.

    line = marker JSON        as in  ={"town": "string", "total": "int64"}

There is one line for each schema that a task has read. Operations that name their fields, such
as `select`, update each line. After a user's function the fields are unknown, so the lines are
dropped. Parsing them needs no pyarrow. They contain no tab, so releases up to 0.3.0 skip them in
stored files.
"""

import functools
import json
from collections.abc import Callable, Iterable, Mapping

Columns = Mapping[str, str]
"""Maps the field names of rows, in order, to the names of their types."""

NO_TYPE = "null"
UNREAD = "unread"
"""The placeholder type of a column that the reader left blank because nothing uses it."""
ANY_DATETIME, ANY_DECIMAL = "any datetime", "any decimal"
"""Placeholder types for columns whose time zone or decimal scale depends on the values.

SQL expressions use these placeholders to choose a type for null values.
"""
TEXT, UNTYPED = "string", "utf8"
"""Two Arrow names for strings. `UNTYPED` marks CSV fields that `read(types=...)` omits."""
OTHERS = "\0others"
"""A placeholder field name, which means that the rows may have further, unknown fields."""
UNKNOWN: Columns = {OTHERS: NO_TYPE}
"""The columns of rows about which nothing is known, because no line describes them."""

ROWS, LEFT, RIGHT = MARKS = "=", "<", ">"
"""A line's first character says what it describes: the items, or one side of `join(on=)`."""


def line_for(columns: Columns, mark: str = ROWS) -> str:
    """Encode columns as a line, or return "" if nothing is known about the items' columns."""
    return "" if (columns, mark) == (UNKNOWN, ROWS) else mark + json.dumps(columns)


def each_in(text: str, mark: str = ROWS) -> list[Columns]:
    """Return the columns of each line in `text` that begins with the marker `mark`."""
    return [_parse(line) for line in text.split("\n") if line.startswith(mark)]


def columns_in(text: str) -> Columns:
    """Return the merged columns of all lines, with types that can be written to a file."""
    columns = unite(each_in(text) or [UNKNOWN])
    in_files = {ANY_DATETIME: NO_TYPE, ANY_DECIMAL: NO_TYPE, UNTYPED: TEXT}
    return {name: in_files.get(kind, kind) for name, kind in columns.items()}


def complete_in(text: str) -> Columns:
    """Return the columns to give an empty result, or {} unless all columns are known."""
    columns = columns_in(text)
    return {} if OTHERS in columns else columns


def unread_in(text: str) -> list[str]:
    columns = columns_in(text) if UNREAD in text else {}
    return [name for name, kind in columns.items() if kind == UNREAD]


@functools.lru_cache(maxsize=64)
def untyped_in(text: str) -> tuple[str, ...]:
    """Return the CSV fields that are strings only because the user gave them no type."""
    return tuple(name for name, kind in unite(each_in(text)).items() if kind == UNTYPED)


def distinct_types(kinds: Iterable[str]) -> set[str]:
    """Return the distinct types among `kinds`, ignoring `NO_TYPE`.

    `TEXT` and `UNTYPED` are the same type, so only `UNTYPED` is returned if both occur.
    """
    types = set(kinds) - {NO_TYPE}
    return types - {TEXT} if UNTYPED in types else types


def unite(schemas: Iterable[Columns]) -> Columns:
    """Merge several schemas into one that has all their fields.

    A field with conflicting types receives `NO_TYPE`, so the type hints of `KnownTypes` decide.

    Examples:
        >>> unite([{"id": "int8", "day": "null"}, {"id": "int64", "day": "date32"}])
        {'id': 'null', 'day': 'date32'}
    """
    kinds: dict[str, set[str]] = {}
    for columns in schemas:
        for name, kind in columns.items():
            kinds.setdefault(name, set()).add(kind)
    return {name: _common_type(distinct_types(types)) for name, types in kinds.items()}


def _common_type(types: set[str]) -> str:
    if UNREAD in types:
        return UNREAD
    return types.pop() if len(types) == 1 else NO_TYPE


def change_each(text: str, change: Callable[[Columns], Columns], mark: str = ROWS) -> str:
    """Apply `change` to each `ROWS` line in `text`, and return the new text.

    The changed lines begin with the marker `mark`. All other lines are kept.
    """
    changed = (line_for(change(columns), mark) for columns in each_in(text) or [UNKNOWN])
    return "\n".join([*changed, *(line for line in text.split("\n") if not line.startswith(ROWS))])


@functools.lru_cache(maxsize=64)
def _parse(line: str) -> Columns:
    columns: Columns = json.loads(line[1:])
    return columns
