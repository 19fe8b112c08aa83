"""Columnar execution of a `Dataset`, on Arrow arrays. Read `tables.py` first.

    tables       `ItemTable`, many items stored as columns
    stream       `TableStream`, a task's tables, and the fallback to rows
    arrays       validating, concatenating and serializing columns     needs pyarrow
    filters      pyarrow expressions as filter conditions
    vectors      conversions between Arrow and NumPy                   these need NumPy too
    groups       grouping and sorting keys
    hashing      assigning keys to partitions
    folds        counts, sums, means, minimums and maximums
    joins        matching the rows of two tables
    key_bitmaps  summarizing the keys of a join side
    parsing      converting strings to the types that a user names
    printing     formatting CSV and TSV lines

Row-by-row execution defines the correct result. A *kernel*, a function on whole columns,
either returns exactly that result or raises `NeedsRows`.
docs/internals/shuffle.md#tables-of-a-dataset explains the design.

Access the modules listed after `stream` as attributes, as in `columnar.folds`. They are then
imported on first use, so a pipeline without tables needs neither library.
"""

import importlib
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mapreduce.data.columnar import (
        arrays,
        filters,
        folds,
        groups,
        hashing,
        joins,
        key_bitmaps,
        parsing,
        printing,
        vectors,
    )

__all__ = [
    "arrays",
    "filters",
    "folds",
    "groups",
    "hashing",
    "joins",
    "key_bitmaps",
    "parsing",
    "printing",
    "vectors",
]


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(name)
    return importlib.import_module(f"{__name__}.{name}")
