"""Loops that look at every value of every row. The compiled core replaces them, if it is there."""

from collections.abc import Iterable
from operator import itemgetter
from typing import Any

from mapreduce.data.shuffle.pairs.core import IS_COMPILED
from mapreduce.snapshots import are_plain


def classes_of(values: Iterable[Any]) -> set[type]:
    """The classes that occur among the values."""
    return set(map(type, values))


def has_plain_values(row: dict[Any, Any]) -> bool:
    """True if all values have `IMMUTABLE` types. `row` must not be of a subclass of dict."""
    return are_plain(map(type, row.values()))


def alike_columns(rows: list[Any], names: list[str]) -> dict[str, list[Any]] | None:
    """The values of each field. None unless all rows are plain dicts with exactly these fields."""
    if not (classes_of(rows) <= {dict} and set(map(len, rows)) <= {len(names)}):
        return None
    try:
        return {name: list(map(itemgetter(name), rows)) for name in names}
    except KeyError:
        return None


def opening_brackets(text: bytes) -> int:
    """How often [ and { occur."""
    return text.count(b"[") + text.count(b"{")


if IS_COMPILED:
    import mapreduce.data.shuffle.pairs.core._core as _core

    classes_of = _core.classes_of
    has_plain_values = _core.has_plain_values
    alike_columns = _core.alike_columns
    opening_brackets = _core.opening_brackets
