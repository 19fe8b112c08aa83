"""Writes rows of fields: the common part of the output formats "csv" and "tsv".

A row is str(key), then str(value). A value that is a list or tuple becomes several fields, and so
does the key with key_fields=N. With keys=no only the value is written. header=name,name,... writes
these names as the first line of a file. With dicts=yes the values name the fields, and header=no
leaves that line out. formulas=escape applies to both names and fields (`formulas`).
"""

import dataclasses
import functools
import itertools
import json
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

from mapreduce.api import Pair
from mapreduce.data import columnar
from mapreduce.data.codecs import Compressor
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats import string_columns
from mapreduce.data.formats.arrays import as_field, may_be_abbreviated
from mapreduce.data.formats.contract import (
    BlockEncoder,
    BlockFormat,
    Encoder,
    Errors,
    blocks_for,
    fields_of_key,
    shown,
)
from mapreduce.data.formats.delimited.formulas import PLAIN, FormulaPattern
from mapreduce.data.formats.delimited.headers import Row
from mapreduce.data.formats.separators import check_key_fields
from mapreduce.data.formats.text.text_output import encoded
from mapreduce.data.row_loops import classes_of
from mapreduce.errors import BadRecord


@dataclass
class _Columns:
    """The columns seen so far while writing a file. Only dicts=yes gives them `names`."""

    names: dict[Any, None] = dataclasses.field(default_factory=dict)
    has_other_rows: bool = False
    """True if any row was not a dict, so that its fields were written by position."""
    with_strings: set[int] = dataclasses.field(default_factory=set)
    """The indexes for the record in `string_columns`."""


class _RowEncoder(BlockEncoder):
    """A CSV or TSV encoder that accepts whole columns as well as pairs."""

    def __init__(
        self, form: "WriteRows", write: Callable[[_Columns, list[Pair]], bytes], head: bytes
    ) -> None:
        self._columns = _Columns()
        self.string_columns = self._columns.with_strings
        compressor = None if form.compress == "no" else Compressor(form.compress)
        super().__init__(functools.partial(write, self._columns), head, compressor)
        self._form = form

    def add_columns(self, columns: Sequence[Column]) -> bytes | None:
        """Encode rows that are given as columns, and return the output that is ready.

        Returns None or raises `NeedsRows` if the caller must add the rows as pairs instead.
        """
        if self._form.formulas == "escape":
            columns = list(map(self._form.formula_pattern.escape_column, columns))
        if not columns:
            return None
        data = self._form.write_columns(columns)
        if pattern := self._form.doubtful_pattern(data):
            for at, column in enumerate(columns):
                if columnar.parsing.is_text(column) and columnar.parsing.matching(column, pattern):
                    self.string_columns.add(at)
        return self.add_lines(data)


class _DictEncoder(_RowEncoder):
    """The encoder for dicts=yes. Its `schema` is the list of column names, as JSON."""

    def __init__(
        self,
        form: "WriteRows",
        write: Callable[[_Columns, list[Pair]], bytes],
        known_names: Callable[[], Iterable[str]],
    ) -> None:
        self._known_names = known_names
        super().__init__(form, write, b"")

    def add_rows(self, row: Mapping[str, Column], rows: int) -> bytes | None:
        """Encode dict rows that are given as named columns. Returns as `add_columns` does."""
        if not self._columns.names:
            self._set_names(row)
        if not row.keys() <= self._columns.names.keys():
            return None
        missing = columnar.arrays.nulls(rows)
        return self.add_columns([row.get(name, missing) for name in self._columns.names])

    def _set_names(self, field_names: Iterable[str]) -> None:
        self._columns.names = names = dict.fromkeys(field_names)
        if names and self._form.has_header:
            line = self._form.header_line(self._form.escaped(names))
            self._head = encoded([line], [(None, names)], self._form.errors)

    def finish(self) -> bytes:
        if self._form.has_header and not self._columns.names:
            self._set_names(self._known_names())
        if self._columns.names and not self._columns.has_other_rows:
            self.schema = json.dumps(list(map(str, self._columns.names)))
        return super().finish()


