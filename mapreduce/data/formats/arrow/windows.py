"""Regroups a stream of tables into the windows from which `iter_batches` picks its rows."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import pyarrow

from mapreduce.data import batching
from mapreduce.data.formats.arrow import assumed_types, categories

LARGE_ROW_BYTES = 32 << 10
"""The average row size above which rows are picked by slicing instead of with `take`.

`take` would first copy the whole window into one array, which is limited to 2 GiB.
"""


def windows(tables: Iterable[Any], rows: int, unit: int, budget_bytes: int) -> Iterator[Any]:
    """Regroup tables into tables of `rows` rows.

    If that would exceed the budget, a smaller multiple of `unit` rows is used. The last table
    may have any length.
    """
    held: list[Any] = []
    count = size_bytes = 0
    for table in tables:
        held.append(table)
        count = count + len(table)
        size_bytes = size_bytes + batching.array_bytes(table)
        length = rows if count >= rows or size_bytes < budget_bytes else count - count % unit
        if 0 < length <= count:
            whole = count - count % length
            held = [joined(held)]
            yield from (held[0].slice(start, length) for start in range(0, whole, length))
            held = [held[0].slice(whole)]
            count = count - whole
            size_bytes = batching.array_bytes(held[0])
    if count:
        yield joined(held)


def joined(tables: list[Any]) -> Any:
    return pyarrow.concat_tables(categories.alike(tables), promote_options="permissive")


def united(tables: list[Any]) -> Any:
    """Concatenate all tables of a result. Those without rows count only if no table has rows."""
    return joined(list(assumed_types.resolved(tables)) or [assumed_types.unmarked(tables[0])])


def picker(window: Any) -> Callable[[Sequence[int]], Any]:
    """Return a function that selects rows of the table `window` by index."""
    if batching.array_bytes(window) <= LARGE_ROW_BYTES * len(window):
        take: Callable[[Sequence[int]], Any] = window.combine_chunks().take
        return take
    return lambda places: joined([window.slice(at, 1) for at in places]).combine_chunks()
