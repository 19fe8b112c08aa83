"""When a `Dataset` gets CSV and TSV as tables, and with which columns."""

import functools
import importlib.util
from collections.abc import Sequence

from mapreduce.api.exact_columns import UNREAD, UNTYPED, Columns
from mapreduce.data import columnar
from mapreduce.data.codecs import codec_of
from mapreduce.data.columnar.stream import has_kernels
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.data.formats.contract import TableBatch
from mapreduce.data.formats.wanted import ItemBatch, Wanted
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice

LEAST_BYTES = 100_000
"""Smaller files are faster as rows: each table has a fixed cost, and pyarrow must be loaded."""
MOST_COLUMNS = 2000
"""If more are read, rows are faster: each column of a table has a fixed cost, and a block of so
wide a file has few rows."""
COMPRESSION = 4
"""A compressed file is taken to hold so many times its size."""


def are_worthwhile(slices: Sequence[Slice]) -> bool:
    """True if the files of these slices are large enough on average, and the libraries are there.
    A task decides once for all its files, because rows don't become tables again."""
    return sum(map(_file_bytes, slices)) >= LEAST_BYTES * len(slices) and has_libraries()


def _file_bytes(part: Slice) -> int:
    size_bytes = max(part.file_bytes, part.stop)
    return size_bytes * COMPRESSION if codec_of(file_name(part.path)) else size_bytes


@functools.cache
def has_libraries() -> bool:
    """Return whether pyarrow and numpy are installed."""
    return has_kernels() and importlib.util.find_spec("pyarrow") is not None


def choose_columns(names: Sequence[str], in_path: Sequence[str], wanted: Wanted) -> Columns:
    """The exact columns for a file with these `names`, and with partition columns `in_path`.

    >>> choose_columns(["id", "note"], ["year"], Wanted(("id", "year"), keeps_names=True))
    {'id': 'utf8', 'note': 'unread'}
    """
    has_all = set(wanted.names or ()) <= {*names, *in_path}
    if wanted.keeps_names or not has_all:  # an error then lists the file's names
        return {name: UNTYPED if wanted.includes(name) else UNREAD for name in names}
    return dict.fromkeys(filter(wanted.includes, names), UNTYPED)


def read_names(columns: Columns) -> list[str] | None:
    """Those of the `columns` that a table needs; None if they are too many."""
    names = [name for name, kind in columns.items() if kind != UNREAD]
    return names if len(names) <= MOST_COLUMNS else None


def as_items(batch: TableBatch, columns: Columns) -> ItemBatch:
    """For a table that has those of the `columns` that are read."""
    blank = columnar.arrays.nulls(batch.size)
    row = {
        name: blank if kind == UNREAD else batch.table.column(name).combine_chunks()
        for name, kind in columns.items()
    }
    return ItemBatch(ItemTable.of((Same(None), row), batch.size), batch.keys)
