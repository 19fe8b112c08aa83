"""Loops that look at every value of every row. _row_loops.pyx replaces them, if it is compiled."""

from collections.abc import Iterable
from operator import itemgetter
from typing import Any

from mapreduce.data import extensions
from mapreduce.values.snapshots import are_plain


def classes_of(values: Iterable[Any]) -> set[type]:
    """Return the set of the values' types."""
    return set(map(type, values))


def has_plain_values(row: dict[Any, Any]) -> bool:
    """Return whether all values have `IMMUTABLE` types. `row` must not be a dict subclass."""
    return are_plain(map(type, row.values()))


def alike_columns(rows: list[Any], names: list[str]) -> dict[str, list[Any]] | None:
    """Transpose rows to columns. Return None unless all are dicts with exactly these keys."""
    if not (classes_of(rows) <= {dict} and set(map(len, rows)) <= {len(names)}):
        return None
    try:
        return {name: list(map(itemgetter(name), rows)) for name in names}
    except KeyError:
        return None


def opening_brackets(text: bytes) -> int:
    """Count the occurrences of [ and {."""
    return text.count(b"[") + text.count(b"{")


if not extensions.why_missing("mapreduce.data._row_loops"):
    from mapreduce.data import _row_loops

    classes_of = _row_loops.classes_of
    has_plain_values = _row_loops.has_plain_values
    alike_columns = _row_loops.alike_columns
    opening_brackets = _row_loops.opening_brackets
