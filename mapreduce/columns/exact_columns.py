"""Exact columns: the names and types of the fields that rows have.

`mapreduce.columns.known_types` keeps them for each schema that a task has read. Operations that
name their fields, such as `select`, update them. After a user's function they are `UNKNOWN`.
"""

import functools
import json
import re
from collections.abc import ItemsView, Iterable, Iterator, Mapping, ValuesView

import mapreduce.columns.placeholders as placeholders

Columns = Mapping[str, str]
"""Maps the field names of rows, in order, to the names of their types or `placeholders`."""

NO_TYPE = "null"
UNREAD = "unread"
"""The placeholder type of a column that the reader left blank because nothing uses it."""
TEXT, UNTYPED = "string", "utf8"
"""Two Arrow names for strings. `UNTYPED` marks CSV fields that `read(types=...)` omits."""
OTHERS = "\0others"
"""A placeholder field name, which means that the rows may have further, unknown fields."""
UNKNOWN: Columns = {OTHERS: NO_TYPE}
"""The columns of rows about which nothing is known."""

QUOTED = r'"(?:[^"\\]|\\.)*"'
"""The pattern of a field name that is written as a JSON string."""


class FrozenColumns(Columns):
    """An immutable, hashable copy of a mapping by column name. Equality includes the order."""

    def __init__(self, columns: Columns) -> None:
        self._columns = dict(columns)
        self._hash = hash(tuple(self._columns.items()))

    @classmethod
    def of(cls, columns: Columns) -> "FrozenColumns":
        return columns if type(columns) is cls else cls(columns)

    @functools.cached_property
    def formatted(self) -> str:
        """The result of `format_fields`, cached because each new hint re-sorts all hints by it."""
        return ",".join(
            f"{name if name.isalnum() else json.dumps(name)}:{kind}" for name, kind in self.items()
        )

    def __getitem__(self, name: str) -> str:
        return self._columns[name]

    def __contains__(self, name: object) -> bool:
        return name in self._columns

    def __iter__(self) -> Iterator[str]:
        return iter(self._columns)

    def __len__(self) -> int:
        return len(self._columns)

    def items(self) -> ItemsView[str, str]:
        return self._columns.items()

    def values(self) -> ValuesView[str]:
        return self._columns.values()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Mapping):
            return NotImplemented
        return len(self) == len(other) and list(self.items()) == list(other.items())

    def __hash__(self) -> int:
        return self._hash

    def __reduce__(self) -> tuple[object, ...]:
        return FrozenColumns, (self._columns,)  # the hash differs between processes

    def __repr__(self) -> str:
        return repr(self._columns)


def distinct_types(kinds: Iterable[str]) -> set[str]:
    """Return the distinct types among `kinds`, ignoring `NO_TYPE`.

    `TEXT` and `UNTYPED` are the same type, so only `UNTYPED` is returned if both occur.
    """
    types = placeholders.merged(set(kinds) - {NO_TYPE})
    return types - {TEXT} if UNTYPED in types else types


def unite(schemas: Iterable[Columns]) -> Columns:
    """Merge several schemas into one that has all their fields.

    A field with conflicting types receives `NO_TYPE`, so the type hints decide.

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


# Lists of fields, whose grammar is in `mapreduce.data.formats.arrow.column_types` -----------------


def format_fields(columns: Columns) -> str:
    """Format columns as the string that `parse_fields` reads.

    >>> format_fields({"id": "int32", "full name": "string"})
    'id:int32,"full name":string'
    """
    return FrozenColumns.of(columns).formatted


def parse_fields(text: str) -> Columns:
    """Parse comma-separated name:type fields, or raise ValueError. The types are not checked."""
    columns = {}
    for field in split_at_commas(text):
        if not (match := re.fullmatch(rf"\s*({QUOTED}|\w+)\s*:(.*)", field)):
            raise ValueError(f"{field!r} is not a field such as price:double")
        name = json.loads(match[1]) if match[1].startswith('"') else match[1]
        if name in columns:
            raise ValueError(f"two fields are called {name!r}")
        columns[name] = match[2]
    return columns


def split_at_commas(text: str) -> list[str]:
    """Split a string at the commas that are outside brackets and quotes."""
    items = []
    depth = 0
    start = 0
    for token in re.finditer(rf"{QUOTED}|[][<>(),]", text):
        depth += (token[0] in "<[(") - (token[0] in ">])")
        if token[0] == "," and depth == 0:
            items.append(text[start : token.start()])
            start = token.end()
    return [*items, text[start:]] if text else []
