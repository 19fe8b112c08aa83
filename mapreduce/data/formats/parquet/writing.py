"""Writes Parquet files. `mapreduce.data.formats.parquet` describes the format."""

import contextlib
import io
import itertools
import json
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow
import pyarrow.parquet

from mapreduce.api import Pair
from mapreduce.columns.known_types import Hint, KnownTypes
from mapreduce.data.formats.arrow import assumed_types, categories, naive_utc
from mapreduce.data.formats.arrow.column_building import Fit, array, field_names
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast, cast_fields
from mapreduce.data.formats.arrow.column_types import (
    NAIVE_UTC,
    Schema,
    canonical,
    common_schema,
    depth_of,
    parse_type,
    schema_of,
    storable,
)
from mapreduce.data.formats.arrow.columns import values as python_values
from mapreduce.data.formats.arrow.travelling_types import (
    hinted_array,
    merged,
    retype,
    without_values,
)
from mapreduce.data.formats.contract import BLOCK_PAIRS, check_pairs, fitting_pairs, shown
from mapreduce.data.formats.parquet.dictionaries import repeating_columns
from mapreduce.data.formats.parquet.options import ParquetOptions
from mapreduce.data.formats.parquet.row_groups import RowGroups
from mapreduce.data.formats.parquet.schemas import REMEDY, as_options, describe, with_guesses
from mapreduce.data.row_loops import alike_columns
from mapreduce.errors import BadRecord

ROW_GROUP_BYTES = 32 << 20
"""The approximate size of a row group in memory. Pairs are buffered until they have this size."""
MAX_DEPTH = 98
"""The deepest nesting that pyarrow reads. Its 100 levels include the row and the value."""
_REWRITTEN_ROWS = 1 << 20

Columns = Mapping[str, Any]
"""Name -> Arrow array."""


