"""Reads the columns of a Parquet file that a mapper wants (`mapreduce.data.formats.wanted`)."""

import dataclasses
from collections.abc import Iterator
from typing import Any

from pyarrow.parquet import ParquetFile

from mapreduce.data.formats import hive
from mapreduce.data.formats.arrow import naive_utc
from mapreduce.data.formats.arrow.column_types import schema_of
from mapreduce.data.formats.arrow.travelling_types import line_for
from mapreduce.data.formats.contract import Batch
from mapreduce.data.formats.parquet.opening import explained, groups_in, source_of
from mapreduce.data.formats.wanted import Columns, ColumnsBatch, Wanted
from mapreduce.data.slices import Reader, Slice


def read(form: Any, part: Slice, reader: Reader, wanted: Wanted) -> Iterator[Batch]:
    """The records of a slice whose file can be read in ranges. `form` is a `ReadParquet`."""
    with explained(part):
        file = ParquetFile(source_of(part, reader)())
    stored = list(filter(part.shows, file.schema_arrow.names))
    present = [*stored, *(hive.columns_in(part.path) if form.hive else ())]
    names = [name for name in wanted.names if name in present]
    has_all = len(names) == len(wanted.names)
    can_be_named = len(set(stored)) == len(stored) and all(one and "," not in one for one in names)
    if not (can_be_named and (has_all or wanted.may_lack)):
        yield from form.read(part, reader)
        return
    if not names:
        yield from _from_footer(file, part, as_columns=has_all and wanted.takes_columns({}))
        return
    narrow = dataclasses.replace(form, columns=",".join(names))
    row_type = narrow.row_type(part, reader) if has_all and file.metadata.num_rows else None
    if row_type is None or not wanted.takes_columns(schema_of(naive_utc.with_zone(row_type, None))):
        yield from narrow.read(part, reader)
        return
    known = str(line_for(row_type))
    for batch in narrow.read_tables(part, reader):
        yield ColumnsBatch(Columns(batch.size, batch.table), batch.keys).with_types(known)


def _from_footer(file: Any, part: Slice, *, as_columns: bool) -> Iterator[Batch]:
    """Rows without any field."""
    for _, rows in groups_in(file, part):
        if as_columns:
            yield ColumnsBatch(Columns(len(rows)), rows.__iter__)
        else:
            yield Batch(rows, rows.__iter__, lambda numbers: ({} for _ in numbers))
