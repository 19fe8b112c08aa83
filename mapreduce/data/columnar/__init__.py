"""The table path of a `Dataset`: its items travel as columns of Apache Arrow.

    tables     `ItemTable`, which stands for many items
    stream     `TableStream`, the items of a task, and the one way back to rows
    arrays     which columns a table may have; their bytes           needs pyarrow
    filters    expressions of pyarrow as conditions
    vectors    between Arrow and numpy                               these need numpy too
    groups     equal keys and their order
    hashing    the partitions of keys
    folds      counts, sums, means and extremes
    joins      the rows that match
    parsing    from texts to the types that a user names
    printing   lines of CSV and TSV

Rows are the specification. A kernel gives exactly the items that the loop over rows would give, or
raises `NeedsRows`. docs/internals/shuffle.md#tables-of-a-dataset explains the design.

Use the modules below `stream` as `columnar.folds`. They are then imported at their first use, so a
pipeline without tables needs neither library.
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
    "parsing",
    "printing",
    "vectors",
]


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(name)
    return importlib.import_module(f"{__name__}.{name}")
