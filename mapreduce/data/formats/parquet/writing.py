"""Writes Parquet files. `mapreduce.data.formats.parquet` describes the format."""

import io
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow
import pyarrow.parquet

from mapreduce.api import Pair
from mapreduce.api.known_types import KnownTypes
from mapreduce.data.formats.arrow.column_building import array, field_names
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast, cast_fields
from mapreduce.data.formats.arrow.column_types import Schema, canonical, common_schema, schema_of
from mapreduce.data.formats.arrow.travelling_types import Preferences, preferences
from mapreduce.data.formats.contract import BLOCK_PAIRS, checked, fitting_pairs, shown
from mapreduce.data.formats.parquet.options import ParquetOptions
from mapreduce.data.formats.parquet.schemas import REMEDY, describe, with_guesses
from mapreduce.data.row_loops import alike_columns
from mapreduce.errors import BadRecord

ROW_GROUP_BYTES = 32 << 20
"""The approximate size of a row group in memory. Pairs are buffered until they have this size."""

Columns = Mapping[str, Any]
"""Name -> Arrow array."""


class ParquetEncoder:
    """Encodes one file: row groups, and at the end their index.

    Unless the format has types, the schema widens with the values until the first row group is
    written. A column gets its `preferred` type if that holds the values exactly. Known types may
    grow while rows are added.
    """

    def __init__(self, form: ParquetOptions, preferred: Schema | KnownTypes) -> None:
        self._form = form
        self._declared = form.declared_schema()
        self._known = preferred if isinstance(preferred, KnownTypes) else None
        self._preferred = Preferences({})
        self._file = _File(form.compress, self._declared)
        if not isinstance(preferred, KnownTypes):
            schema = {name: canonical(kind) for name, kind in preferred.items()}
            self._prefer(Preferences(schema, texts=schema))
        self.next_pairs = BLOCK_PAIRS

    @property
    def schema(self) -> str:
        """The names and types of the columns; final after `finish`."""
        return describe(self._file.schema, self._file.guessed)

    def add(self, pairs: list[Pair]) -> bytes:
        pairs = checked(pairs)
        self._prefer_known()
        try:
            columns = {name: self._array(name, values) for name, values in self._fields(pairs)}
            self._file.add(columns, len(pairs))
        except BadRecord:
            raise
        except UNFIT as error:
            raise self._unfit(pairs, error) from None
        self.next_pairs = fitting_pairs(len(pairs), sum(one.nbytes for one in columns.values()))
        return self._file.take()

    def add_batch(self, batch: Any) -> bytes | None:
        """Like `add`, for a `pyarrow.RecordBatch` of keys and values, which keep their types.
        Returns None and adds nothing if it has to be added as pairs."""
        try:
            columns = self._columns_of(*(cast(one, canonical(one.type)) for one in batch.columns))
            if not columns:
                return None
            self._file.add(columns, batch.num_rows)
        except UNFIT:
            return None  # `add` converts more, and names the pair in its errors
        return self._file.take()

    def finish(self) -> bytes:
        self._prefer_known()
        if not self._file.rows:
            preferred = list(self._preferred.schema)
            names = (self._form.has_open_columns and preferred) or self._form.names
            self._file.add({name: self._array(name, []) for name in names}, 0)
        return self._file.finish()

    def _prefer_known(self) -> None:
        if self._known is not None:
            self._prefer(preferences(self._known.text))

    def _prefer(self, preferred: Preferences) -> None:
        self._preferred, self._file.guesses = preferred, preferred.schema

    def _fields(self, pairs: list[Pair]) -> Iterable[tuple[str, Sequence[Any]]]:
        """The name and the values of each column."""
        if not self._form.has_open_columns:
            return zip(self._form.names, zip(*map(self._form.fields, pairs)))
        rows = [value if isinstance(value, dict) else {"value": value} for _, value in pairs]
        return _columns(rows).items()

    def _columns_of(self, keys: Any, values: Any) -> Columns:
        """Like `_fields`, for Arrow arrays; empty if they must be taken apart row by row."""
        form, names = self._form, self._form.value_names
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
            return array(values, self._declared[name], declared=True)
        return self._preferred.array(name, values)

    def _unfit(self, pairs: list[Pair], error: Exception) -> BadRecord:
        """An error that names the pair that does not fit its column, if one pair is the cause."""
        for pair in pairs:
            name = "value"
            try:
                for name, values in self._fields([pair]):
                    self._file.check(name, self._array(name, values))
            except UNFIT as reason:
                return BadRecord(
                    f"{name} of the pair {shown(pair)} does not fit its column of "
                    f"{self._file.schema.get(name, 'no type')}: {reason}; {REMEDY}"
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
    """The values of each field, with None where a row lacks it."""
    if columns := alike_columns(rows, field_names(rows[:1])):
        return columns
    return {name: [row.get(name) for row in rows] for name in field_names(rows)}


class _File:
    """Collects columns in row groups, and returns the bytes of the file as they become ready. An
    empty `schema` widens with the columns until the first row group is written. Columns that
    have only nulls until then get their types from `guesses`."""

    def __init__(self, compress: str, schema: Schema) -> None:
        self.schema = schema
        self.guessed: list[str] = []
        """The columns that have a type from `guesses`, and still only nulls."""
        self.guesses: Schema = {}
        self.rows = 0
        self._is_fixed = bool(schema)
        self._codec = "none" if compress == "no" else compress
        self._sink = io.BytesIO()
        self._writer: Any = None
        self._pending: list[tuple[Columns, int]] = []
        """Columns of the types in `schema`, and their length."""
        self._pending_bytes = 0

    def add(self, columns: Columns, rows: int) -> None:
        """Append rows. Raises one of `UNFIT`, and changes nothing, if they don't fit."""
        schema = self._schema_with(columns)
        columns = cast_fields(columns, schema, rows)
        self._widen(schema)
        self.guessed = [name for name in self.guessed if columns[name].null_count == rows]
        self.rows += rows
        self._pending.append((columns, rows))
        self._pending_bytes += sum(column.nbytes for column in columns.values())

    def _widen(self, schema: Schema) -> None:
        if schema != self.schema:
            self._pending = [(cast_fields(old, schema, rows), rows) for old, rows in self._pending]
            self.schema = schema

    def check(self, name: str, column: Any) -> None:
        """Raise one of `UNFIT` if a column does not fit the schema."""
        schema = self._schema_with({name: column})
        if name not in schema:
            raise TypeError("the first row group has no such column, so name all with columns=")
        cast(column, schema[name])

    def _schema_with(self, columns: Columns) -> Schema:
        if self._is_fixed:
            return self.schema
        return common_schema(self.schema, {name: one.type for name, one in columns.items()})

    def take(self) -> bytes:
        """Write a row group if one is full. Returns the new bytes of the file."""
        if self._pending_bytes >= ROW_GROUP_BYTES:
            self._write()
        data = self._sink.getvalue()
        self._sink.seek(0)
        self._sink.truncate()
        return data

    def finish(self) -> bytes:
        """The rest of the file."""
        if self._pending or self._writer is None:
            self._write()
        self._writer.close()
        return self.take()

    def _write(self) -> None:
        if not self.schema:
            raise BadRecord("all rows are empty dicts, and Parquet needs a column: set columns=")
        complete = with_guesses(self.schema, self.guesses)
        self.guessed += [name for name in complete if complete[name] != self.schema[name]]
        self._widen(complete)
        schema = pyarrow.schema(complete)
        batches = [pyarrow.record_batch(columns, schema=schema) for columns, _ in self._pending]
        try:
            if self._writer is None:
                self._writer = pyarrow.parquet.ParquetWriter(
                    self._sink, schema, compression=self._codec
                )
            self._writer.write_table(pyarrow.Table.from_batches(batches, schema))
        except (pyarrow.ArrowNotImplementedError, pyarrow.ArrowInvalid) as error:
            raise BadRecord(f"Parquet can't store a column: {error}; {REMEDY}") from None
        self._is_fixed = True
        self._pending, self._pending_bytes = [], 0


def rewritten(
    blocks: Iterable[bytes], schema: Schema, compress: str
) -> Iterator[tuple[bytes, int]]:
    """The rows of a file as one with a wider schema, in blocks with their numbers of rows. Without
    `blocks` it has no rows. Raises `BadRecord` if a value would change."""
    file = _File(compress, schema)
    for batch in _row_groups(blocks):
        try:
            file.add(dict(zip(batch.schema.names, batch.columns)), batch.num_rows)
        except UNFIT as error:
            raise BadRecord(str(error)) from None
        yield file.take(), batch.num_rows
    yield file.finish(), 0


def _row_groups(blocks: Iterable[bytes]) -> Iterator[Any]:
    with tempfile.TemporaryFile() as copy:  # the index is at the end, and the file may be large
        copy.writelines(blocks)
        if copy.tell():
            file = pyarrow.parquet.ParquetFile(copy)
            for group in range(file.num_row_groups):
                yield from file.read_row_group(group, use_threads=False).to_batches()
