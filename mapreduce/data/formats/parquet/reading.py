"""Reads Parquet files. `mapreduce.data.formats.parquet` describes the format."""

import functools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar, Literal, NamedTuple

from mapreduce.api import Pair
from mapreduce.columns.known_types import ColumnTypes, Hint
from mapreduce.data import columnar
from mapreduce.data.batching import fitting
from mapreduce.data.columnar.tables import NeedsRows, Same
from mapreduce.data.dicts import dicts_of
from mapreduce.data.formats import hive
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.data.formats.contract import Batch, ReadFormat, TableBatch, as_pair, check_pyarrow
from mapreduce.data.formats.parquet.opening import explained, group_ranges, groups_in, source_of
from mapreduce.data.formats.separators import check_key_fields
from mapreduce.data.formats.wanted import ALL, ItemBatch, Wanted
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

BATCH_ROWS = 4096
TABLE_ROWS = 1 << 18
TABLE_BYTES = 16 << 20
"""The size limit of a table read from a file. Aggregating smaller tables is a third slower."""
BUFFER_BYTES = 8 << 20
"""The read buffer for each column, used when column chunks are too large to fetch whole."""


@dataclass(frozen=True, kw_only=True)
class ReadParquet(ReadFormat):
    """Reads each row of a Parquet file as (row number, dict of columns)."""

    pairs: bool = False
    key_fields: int = 1
    times: Literal["exact", "text", "pandas"] = "exact"
    columns: str = ""
    split: bool = False
    hive: bool = True

    def __post_init__(self) -> None:
        check_pyarrow("the format parquet")
        check_key_fields(self.key_fields)

    splittable: ClassVar[bool] = False
    adds_partition_columns: ClassVar[bool] = True

    def divides(self, size_bytes: int) -> bool:
        return self.split

    def sections(self, part: Slice, reader: Reader) -> list[tuple[int, int]]:
        from pyarrow.parquet import ParquetFile

        with explained(part):
            return group_ranges(ParquetFile(source_of(part, reader)()), part)

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        return self.read_all(part, reader, ALL)

    def read_wanted(self, part: Slice, reader: Reader, wanted: Wanted) -> Iterator[Batch]:
        import mapreduce.data.formats.parquet.some_columns as some_columns  # pyarrow is optional

        keeps_names = wanted.names is None or wanted.keeps_names or self.pairs or self.columns
        if keeps_names or not part.file_bytes:
            return self.read_all(part, reader, wanted)
        return some_columns.read(self, part, reader, wanted)

    def read_all(self, part: Slice, reader: Reader, wanted: Wanted) -> Iterator[Batch]:
        """Read a slice with all of the file's columns, or those in the option `columns`.

        With `wanted.keeps_names`, columns that are not wanted are filled with None, not read.
        """
        import mapreduce.data.formats.parquet.encoded_strings as encoded_strings
        from mapreduce.data.formats.arrow import periods
        from mapreduce.data.formats.parquet.times import check_zones, text_columns

        file, selection, reopen = self._opened(part, reader, wanted, as_tables=False)
        with explained(part):
            types = self._file_types(file, selection)
        if not (file.metadata.num_rows and any(groups_in(file, part))):
            if not self.pairs:
                yield Batch([]).with_types(types.known())
            return
        if not part.is_literal:
            stored = selection.stored
            fields = (
                field for field in file.schema_arrow if stored is None or field.name in stored
            )
            periods.refuse(fields, repr(part.path))
        if self.times != "text":
            check_zones(part.path, file, selection.stored)
        with explained(part):
            string_columns = text_columns(
                file, self.times, selection.stored, part.predates_version_6
            )
        as_tables = wanted.as_tables and not self.pairs
        decode = None
        if as_tables and wanted.encoded:
            with explained(part):
                groups = [group for group, _ in groups_in(file, part)]
                if keys := encoded_strings.choose(file, groups, wanted.encoded):
                    file = reopen(read_dictionary=list(keys))
                    decode = functools.partial(encoded_strings.decode_long, chosen=keys)
            wanted = wanted._replace(encoded=tuple(keys))
        for rows, batch in _batches(file, part, selection, as_tables=as_tables, decode=decode):
            if as_tables:
                yield from self._items(part, batch, types, string_columns, rows, wanted)
            else:
                yield self._records(part, batch, types, string_columns, rows)

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        """Read a slice as Arrow tables, limited to the option `columns` if that is set."""
        import pyarrow

        file, selection, _ = self._opened(part, reader, as_tables=True)
        with explained(part):
            types = self._file_types(file, selection)
        for rows, batch in _batches(file, part, selection, as_tables=True):
            table = pyarrow.Table.from_batches([types.with_orders(batch)])
            yield TableBatch(table, rows.__iter__).with_types(types.of_tables)

    def row_type(self, part: Slice, reader: Reader) -> Any:
        """Return an Arrow struct type with the columns that `read` returns.

        With times=text, columns that contain times have the null type, which leaves their
        type open. Naive timestamps that stand for UTC have the marker zone `NAIVE_UTC`.
        """
        file, selection, _ = self._opened(part, reader, as_tables=False)
        return self._row_type(file, selection)

    def _row_type(self, file: Any, selection: "_Selection") -> Any:
        import pyarrow

        from mapreduce.data.formats.arrow.columns import has_times

        schema = file.schema_arrow
        empty = pyarrow.record_batch(
            [pyarrow.nulls(0, kind) for kind in schema.types], schema=schema
        )
        return pyarrow.struct(
            field.with_type(pyarrow.null())
            if self.times == "text" and has_times(field.type)
            else field.with_type(selection.in_utc.get(field.name, field.type))
            for field in selection.of(empty).schema
        )

    def _file_types(self, file: Any, selection: "_Selection") -> Any:
        from mapreduce.data.formats.parquet.file_types import FileTypes

        return FileTypes(file, self._row_type(file, selection), selection.unread)

    def _opened(
        self, part: Slice, reader: Reader, wanted: Wanted = ALL, *, as_tables: bool
    ) -> tuple[Any, "_Selection", Callable[..., Any]]:
        """Open the slice's `ParquetFile`, and return it with the selection of columns.

        The third result is a function that opens the file again, with further options.

        INT96 timestamps, which Spark and Hive write, are read as nanoseconds unless a
        selected value is out of that range. They are then read as microseconds, because
        pyarrow would silently return wrong times.
        """
        from pyarrow.parquet import ParquetFile

        from mapreduce.data.formats.parquet.times import has_int96_for_nanoseconds, in_utc

        source = source_of(part, reader)
        with explained(part):
            metadata = ParquetFile(source()).metadata
            options = {"metadata": metadata, "page_checksum_verification": True}
            options |= _buffering(part, metadata)
            options["coerce_int96_timestamp_unit"] = "us"

            def open_file(**further: Any) -> Any:
                return ParquetFile(source(), **options, **further)

            file = open_file()
            selection = self._selection(part, file, as_tables=as_tables)
            if wanted.keeps_names and not self.pairs:
                selection = selection.with_blanks(file.schema_arrow.names, wanted)
            if has_int96_for_nanoseconds(file, selection.stored):
                del options["coerce_int96_timestamp_unit"]
                file = open_file()
            return file, selection._replace(in_utc=in_utc(file)), open_file

    def _items(
        self,
        part: Slice,
        batch: Any,
        types: Any,
        string_columns: set[str],
        rows: range,
        wanted: Wanted,
    ) -> Iterator[Batch]:
        """Convert a record batch to one `ItemBatch` if possible, or else to batches of rows."""
        from mapreduce.data.formats.arrow.table_sizes import object_bytes

        try:
            if string_columns:
                raise NeedsRows(f"the column {min(string_columns)!r} has times that become strings")
            in_pandas = self.times == "pandas"
            table = columnar.arrays.rows_in(batch, in_pandas=in_pandas, encoded=wanted.encoded)
        except NeedsRows as reason:
            wanted.note(reason.args)
            size = min(BATCH_ROWS, fitting(len(rows), object_bytes(batch)))
            slices = (slice(start, start + size) for start in range(0, len(rows), size))
            return (
                self._records(part, batch[some], types, string_columns, rows[some])
                for some in slices
            )
        items = ItemBatch(table.with_layout((Same(None), table.layout)), rows.__iter__)
        return iter([items.with_types(types.known(batch))])

    def _records(
        self, part: Slice, batch: Any, types: Any, string_columns: set[str], rows: range
    ) -> Batch:
        """Convert a record batch to rows. The times in `string_columns` become strings."""
        from mapreduce.data.formats.arrow.columns import form_of, values

        try:
            names = batch.schema.names
            rules = TimeRules(self.times == "pandas")
            forms = [
                "text" if name in string_columns else form_of([column], rules)
                for name, column in zip(names, batch.columns)
            ]
            known = types.known(batch, [name for name, f in zip(names, forms) if f == "text"])
            tuples = list(zip(*map(values, batch.columns, forms))) if names else [()] * len(rows)
            if self.pairs:
                pairs = _as_pairs(part, tuples, len(names), self.key_fields)
                return Batch(pairs).with_types(ColumnTypes([Hint(texts=known.time_strings)]))
            as_dicts = functools.partial(dicts_of, _unique_names(part, batch))
            return Batch(tuples, rows.__iter__, as_dicts).with_types(known)
        except BadRecord:
            raise
        except (ValueError, KeyError, OverflowError, NotImplementedError) as error:
            raise BadRecord(
                f"{part.path!r} has a value from row {rows.start:,} on that can't become a Python "
                f"object: {error}; leave its column out with columns=, or define map_table"
            ) from None

    def _selection(self, part: Slice, file: Any, *, as_tables: bool) -> "_Selection":
        import mapreduce.data.formats.parquet.range_indexes as range_indexes  # needs pyarrow

        stored = file.schema_arrow.names
        # Pairs identify fields by position, so adding columns would change their values.
        by_name = as_tables or self.columns or not self.pairs
        in_path = hive.values(part) if self.hive and by_name else {}
        added = {name: value for name, value in in_path.items() if name not in stored}
        indexes = range_indexes.in_file(file, part) if by_name else {}
        indexes = {name: values for name, values in indexes.items() if name not in added}
        names = [*filter(part.shows, stored), *indexes, *added]
        by_default = None if all(map(part.shows, stored)) else names
        return _Selection(_chosen(part, names, self.columns) or by_default, indexes, added, {})