class ParquetEncoder:
    """Encodes pairs as one Parquet file: row groups followed by a footer.

    Unless the format declares types, the schema widens to fit the values. A column has its
    type from `known` if that type holds the values exactly. `known` may grow while rows are
    added.

    Row groups that are already written can't be widened, so the encoder then closes the file
    and begins another in the same byte stream. `restarts` records where, and `rewritten`
    merges the files into one.
    """

    def __init__(self, form: ParquetOptions, known: KnownTypes) -> None:
        self._form = form
        self._declared = form.declared_schema()
        self._known = known
        self._preferred = Hint()
        self._assumed: dict[str, Any] = {}
        """The types that pandas has assumed for the key or the value of a batch without values."""
        self._file = _File(form.compress, self._declared)
        self.next_pairs = BLOCK_PAIRS

    @property
    def schema(self) -> str:
        """The names and types of the columns; final after `finish`."""
        return describe(self._file.schema, self._file.guessed)

    @property
    def restarts(self) -> Sequence[int]:
        """The byte offsets in the output at which a new file with a wider schema begins."""
        return self._file.restarts

    def rewritten(self, blocks: Iterable[bytes]) -> Iterator[tuple[bytes, int]]:
        """Rewrite this encoder's output, which may be several files, as a single file."""
        try:
            yield from rewritten(blocks, self._file.schema, self._form.compress, self.restarts)
        except BadRecord as error:
            raise BadRecord(
                f"later rows need {as_options(self._file.schema)}, and an earlier value does not "
                f"fit: {error}; {REMEDY}"
            ) from None

    def add(self, pairs: list[Pair]) -> bytes:
        pairs = check_pairs(pairs)
        self._prefer_known()
        try:
            columns = {name: self._array(name, values) for name, values in self._fields(pairs)}
            self._file.add(columns, len(pairs))
        except BadRecord:
            raise
        except UNFIT as error:
            raise self._unfit(pairs, error) from None
        self.next_pairs = fitting_pairs(len(pairs), sum(col.nbytes for col in columns.values()))
        return self._file.take()

    def add_batch(self, batch: Any) -> bytes | None:
        """Add a `pyarrow.RecordBatch` of keys and values, keeping their types.

        Returns the output that is ready, or None if the caller must add the rows as pairs
        instead.
        """
        try:
            pair = [cast(column, canonical(column.type)) for column in batch.columns]
            columns = self._without_assumed(pair, assumed_types.fields_in(batch))
            self._prefer_known()
            if not columns:
                return None
            marked = {name: self._marked(name, column) for name, column in columns.items()}
            self._file.add(marked, batch.num_rows)
        except UNFIT:
            return None  # `add` supports more conversions, and its errors name the pair
        return self._file.take()

    def add_rows(self, row: Columns, rows: int) -> bytes | None:
        """Add dict rows held as Arrow columns, with the types that `add` would give them.

        Returns the output that is ready, or None if the caller must add the rows as pairs
        instead.
        """
        self._prefer_known()
        names = list(row if self._form.has_open_columns else self._form.names)
        if not (names and self._form.spreads_dicts and row.keys() >= set(names)):
            return None
        try:
            self._file.add({name: self._retype(name, row[name]) for name in names}, rows)
        except UNFIT:
            return None
        return self._file.take()

    def finish(self) -> bytes:
        self._prefer_known()
        if not self._file.rows:
            preferred = list(self._known.value.complete_columns or self._preferred.schema)
            names = (self._form.has_open_columns and preferred) or self._form.names
            self._file.add({name: self._array(name, []) for name in names}, 0)
        return self._file.finish()

    def _prefer_known(self) -> None:
        """Refresh the preferred column types from the types that the task knows by now."""
        types = self._known.value
        self._preferred = hint = merged(types)
        in_zones = {
            name: self._marked(name, pyarrow.nulls(0, parse_type(hint.schema[name]))).type
            for name in hint.in_utc
            if name in hint.schema
        }
        self._file.guesses = {**self._assumed, **without_values(types), **in_zones}
        self._file.orders = hint.orders

    def _fields(self, pairs: list[Pair]) -> Iterable[tuple[str, Sequence[Any]]]:
        """Transpose pairs into (column name, values)."""
        if not self._form.has_open_columns:
            return zip(self._form.names, zip(*map(self._form.fields, pairs)))
        rows = [value if isinstance(value, dict) else {"value": value} for _, value in pairs]
        return _columns(rows).items()

    def _without_assumed(self, pair: list[Any], assumed: Iterable[int]) -> Columns:
        """Return `_columns_of` the keys and values, with the null type for the `assumed` ones."""
        columns = dict(self._columns_of(*pair))
        for name, column in columns.items():
            if any(column is pair[at] for at in assumed):
                self._assumed[name] = column.type
                columns[name] = pyarrow.nulls(len(column))
        return columns

    def _columns_of(self, keys: Any, values: Any) -> Columns:
        """Split Arrow keys and values into columns; return {} if that must be done by row."""
        form = self._form
        names = self._form.value_names
        if form.keys and form.key_fields > 1:
            return {}
        key = {form.names[0]: keys} if form.keys else {}
        if pyarrow.types.is_struct(values.type) and form.spreads_dicts:
            fields = dict(zip(schema_of(values.type), values.flatten()))
            if form.has_open_columns:
                return fields
            if fields.keys() >= set(names):
                return key | {name: fields[name] for name in names}
            return {}
        return key | {names[0]: values} if len(names) == 1 else {}

    def _array(self, name: str, values: Sequence[Any]) -> Any:
        if self._declared:
            return array(values, self._declared[name], fit=Fit.DECLARED)
        return self._marked(name, hinted_array(self._preferred, name, values))

    def _retype(self, name: str, column: Any) -> Any:
        """Convert an Arrow column to the type that `_array` would choose for its values."""
        if not self._declared:
            return self._marked(name, retype(self._preferred, name, column))
        if column.type == self._declared[name]:
            return column
        return self._array(name, python_values(column))

    def _marked(self, name: str, column: Any) -> Any:
        """Mark a column's naive timestamps as UTC if they were so marked in the input."""
        model = None if self._declared else self._preferred.in_utc.get(name)
        return column if model is None else naive_utc.marked_like(column, parse_type(model))

    def _unfit(self, pairs: list[Pair], error: Exception) -> BadRecord:
        """Return an error that names the pair or column that does not fit the schema."""
        for pair in pairs:
            name = "value"
            try:
                for name, values in self._fields([pair]):
                    self._file.check(name, self._array(name, values))
            except UNFIT as reason:
                field = name if name in ("key", "value") else f"field {name!r}"
                of_type = f" of type {self._file.schema[name]}" if name in self._file.schema else ""
                return BadRecord(
                    f"the {field} of the pair {shown(pair)} does not fit its column{of_type}: "
                    f"{reason}; {REMEDY}"
                )
        for name, values in self._fields(pairs):
            try:
                self._array(name, values)
            except UNFIT:
                return BadRecord(
                    f"the column {name!r} has values of several types: {error}; {REMEDY}"
                )
        return BadRecord(f"a column has values of several types: {error}; {REMEDY}")