@dataclass(frozen=True, kw_only=True)
class WriteRows(BlockFormat, ABC):
    """Base of output formats that write rows."""

    header: str = ""
    """The comma-separated column names, or "no" for no header row."""
    dicts: bool = False
    """True if values are dicts. The first dict of each file then determines the header."""
    keys: bool = True
    key_fields: int = 1
    errors: Errors = "strict"
    formulas: Literal["keep", "escape"] = "keep"

    formula_pattern: ClassVar[FormulaPattern] = PLAIN

    def __post_init__(self) -> None:
        check_key_fields(self.key_fields)
        if self.dicts and (self.keys or self.header not in ("", "no")):
            raise ValueError(
                "`dicts=yes` takes the header from the values: add `keys=no`, and omit `header`"
            )

    @property
    def has_header(self) -> bool:
        return self.header != "no" and (self.dicts or bool(self.header))

    @property
    def mergeable(self) -> bool:  # type: ignore[override]
        return not (self.dicts and self.has_header)

    def encoder(self, first_part: bool = True) -> Encoder:
        if self.dicts:
            return self.dict_encoder(list)
        return _RowEncoder(self, self._write_rows, self.head() if first_part else b"")

    def dict_encoder(self, known_names: Callable[[], Iterable[str]]) -> Encoder:
        """Return an encoder for dicts=yes. An empty file has `known_names()` as its header."""
        write = self._write_dicts if self.has_header else self._write_without_header
        return _DictEncoder(self, write, known_names)

    def with_header(
        self, names: Sequence[str], blocks: Iterable[bytes], part_name: str, schema: str
    ) -> Iterator[tuple[bytes, int]]:
        """Rewrite a dicts=yes file with the columns `names`, yielding (block, row count).

        `schema` is the JSON list of the file's current columns.
        """
        encoder = self.dict_encoder(lambda: names)
        empty = dict.fromkeys(names)
        decoded = self.decode(blocks, part_name) if blocks else ()
        # Use the schema's names, because those in the header row may be formula-escaped.
        old_names = json.loads(schema)
        rows = (row.values() if self.has_header else row for _, row in decoded)
        pairs = ((None, empty | dict(zip(old_names, row))) for row in rows)
        for batch in blocks_for(encoder, pairs):
            yield encoder.add(batch), len(batch)
        yield encoder.finish(), 0

    def _write_dicts(self, columns: _Columns, pairs: list[Pair]) -> bytes:
        """Encode pairs whose values are dicts. The first dict sets and writes the header."""
        names = columns.names
        head = b""
        for pair in pairs:
            if not isinstance(row := pair[1], dict) or (names and not row.keys() <= names.keys()):
                raise _other_fields(row, list(names), pairs)
            if not names:
                names.update(dict.fromkeys(row))
                head = encoded([self.header_line(self.escaped(names))], [pair], self.errors)
        return head + self._encode(columns, [[*map(row.get, names)] for _, row in pairs], pairs)

    def _write_without_header(self, columns: _Columns, pairs: list[Pair]) -> bytes:
        """Encode dict values without a header, ordering fields by their first appearance."""
        rows: list[Pair] = []
        for _, row in pairs:
            if not isinstance(row, dict):
                columns.has_other_rows = True
            elif not row.keys() <= columns.names.keys():
                columns.names.update(dict.fromkeys(row))
            rows.append((None, list(map(row.get, columns.names)) if isinstance(row, dict) else row))
        return self._write_rows(columns, rows)

    @abstractmethod
    def lines(self, rows: list[list[Any]]) -> list[str]:
        """Format each row as a line with its newline. No field may be bytes."""

    @abstractmethod
    def write_columns(self, columns: Sequence[Column]) -> bytes:
        """Format whole columns as `lines` would format rows, or raise `NeedsRows`."""

    def escaped(self, fields: Iterable[Any]) -> list[Any]:
        """Return the fields of a row or header, escaped if formulas=escape is set."""
        return list(
            map(self.formula_pattern.escape, fields) if self.formulas == "escape" else fields
        )

    def header_line(self, names: list[Any]) -> str:
        return self.lines([names])[0]

    def head(self) -> bytes:
        return self.header_line(self.escaped(self._names)).encode() if self._names else b""

    def doubtful_pattern(self, data: bytes) -> str:
        """Return the pattern of the strings for `string_columns`, or "" if the lines have none."""
        endings = string_columns.ENDINGS.get(self._separator, ())
        present = "|".join(end for end in endings if re.search(rf"{end}\b".encode(), data))
        return present and rf"^ *[-+]?\d+(?:{present}) *$"

    @functools.cached_property
    def _separator(self) -> str:
        read_format: Any = self.reads_back()
        return str(read_format.separator)

    def write(self, pairs: list[Pair]) -> bytes:
        return self._write_rows(_Columns(), pairs)

    def _write_rows(self, columns: _Columns, pairs: list[Pair]) -> bytes:
        return self._encode(columns, list(self._rows(pairs)), pairs)

    def _encode(self, columns: _Columns, rows: list[list[Any]], pairs: list[Pair]) -> bytes:
        if bytes in classes_of(itertools.chain.from_iterable(rows)):
            raise _has_bytes(rows, pairs)
        if self._names and not set(map(len, rows)) <= {len(self._names)}:
            raise self._other_length(rows, pairs)
        if self.formulas == "escape":
            rows = list(map(self.escaped, rows))
        data = encoded(self.lines(rows), pairs, self.errors)
        if pattern := self.doubtful_pattern(data):
            search = re.compile(pattern, re.MULTILINE).search
            for at, values in enumerate(itertools.zip_longest(*rows)):
                if search("\n".join([value for value in values if isinstance(value, str)])):
                    columns.with_strings.add(at)
        has_arrow_array = b"[\n" in data or rb"[\n" in data  # TSV escapes the newline
        if has_arrow_array or may_be_abbreviated(data):
            rows = [list(map(as_field, row)) for row in rows]
            return encoded(self.lines(rows), pairs, self.errors)
        return data

    @property
    def _names(self) -> Row:
        """The column names listed in the option `header`."""
        return self.header.split(",") if self.has_header and not self.dicts else []

    def _rows(self, pairs: Iterable[Pair]) -> Iterator[list[Any]]:
        for pair in pairs:
            key, value = pair
            fields = value if isinstance(value, list | tuple) else (value,)
            if not self.keys:
                yield [*fields]
            elif self.key_fields == 1:
                yield [key, *fields]
            else:
                yield [*fields_of_key(pair, self.key_fields), *fields]

    def _other_length(self, rows: list[list[Any]], pairs: list[Pair]) -> BadRecord:
        count = len(self._names)
        row, pair = next((r, p) for r, p in zip(rows, pairs) if len(r) != count)
        return BadRecord(
            f"the pair {shown(pair)} has {len(row)} fields, but `header={self.header}` names "
            f"{count}: list a name for each field, or omit `header` to write no header row"
        )


def _other_fields(row: Any, names: list[Any], pairs: list[Pair]) -> BadRecord:
    """Return the error for a row that does not fit the header that the first row has set."""
    dicts = (value for _, value in pairs if isinstance(value, dict))
    all_names = list(dict.fromkeys(itertools.chain(names, *dicts)))
    remedy = (
        "list every field that you want to keep, including any that only later rows have, as in "
        f"Dataset.read(..., columns={all_names}) or "
        f"map(lambda row: {{name: row.get(name) for name in {all_names}}})"
    )
    return BadRecord(
        f"the row {shown(row)} is not a dict with the fields of the first row, {shown(names)}: "
        + (remedy if isinstance(row, dict) else "make a dict of each row")
    )


def _has_bytes(rows: list[list[Any]], pairs: list[Pair]) -> BadRecord:
    pair = next(p for row, p in zip(rows, pairs) if any(type(field) is bytes for field in row))
    return BadRecord(
        f"the pair {shown(pair)} contains bytes, and rows are text: decode them, or write the "
        "format pickle or raw"
    )