class _Selection(NamedTuple):
    """The columns that a reader returns for one file."""

    names: list[str] | None
    """The selected column names, or None for all columns."""
    indexes: dict[str, range]
    """The values of the file's `range_indexes`."""
    in_path: dict[str, tuple[Any, str]]
    """The value and type of each partition column."""
    in_utc: dict[str, Any]
    """The types of columns whose naive timestamps stand for UTC; see `naive_utc`."""
    unread: frozenset[str] = frozenset()
    """The selected columns that are filled with None instead of being read."""

    def with_blanks(self, stored: list[str], wanted: Wanted) -> "_Selection":
        names = self.names or [*stored, *self.indexes, *self.in_path]
        unread = frozenset(name for name in names if not wanted.includes(name))
        if not unread or len(set(names)) < len(names):
            return self
        in_path = {name: entry for name, entry in self.in_path.items() if name not in unread}
        return self._replace(names=names, in_path=in_path, unread=unread)

    @property
    def stored(self) -> list[str] | None:
        """The columns to read from the file itself, or None for all."""
        made = self.unread.union(self.indexes, self.in_path)
        return self.names and [name for name in self.names if name not in made]

    def of(self, batch: Any, first_row: int = 0) -> Any:
        """Turn a batch of stored columns into the selection, adding those not in the file."""
        import mapreduce.data.formats.parquet.range_indexes as range_indexes
        from mapreduce.data.formats.arrow import naive_utc  # pyarrow is optional
        from mapreduce.data.formats.arrow.tables import with_blanks, with_constants

        batch = range_indexes.added_to(batch, self.indexes, first_row)
        batch = with_constants(naive_utc.in_zone(batch, self.in_utc, None), self.in_path)
        if self.names and self.unread:
            return with_blanks(batch, self.names, self.unread)
        return batch if self.names is None else batch.select(self.names)