def _columns(rows: list[dict[str, Any]]) -> dict[str, list[Any]]:
    """Transpose dict rows into columns, with None where a row lacks a field."""
    if columns := alike_columns(rows, field_names(rows[:1])):
        return columns
    return {name: [row.get(name) for row in rows] for name in field_names(rows)}


class _File:
    """Buffers columns into row groups, and hands out the file's bytes as they become ready.

    If `schema` is empty, it is inferred and widens as columns are added. Columns that are all
    null in the first row group take their types from `guesses`.
    """

    def __init__(self, compress: str, schema: Schema) -> None:
        self.schema = schema
        self.guessed: list[str] = []
        """The columns whose type came from `guesses`, and which still hold only nulls."""
        self.guesses: Schema = {}
        self.orders: categories.Listings = {}
        """Category orders to store in the footer, except for columns with an unlisted value."""
        self._unlisted: set[str] = set()
        self.rows = 0
        self.restarts: list[int] = []
        self._taken_bytes = 0
        self._is_declared = bool(schema)
        self._codec = "none" if compress == "no" else compress
        self._sink = io.BytesIO()
        self._writer: Any = None
        self._pending: list[tuple[Columns, int]] = []
        """The buffered batches as (columns, row count), already cast to `schema`."""
        self._pending_bytes = 0

    def add(self, columns: Columns, rows: int) -> None:
        """Append rows. Raises one of `UNFIT`, and changes nothing, if they don't fit."""
        schema, columns = self._fitted(columns, rows)
        self._widen(schema)
        self.guessed = [name for name in self.guessed if columns[name].null_count == rows]
        for name in self.orders.keys() & columns.keys():
            if categories.ordered(columns[name], self.orders[name]) is columns[name]:
                self._unlisted.add(name)
        self.rows += rows
        self._pending.append((columns, rows))
        self._pending_bytes += sum(column.nbytes for column in columns.values())

    def _fitted(self, columns: Columns, rows: int) -> tuple[Schema, Columns]:
        """Return the schema, widened for `columns` if needed, and the columns cast to it."""
        if self._is_declared:
            return self.schema, cast_fields(columns, self.schema, rows)
        if self._writer is not None:
            with contextlib.suppress(*UNFIT):
                return self.schema, cast_fields(columns, self.schema, rows)
        certain = {**self.schema, **dict.fromkeys(self.guessed, pyarrow.null())}
        wider = common_schema(certain, {name: col.type for name, col in columns.items()})
        schema = with_guesses(wider, self.schema)
        return schema, cast_fields(columns, schema, rows)

    def _widen(self, schema: Schema) -> None:
        if schema == self.schema:
            return
        self._pending = [(cast_fields(old, schema, rows), rows) for old, rows in self._pending]
        if self._writer is not None:
            self._close()
            self.restarts.append(self._taken_bytes + self._sink.tell())
        self.schema = schema

    def check(self, name: str, column: Any) -> None:
        """Raise one of `UNFIT` if a column does not fit the schema."""
        self._fitted({name: column}, len(column))

    def take(self) -> bytes:
        """Write a row group if one is full. Returns the new bytes of the file."""
        if self._pending_bytes >= ROW_GROUP_BYTES:
            self._write()
        data = self._sink.getvalue()
        self._taken_bytes += len(data)
        self._sink.seek(0)
        self._sink.truncate()
        return data

    def finish(self) -> bytes:
        """Write the last row group and the footer, and return the remaining bytes."""
        if self._pending or self._writer is None:
            self._write()
        listed = (name for name in self.schema if name not in self._unlisted)
        if orders := {name: self.orders[name] for name in listed if name in self.orders}:
            self._writer.add_key_value_metadata({categories.METADATA_KEY: json.dumps(orders)})
        self._close()
        return self.take()

    def _close(self) -> None:
        if note := naive_utc.note(self.schema):
            self._writer.add_key_value_metadata(note)
        self._writer.close()
        self._writer = None

    def _write(self) -> None:
        if not self.schema:
            raise BadRecord("all rows are empty dicts, and Parquet needs a column: set columns=")
        if self._writer is None:
            complete = with_guesses(self.schema, self.guesses)
            self.guessed += [name for name in complete if complete[name] != self.schema[name]]
            self._widen(complete)
            _check_depth(self.schema)
        stored = {name: storable(kind) for name, kind in self.schema.items()}
        schema = pyarrow.schema(stored)
        pending = (cast_fields(columns, stored, rows) for columns, rows in self._pending)
        batches = [pyarrow.record_batch(columns, schema=schema) for columns in pending]
        if marked := naive_utc.columns_in(stored):
            batches = [naive_utc.in_zone(batch, marked, "UTC") for batch in batches]
            schema = pyarrow.schema(naive_utc.with_zone(pyarrow.struct(stored), "UTC"))
        table = pyarrow.Table.from_batches(batches, schema)
        try:
            if self._writer is None:
                self._writer = pyarrow.parquet.ParquetWriter(
                    self._sink,
                    schema,
                    compression=self._codec,
                    use_dictionary=repeating_columns(table),
                )
            self._writer.write_table(table)
        except (pyarrow.ArrowNotImplementedError, pyarrow.ArrowInvalid) as error:
            refused = filter(None, map(_refused, table.column_names, table.columns))
            column = next(refused, "a column")
            raise BadRecord(f"Parquet can't store {column}: {error}; {REMEDY}") from None
        self._pending = []
        self._pending_bytes = 0


