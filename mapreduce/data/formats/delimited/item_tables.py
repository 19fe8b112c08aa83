"""Decides whether a `Dataset` parses CSV and TSV into Arrow tables, and which columns.

A task uses Python rows if it needs more than `MAX_COLUMNS` columns, or if more than 500 columns are
converted by `types` or `infer_types`. While reading a file, a task switches from tables to Python
rows if a row has the wrong number of fields, or if a column's values fit no single Arrow type. For
example, no single type fits decimals with different numbers of places, times with different UTC
offsets, or integers beyond 64 bits.
"""

import functools
import importlib.util
from collections.abc import Sequence

from mapreduce.columns.exact_columns import UNREAD, UNTYPED, Columns
from mapreduce.data import columnar
from mapreduce.data.codecs import codec_of
from mapreduce.data.columnar.stream import has_kernels
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.data.formats.contract import TableBatch
from mapreduce.data.formats.wanted import ALL, ItemBatch, Wanted
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice

MIN_BYTES = 100_000
"""The minimum average file size for parsing into tables.

Smaller files are faster as rows, because each table and loading pyarrow have a fixed cost.
"""
MAX_COLUMNS = 2000
"""The maximum number of columns to parse into tables.

Wider files are faster as rows, because each column has a fixed cost and a block has few rows.
"""
COMPRESSION = 4
"""The compression ratio that is assumed when estimating a file's uncompressed size."""


def are_worthwhile(slices: Sequence[Slice], wanted: Wanted = ALL) -> bool:
    """Return whether the files are large enough for tables, and the libraries are installed.

    A task decides once for all its files, because rows are never converted back to tables.
    """
    min_bytes = MIN_BYTES * max(len(slices), 4 if wanted.gains_little else 0)
    return sum(map(_file_bytes, slices)) >= min_bytes and has_libraries()


def _file_bytes(part: Slice) -> int:
    size_bytes = max(part.file_bytes, part.stop)
    return size_bytes * COMPRESSION if codec_of(file_name(part.path)) else size_bytes


@functools.cache
def has_libraries() -> bool:
    """Return whether pyarrow and numpy are installed."""
    return has_kernels() and importlib.util.find_spec("pyarrow") is not None


def choose_columns(names: Sequence[str], in_path: Sequence[str], wanted: Wanted) -> Columns:
    """Return the columns to produce, each marked as a string column or as unread.

    `names` is the file's header, and `in_path` names its partition columns.

    >>> choose_columns(["id", "note"], ["year"], Wanted(("id", "year"), keeps_names=True))
    {'id': 'utf8', 'note': 'unread'}
    """
    has_all = set(wanted.names or ()) <= {*names, *in_path}
    # If a wanted field is absent, keep all names so that the error can list them.
    if wanted.keeps_names or not has_all:
        return {name: UNTYPED if wanted.includes(name) else UNREAD for name in names}
    return dict.fromkeys(filter(wanted.includes, names), UNTYPED)


def read_names(columns: Columns) -> list[str] | None:
    """Return the names of the columns to parse, or None if they are too many for a table."""
    names = [name for name, kind in columns.items() if kind != UNREAD]
    return names if len(names) <= MAX_COLUMNS else None


def as_items(batch: TableBatch, columns: Columns) -> ItemBatch:
    """Convert a parsed table to an `ItemBatch`, filling the unread `columns` with nulls."""
    blank = columnar.arrays.nulls(batch.size)
    row = {
        name: blank if kind == UNREAD else batch.table.column(name).combine_chunks()
        for name, kind in columns.items()
    }
    return ItemBatch(ItemTable.of((Same(None), row), batch.size), batch.keys)