def _buffering(part: Slice, metadata: Any) -> dict[str, Any]:
    """Return pyarrow options that stream very large row groups instead of prefetching them.

    By default pyarrow fetches a whole row group at once. That needs the fewest requests, but
    a row group may be gigabytes in size. For local files, fewer requests save nothing.
    """
    chunks = max(1, metadata.num_row_groups * metadata.num_columns)
    is_large = part.file_bytes / chunks > 2 * BUFFER_BYTES
    if is_large:
        return {"buffer_size": BUFFER_BYTES, "pre_buffer": False}
    return {"pre_buffer": False} if part.source == "local" else {}


def _chosen(part: Slice, names: list[str], columns: str) -> list[str] | None:
    """Validate the option `columns` and return its names, or None if it is not set."""
    if not columns:
        return None
    chosen = columns.split(",")
    if missing := [name for name in chosen if name not in names]:
        raise BadRecord(
            f"{part.path!r} has no column {', '.join(map(repr, missing))}, only {', '.join(names)}"
        )
    if repeated := [name for name in chosen if names.count(name) > 1]:
        raise BadRecord(
            f"{part.path!r} has two columns called {repeated[0]!r}; read all columns by position, "
            "with pairs=yes"
        )
    return chosen


def _batches(
    file: Any,
    part: Slice,
    selection: _Selection,
    *,
    as_tables: bool,
    decode: Callable[[Any], Any] | None = None,
) -> Iterator[tuple[range, Any]]:
    """Yield (range of row numbers, record batch) for the row groups of a slice."""
    from mapreduce.data.formats.parquet.row_groups import RowGroups  # pyarrow is optional

    row_groups = RowGroups(file, selection.stored, as_tables=as_tables, decode=decode)
    for group, numbers in groups_in(file, part):
        number = numbers.start
        rows = _table_rows(file.metadata.row_group(group)) if as_tables else BATCH_ROWS
        with explained(part, number):
            for batch in row_groups.batches(group, rows):
                yield range(number, number + batch.num_rows), selection.of(batch, number)
                number += batch.num_rows


def _table_rows(row_group: Any) -> int:
    """Return how many rows of this row group to put in each table."""
    return min(TABLE_ROWS, fitting(row_group.num_rows, row_group.total_byte_size, TABLE_BYTES))


def _unique_names(part: Slice, batch: Any) -> list[str]:
    names: list[str] = batch.schema.names
    if len(set(names)) != len(names):
        duplicate = next(name for name in names if names.count(name) > 1)
        raise BadRecord(
            f"{part.path!r} has two columns called {duplicate!r}; read the columns by position, "
            "with pairs=yes"
        )
    return names


def _as_pairs(part: Slice, rows: list[Any], width: int, count: int) -> list[Pair]:
    if width <= count:
        raise BadRecord(
            f"{part.path!r} has {width} columns, and pairs=yes needs at least "
            f"{'two' if count == 1 else count + 1}"
        )
    if width == 2:
        return rows
    return [as_pair(row, count) for row in rows]