def _check_depth(schema: Schema) -> None:
    for name, kind in schema.items():
        if (depth := depth_of(kind, list_levels=2)) > MAX_DEPTH:
            raise BadRecord(
                f"the column {name!r} is nested {depth} levels deep, where a list counts as two, "
                f"and Parquet readers accept only {MAX_DEPTH}: convert it to a string with "
                "json.dumps, or use the output format `jsonlines`"
            )


def _refused(name: str, column: Any) -> str:
    """Return a phrase naming the column if Parquet can't store it, or else ""."""
    try:
        pyarrow.parquet.write_table(pyarrow.table({name: column}), pyarrow.MockOutputStream())
    except pyarrow.ArrowException:
        return f"the column {name!r}"
    return ""


def rewritten(
    blocks: Iterable[bytes], schema: Schema, compress: str, restarts: Sequence[int] = ()
) -> Iterator[tuple[bytes, int]]:
    """Rewrite Parquet data as one file with a wider schema, yielding (block, row count).

    `restarts` are the offsets in `blocks` at which further files begin. Empty `blocks`
    produce a file without rows. Raises `BadRecord` if the new schema would change a value.
    """
    file = _File(compress, schema)
    for batch, file.orders in _batches(blocks, restarts):
        try:
            file.add(dict(zip(batch.schema.names, batch.columns)), batch.num_rows)
        except UNFIT as error:
            raise BadRecord(str(error)) from None
        yield file.take(), batch.num_rows
    yield file.finish(), 0


def _batches(
    blocks: Iterable[bytes], restarts: Sequence[int]
) -> Iterator[tuple[Any, categories.Listings]]:
    """Yield each record batch of concatenated files, with its file's category orders."""
    for content in _files(blocks, restarts):
        # Spool to disk, because the footer is at the end and the file may be large.
        with tempfile.TemporaryFile() as copy:
            copy.writelines(content)
            if copy.tell():
                file = pyarrow.parquet.ParquetFile(copy)
                row_groups = RowGroups(file, None, as_tables=True)
                orders = categories.listings_of_file(file.metadata.metadata)
                marked = naive_utc.noted(file.metadata.metadata, file.schema_arrow)
                for group in range(file.num_row_groups):
                    for batch in row_groups.batches(group, _REWRITTEN_ROWS):
                        yield naive_utc.in_zone(batch, marked, NAIVE_UTC), orders


def _files(blocks: Iterable[bytes], restarts: Sequence[int]) -> Iterator[Iterator[bytes]]:
    """Split a stream into files at `restarts`. Consume each file before taking the next."""

    def numbered() -> Iterator[tuple[int, bytes]]:
        number = position = 0
        for block in blocks:
            start = position
            position = position + len(block)
            while number < len(restarts) and restarts[number] < position:
                cut = restarts[number] - start
                yield number, block[:cut]
                block = block[cut:]
                start = start + cut
                number = number + 1
            yield number, block

    for _, group in itertools.groupby(numbered(), lambda entry: entry[0]):
        yield (block for _, block in group)
