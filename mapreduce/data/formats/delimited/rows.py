"""Reads rows of fields: the common part of the input formats "csv" and "tsv".

The key is the position of a row in its file in bytes, and the value its fields as a string list.
With header=yes the value is a dict, whose keys are the names in the file's first line below any
title (`headers`); with header=N the names are in line N, and header=a,b,c names the fields of a
file without a header row. With pairs=yes the first field is the key, or with key_fields=N a tuple
of the first N; the value is the next field, or the list of the others if there are several. With
trim=yes the spaces around fields are removed.

A row with more or fewer fields than the header is an error, or with invalid=bytes a `RaggedRow`.
With pad=yes, empty fields are appended to a row that has too few. If all of a file's first rows
have a further empty field, that field is dropped.

A row may also end with CR CR LF, which Python's csv module writes to a text file on Windows.
Blank lines are not rows. Nor is a line such as ";;" below a header, which is how a spreadsheet
saves an empty row, unless a job wrote the file.
"""

import csv
import dataclasses
import functools
import io
import itertools
import re
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, Self

import msgspec

from mapreduce.api import Pair
from mapreduce.columns import exact_columns
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes
from mapreduce.data.dicts import dicts_of
from mapreduce.data.formats import INPUT_FORMATS, hive
from mapreduce.data.formats.contract import Batch, RaggedRow, TableBatch, as_pair, shown
from mapreduce.data.formats.delimited import item_tables, whole_rows
from mapreduce.data.formats.delimited.headers import (
    Header,
    Row,
    find_header,
    has_trailing_delimiter,
    is_data,
    row_below_title,
)
from mapreduce.data.formats.delimited.plain_rows import PlainRows
from mapreduce.data.formats.delimited.sampled_lines import lines_from_header, sampled_lines
from mapreduce.data.formats.options import Spelling, name_of
from mapreduce.data.formats.ranges import Lookahead
from mapreduce.data.formats.separators import NAMES, check_key_fields, delimiter_name
from mapreduce.data.formats.text import binary_files
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import LineFormat, TextBlock, ends_with_cr, place
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.data.locations import file_name
from mapreduce.data.outputs.parts import is_main
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

Rows = tuple[Sequence[Row], list[int]]
"""Rows and their positions in the file."""

OTHERS = ("comma", "semicolon", "tab", "pipe")
"""The delimiters that are detected in a header. Other characters occur in names too."""
MAX_NAMES = 5_000_000
"""The maximum number of header fields. Such a row takes seconds and most of a gigabyte."""
_MAX_ADVISED_NAMES = 100
_QUOTED = re.compile(rb'"[^"]*"')
FOR_SPARK = 'with escapes=yes if it has \\" for a quote, as Spark writes it'


@dataclass(frozen=True, kw_only=True)
class ReadRows(LineFormat):
    """Base of input formats whose records are rows."""

    header: bool | int | str = False
    pairs: bool = False
    key_fields: int = 1
    trim: bool = False
    pad: bool = False
    escapes: bool | None = False
    hive: bool = False
    invalid: Literal["error", "bytes"] = "error"

    has_untyped_fields: ClassVar[bool] = True
    has_delimiter_line: ClassVar[bool] = False
    """True if the format allows a first line such as "sep=;" to set the delimiter."""

    def __post_init__(self) -> None:
        super().__post_init__()
        check_key_fields(self.key_fields)
        if self.hive and (self.pairs or not self.header):
            raise ValueError("hive=yes adds columns by name: it needs header=yes, and no pairs=yes")
        if self.header_line < 0:
            raise ValueError(f"the lines of a file are numbered from 1, not {self.header}")
        if isinstance(self.header, str) and "," not in self.header:
            raise ValueError(
                "`header` must be yes, no, a line number, or names with a comma, as in "
                "`header=id,name`"
            )
        names = self.given_names
        if not all(names) or len(set(names)) < len(names):
            raise ValueError("the names in `header` must differ, and can't be empty")
        if self.pad and not self.header:
            raise ValueError("pad=yes fills rows up to the length of the header: add header=yes")

    @property
    def header_line(self) -> int:
        """The number of the first line that may be the header row, or 0 if files have none."""
        return 0 if isinstance(self.header, str) else int(self.header)

    @property
    def keeps_blanks(self) -> bool:
        """True if a line without any value is a row."""
        return False

    @property
    def given_names(self) -> Row:
        """The names in header=a,b,c. A single name is followed by a comma."""
        if not isinstance(self.header, str):
            return []
        return [name.strip() for name in self.header.removesuffix(",").split(",")]

    @property
    def splittable(self) -> bool:
        return super().splittable and self.header_line <= 1

    def advice(self, part: Slice, name: str = "", **changes: str) -> str:
        """Return the whole `format=` argument with some options changed, for an error message.

        `name` replaces the name of the format.
        """
        spelling = Spelling.of(name_of(self, INPUT_FORMATS))
        options = {"header": "no", **spelling.options}  # a Dataset defaults to header=yes
        dropped = ["escapes", "blank"] if name not in ("", spelling.name) else []
        if options.get("split") == "large":  # a Dataset adds this option itself
            dropped.append("split")
        if changes.get("header") == "no":
            dropped += ["hive", "pad"]
        elif not hive.columns_in(part.path):
            dropped.append("hive")
        options = {key: options[key] for key in options if key not in dropped} | changes
        return f'format="{Spelling(name or spelling.name, ()).with_defaults(**options)}"'

    def encoding_advice(self, part: Slice) -> str:
        return self.advice(part, encoding="latin-1" if self.encoding == "cp1252" else "cp1252")

    def detect_separator(self, part: Slice, ahead: Lookahead) -> str:
        """Return the character between the fields of a file."""
        return self._detect_dialect(part, ahead)[0].separator

    @abstractmethod
    def rows(self, part: Slice, blocks: Iterable[TextBlock]) -> Iterator[Rows]:
        """Parse blocks into batches of rows and their offsets, including the header row."""

    @abstractmethod
    def sample(self, lines: list[str]) -> dict[int, Row]:
        """Parse sample lines leniently into {index of a row's first line: its fields}."""

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        ahead = Lookahead(part, reader)
        as_saved, top = self._detect_dialect(part, ahead)
        yield from as_saved._batches(part, ahead, top)

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        """Read a slice as Arrow tables, with a string column for each name in the header."""
        ahead = Lookahead(part, reader)
        as_saved, top = self._detect_dialect(part, ahead)
        batches = as_saved._tables(part, ahead, top, lambda: top.names)
        yield from (batch for batch in batches if isinstance(batch, TableBatch))

    @property
    def has_item_tables(self) -> bool:
        """True if the records are dicts of valid Unicode strings, which Arrow can hold."""
        return bool(self.header) and not self.pairs and self.errors != "surrogateescape"

    def read_wanted(self, part: Slice, reader: Reader, wanted: Wanted) -> Iterator[Batch]:
        if wanted.as_tables and wanted.parses_tables and self.has_item_tables:
            return self._items(part, Lookahead(part, reader), wanted)
        return self.read(part, reader)

    def _items(self, part: Slice, ahead: Lookahead, wanted: Wanted) -> Iterator[Batch]:
        as_saved, top = self._detect_dialect(part, ahead)
        in_path = hive.columns_in(part.path) if self.hive else ()
        rejects = self.invalid == "bytes"  # a rejected row must keep all its fields

        @functools.cache
        def columns() -> exact_columns.Columns:
            return item_tables.choose_columns(top.names, in_path, ALL if rejects else wanted)

        @functools.cache
        def read_names() -> Row | None:
            return item_tables.read_names(columns())

        for batch in as_saved._tables(part, ahead, top, read_names, keeps_ragged=rejects):
            if isinstance(batch, TableBatch):
                batch = item_tables.as_items(batch, columns())
            elif batch.size and read_names() is not None:
                wanted.note(["a row has more or fewer fields than its header"])
            yield batch.with_types(ColumnTypes(rows=[columns()]))

    def _batches(self, part: Slice, reader: Reader, top: "_Top") -> Iterator[Batch]:
        blocks = self._content(part, reader, top.position)
        keeps_ragged = self.invalid == "bytes" and bool(self.header) and not self.pairs
        named = self._with_names(part, reader, blocks, top, keeps_ragged=keeps_ragged)
        known = NO_TYPES
        for names, rows, positions in named:
            if names and not known:
                known = ColumnTypes(rows=[dict.fromkeys(names, exact_columns.UNTYPED)])
            if self.pairs:
                yield Batch(self._as_pairs(part, list(rows), positions))
            elif keeps_ragged and not _all_fit(rows, names):
                values = (self._dict_or_ragged(row, names) for row in rows)
                yield Batch(list(zip(positions, values))).with_types(known)
            else:
                yield _batch(rows, positions, names if self.header else None).with_types(known)

    def _dict_or_ragged(self, row: Row, names: Row) -> dict[Any, Any] | RaggedRow:
        if len(row) == len(names):
            return dict(zip(names, row))
        line = io.StringIO()
        csv.writer(line, delimiter=self.separator).writerow(row)
        return RaggedRow(line.getvalue().removesuffix("\r\n").encode(errors="surrogateescape"))

    def _tables(
        self,
        part: Slice,
        reader: Reader,
        top: "_Top",
        read_names: Callable[[], Row | None],
        *,
        keeps_ragged: bool = False,
    ) -> Iterator[Batch]:
        """Read a slice as tables that contain at least the columns `read_names()`.

        `read_names` is called after the header is read. A plain `Batch` is yielded instead of
        a table if it returns None, or if a batch is empty or has rows of the wrong length.
        """
        from mapreduce.data.formats.arrow.tables import table_of_rows  # pyarrow is optional

        blocks = self._content(part, reader, top.position)
        if self.header_line and part.start > top.position:
            head = _with_header_apart(self._top_blocks(part, reader, top.position))
            top.names, _ = self._names(part, iter(()), whole_rows.first(head, self.end_of_rows))
        elif self.header_line:
            blocks = _with_header_apart(blocks)
        for piece in whole_rows.cut(blocks, self.end_of_rows):
            if isinstance(piece, TextBlock):
                chosen = read_names() if top.names and not top.has_trailing_delimiter else None
                if chosen is not None and (table := self.parse_block(piece, top.names, chosen)):
                    yield TableBatch(table, functools.partial(self._positions, piece, len(table)))
                    continue
                piece = iter([piece])
            named = self._with_names(part, reader, piece, top, keeps_ragged=keeps_ragged)
            for names, rows, positions in named:
                if rows and _all_fit(rows, names) and read_names() is not None:
                    yield table_of_rows(part, names, rows, positions)
                elif names:
                    values = [self._dict_or_ragged(row, names) for row in rows]
                    yield Batch(values, positions.__iter__)

    def end_of_rows(self, block: TextBlock) -> int:
        """Return the length of a prefix of `block` that certainly consists of whole rows."""
        return block.data.rfind(b"\n") + 1

    def parse_block(self, block: TextBlock, names: Row, read_names: Row) -> Any:
        """Parse the columns `read_names` with pyarrow, or return None if Python must."""
        from mapreduce.data.formats.arrow import csv_blocks  # pyarrow is optional

        if block.encoding != UTF8 or self.trim:
            return None
        quotes = self.has_quoting and b'"' in block.data
        return csv_blocks.parse(
            block.data,
            names,
            read_names,
            self.separator,
            quotes=quotes,
            allows_empty_rows=not self._skips_empty_rows(block.part),
        )

    def _positions(self, block: TextBlock, rows: int) -> Iterable[int]:
        """Return the byte offsets of the rows in a block that pyarrow has parsed."""
        if block.data.count(b"\n") == rows:
            return itertools.islice(block.positions(), rows)
        return (at for _, positions in self.rows(block.part, [block]) for at in positions)

    @property
    @abstractmethod
    def separator(self) -> str:
        """The character between fields."""

    @property
    def has_quoting(self) -> bool:
        """True if fields may be in quotes."""
        return False

    def _with_names(
        self,
        part: Slice,
        reader: Reader,
        blocks: Iterable[TextBlock],
        top: "_Top",
        *,
        keeps_ragged: bool = False,
    ) -> Iterator[tuple[Row, Sequence[Row], list[int]]]:
        """Yield (column names, rows, offsets) for blocks of a slice, omitting the header."""
        batches = self._rows(part, blocks)
        if self.header and not top.names:
            head = self._top_blocks(part, reader, top.position)
            top.names, batches = self._names(part, batches, head)
        skips_empty_rows = self._skips_empty_rows(part)
        for rows, positions in batches:
            if skips_empty_rows:
                rows, positions = _not_empty(rows, positions)
            if top.has_trailing_delimiter:
                rows = [row[:-1] if len(row) > 1 and row[-1] == "" else row for row in rows]
            if self.header and not _all_fit(rows, top.names):
                if not (self.keeps_blanks and self.pad):
                    rows, positions = _not_blank(rows, positions)
                if self.pad:
                    rows = [row + [""] * (len(top.names) - len(row)) for row in rows]
                if not keeps_ragged:
                    self._check_lengths(part, rows, positions, top.names)
            yield top.names, rows, positions

    def _skips_empty_rows(self, part: Slice) -> bool:
        keeps_rows = not self.header or part.is_output or part.is_literal or self.keeps_blanks
        return not (keeps_rows or is_named_like_output(part))

    def _check_lengths(
        self, part: Slice, rows: Sequence[Row], positions: list[int], names: Row
    ) -> None:
        for row, position in zip(rows, positions):
            if len(row) != len(names):
                raise BadRecord(
                    f"{place(part, position)}: the header names {len(names)} fields, and the row "
                    f"has {len(row)}: {shown(row)}; {self._remedy_for_length(part, row, names)}"
                )

    def _remedy_for_length(self, part: Slice, row: Row, names: Row) -> str:
        if self.given_names:  # without a header row, the delimiter is not detected
            line = self.separator.join(map(str, row))
            for other in OTHERS:
                if (
                    NAMES[other] != self.separator
                    and line.count(NAMES[other]) == len(names) - 1 > 0
                ):
                    return f"read the file with {self.advice(part, 'csv', delimiter=other)}"
        if len(row) < len(names):
            padded = self.advice(part, pad="yes")
            remedy = (
                f"correct the row, or if its last fields are empty, read the file with {padded}"
            )
        else:
            remedy = f"correct the row, or read rows as lists with {self.advice(part, header='no')}"
        # A trailing backslash suggests an escaped quote that was taken to close the field.
        if any(str(field).endswith("\\") for field in set(row)):
            return f"{remedy}, or as csv {FOR_SPARK}"
        if len(names) == 1:
            return (
                f"if {shown(names[0])} names the only column, set a delimiter that its values "
                f"lack, as in {self.advice(part, 'csv', delimiter='semicolon')}; if it is a title, "
                "set header to the number of the line that has the names"
            )
        return remedy

    def _rows(self, part: Slice, blocks: Iterable[TextBlock]) -> Iterator[Rows]:
        if not self.trim:
            return self.rows(part, blocks)
        return (
            ([[field and field.strip() for field in row] for row in rows], positions)
            for rows, positions in self.rows(part, blocks)
        )

    def _detect_dialect(self, part: Slice, ahead: Lookahead) -> tuple[Self, "_Top"]:
        """Detect a file's dialect from its first bytes, with the same result for every slice.

        Returns this format with the detected options, and the beginning of the table.
        """
        head = ahead.head() if self.header or self.has_delimiter_line else b""
        detected = self.as_written() if part.is_output else self
        lines = sampled_lines(self, part.path, head)
        if self.header and lines.texts and not part.is_output:
            binary_files.check_not_utf16(part.path, lines.texts[0].encode())
            if lines.texts[0].lstrip().lower().startswith(("<!doctype html", "<html")):
                raise BadRecord(
                    f"{part.path!r} is a web page, not a table; a server may send one in place of "
                    "a file, for example to ask for a login"
                )
            if lines.end_with_cr(has_quoting=self.has_quoting):
                detected = dataclasses.replace(self, ends="cr")
                lines = sampled_lines(detected, part.path, head)
        texts = [text.removesuffix("\r") for text in lines.texts]
        detected, first = detected.with_delimiter(part, texts)
        if self.header_line > len(texts) > 0:
            content = ahead.from_beginning()
            texts, first = lines_from_header(detected, part.path, content, self.header_line), 0
            detected = detected.with_late_delimiter(part, texts)
        if self.header_line:
            first = detected._find_header(part, texts, first)
        top = _Top(lines.positions[first] if self.header_line <= 1 else 0, self.given_names)
        if self.header and not part.is_output:
            rows = list(detected.sample(texts[first:]).values())
            if self.pad:
                detected.check_padding(part, rows)
            table = [top.names, *rows] if top.names else rows
            top.has_trailing_delimiter = (
                has_trailing_delimiter(table) and not part.predates_version_6
            )
        return detected, top

    def as_written(self) -> Self:
        """Return this format adjusted for a job's own output, which has no title rows."""
        return dataclasses.replace(self, header=1) if self.header is True else self

    def with_delimiter(self, part: Slice, lines: list[str]) -> tuple[Self, int]:
        """Detect the delimiter from a file's first `lines`.

        Returns the adjusted format, and the index of the first line that may be a row.
        """
        return self, max(0, self.header_line - 1)

    def with_late_delimiter(self, part: Slice, lines: list[str]) -> Self:
        """Detect the delimiter from `lines`, which begin with a header far down in the file."""
        return self

    def header_in(self, rows: list[Row]) -> Header:
        """Locate the header in `rows`: by detection with header=yes, or else in row 0."""
        return find_header(rows) if self.header is True else Header()

    def _find_header(self, part: Slice, lines: list[str], first: int) -> int:
        """Return the index of the header line, from `first` on. Raise if it is ambiguous."""
        sample = self.sample(lines[first:])
        if not sample:
            return first
        rows = list(sample.values())
        at, is_certain = self.header_in(rows)
        is_doubted = self.header is True and not part.is_literal
        if is_doubted and not at and (at := row_below_title(rows)):
            is_certain = False
        line = first + list(sample)[at]
        if not is_certain:
            raise BadRecord(
                f"{part.path!r} may have a title above its header: read it with "
                f"{self.advice(part, header=str(line + 1))} if the names are {shown(rows[at])}, or "
                f"with {self.advice(part, header=str(first + 1))} if they are {shown(rows[0])}"
            )
        below = [row for row in rows[at + 1 :] if row]
        if rows[at] and below and not part.is_output:
            self.check_header(part, rows[at], below)
        if is_doubted and is_data(rows[at], below):
            names = [f"c{n + 1}" for n in range(min(len(rows[at]), _MAX_ADVISED_NAMES))]
            header = ",".join(names) + "," * (len(names) == 1)
            raise BadRecord(
                f"{part.path!r} seems to have no header, because its first row is "
                f"{shown(rows[at])}: name the fields, as in "
                f"{self.advice(part, header=header)}, or read it with "
                f"{self.advice(part, header=str(line + 1))} if those are the names"
            )
        return line

    def check_header(self, part: Slice, names: Row, rows: list[Row]) -> None:
        """Raise `BadRecord` if the file seems to use a different delimiter.

        That is the case if the header is one name, and it and all `rows` contain that delimiter.
        """
        if len(names) != 1:
            return
        own = self.separator
        for other in OTHERS:
            lines = (own.join(map(str, row)) for row in rows)
            if all(NAMES[other] in line for line in (names[0], *lines)):
                raise BadRecord(
                    f"the header of {part.path!r} is a single name, {shown(names[0])}: read it "
                    f"with {self.advice(part, 'csv', delimiter=other)}, or with "
                    f"{self.advice(part, 'csv', delimiter=delimiter_name(own))} if that is the "
                    "name of one field"
                )

    def check_padding(self, part: Slice, rows: list[Row]) -> None:
        """Raise `BadRecord` if padding could hide that the file uses a different delimiter.

        That is the case if the other delimiter splits the header into at least as many fields.
        If the file has no header, the short rows among its first `rows` are checked instead.
        """
        width = len(self.given_names)
        checked = [row for row in rows if len(row) < width] if width else rows[:1]
        own = delimiter_name(self.separator)
        for row, other in itertools.product(checked, OTHERS):
            if other != own and "".join(row).count(NAMES[other]) >= max(1, len(row) - 1):
                raise BadRecord(
                    f"the delimiter of {part.path!r} is unclear with pad=yes: read it with "
                    f"{self.advice(part, 'csv', delimiter=other)}, or with "
                    f"{self.advice(part, 'csv', delimiter=own)} if {shown(row)} is split correctly"
                )

    def _content(self, part: Slice, reader: Reader, top: int) -> Iterator[TextBlock]:
        """Return the blocks to parse. A subclass may check them."""
        return self._blocks_from(part, reader, top)

    def _blocks_from(self, part: Slice, reader: Reader, top: int) -> Iterator[TextBlock]:
        """Yield a slice's blocks, skipping lines before offset `top` or above the header."""
        above = max(0, self.header_line - 1)
        at_top = part.start == 0
        for block in self.blocks(part, reader):
            while block.data and (above or block.position < top):
                block = _without_line(block)
                above = max(0, above - 1)
            if block.data:
                if at_top:
                    self._check_top(block)
                at_top = False
                yield block

    def _check_top(self, block: TextBlock) -> None:
        if self.header_line and block.data.startswith((b"\n", b"\r\n", b"\r\r\n")):
            line = "first line" if self.header == 1 else f"line {self.header}"
            raise BadRecord(
                f"{block.part.path!r} has no header: its {line} is blank; set the line that has "
                f"the names, as in {self.advice(block.part, header=str(self.header_line + 1))}"
            )
        if b"\n" not in block.data and b"\r" in _QUOTED.sub(b"", block.data)[:-1]:
            raise ends_with_cr(block.part)

    def _top_blocks(self, part: Slice, reader: Reader, position: int) -> Iterator[TextBlock]:
        """Return blocks that start at the file's header, which is at offset `position`."""
        top = msgspec.structs.replace(part, start=0, stop=position + 1, starts_record=True)
        return self._content(top, reader, position)

    def _names(
        self, part: Slice, batches: Iterator[Rows], head: Iterable[TextBlock]
    ) -> tuple[Row, Iterator[Rows]]:
        """Return the header's names, and the slice's rows without the header.

        The first slice of a file finds the header in `batches`. Later slices read it from
        `head`.
        """
        first = self._rows(part, head) if part.start > 0 else batches
        rows, positions = next((batch for batch in first if batch[0]), ([], []))
        if not rows:
            return [], batches
        if len(rows[0]) > MAX_NAMES:
            raise BadRecord(
                f"the header of {part.path!r} has {len(rows[0]):,} fields, and the limit is "
                f"{MAX_NAMES:,}: read the file with {self.advice(part, header='no')}, or as text"
            )
        names = _numbered(rows[0])
        header = positions[0]
        if part.start == 0:
            batches = itertools.chain([(rows, positions)], batches)
        return names, (_without_header(header, *batch) for batch in batches)

    def _as_pairs(self, part: Slice, rows: list[Row], positions: list[int]) -> list[Pair]:
        count = self.key_fields
        if min(map(len, rows), default=count + 1) <= count:
            row, position = next((row, at) for row, at in zip(rows, positions) if len(row) <= count)
            raise BadRecord(
                f"{place(part, position)}: with pairs=yes a row has at least "
                f"{'two' if count == 1 else count + 1} fields, a key and its value: {shown(row)}"
            )
        if count == 1:
            return [(row[0], row[1] if len(row) == 2 else row[1:]) for row in rows]
        return [as_pair(row, count) for row in rows]


@dataclass
class _Top:
    """Where a file's table begins, and its column names."""

    position: int
    """The byte offset of the header, or of the first row if there is no header."""
    names: Row = field(default_factory=list)
    """The column names. Unless the user gave them, this is empty until the header is read."""
    has_trailing_delimiter: bool = False


def is_named_like_output(part: Slice) -> bool:
    """Return whether a job may have written a file, even if no `_SUCCESS` is beside it."""
    return is_main(file_name(part.path).rpartition("/")[2])


def _batch(rows: Sequence[Row], positions: list[int], names: Row | None) -> Batch:
    """Return a batch of the rows as dicts with the keys `names`, or as lists without `names`."""
    make: Any = iter if names is None else functools.partial(dicts_of, names)
    if isinstance(rows, PlainRows):
        return Batch(rows.lines, positions.__iter__, lambda lines: make(rows.split(lines)))
    return Batch(rows, positions.__iter__, make)


def _numbered(names: Row) -> Row:
    """Rename the columns whose names an earlier column has, as pandas does.

    >>> _numbered(["note", "", "note", "", "note.1"])
    ['note', '', 'note.2', 'Unnamed: 3', 'note.1']
    """
    taken = set(names)
    last_numbers: dict[str, int] = {}
    numbered = []
    for at, name in enumerate(names):
        unique = name if name or name not in last_numbers else f"Unnamed: {at}"
        while name in last_numbers and unique in taken:
            last_numbers[name] += 1
            unique = f"{name}.{last_numbers[name]}"
        last_numbers.setdefault(name, 0)
        taken.add(unique)
        numbered.append(unique)
    return numbered


def _with_header_apart(blocks: Iterator[TextBlock]) -> Iterator[TextBlock]:
    """Split off the first line as its own block, so that pyarrow can parse the rest.

    The block that contains the header is always parsed by Python.
    """
    for block in itertools.islice(blocks, 1):
        rest = _without_line(block)
        yield whole_rows.slice_block(block, 0, rest.position - block.position)
        yield rest
    yield from blocks


def _without_line(block: TextBlock) -> TextBlock:
    """Return a block without its first line."""
    return whole_rows.slice_block(block, block.data.find(b"\n") + 1 or len(block.data))


def _without_header(header: int, rows: Sequence[Row], positions: list[int]) -> Rows:
    """Drop the first row if it is the header, which is at byte offset `header`."""
    return (rows[1:], positions[1:]) if positions[:1] == [header] else (rows, positions)


def _all_fit(rows: Sequence[Row], names: Row) -> bool:
    """Return whether every row has as many fields as the header."""
    return set(map(len, rows[:1] if isinstance(rows, PlainRows) else rows)) <= {len(names)}


def _not_empty(rows: Sequence[Row], positions: list[int]) -> Rows:
    """Drop the rows that have several fields, all of which are empty."""
    if isinstance(rows, PlainRows):
        is_clean = not rows or rows.separator * (len(rows[0]) - 1) not in rows.lines
    else:
        is_clean = all(map(any, rows))
    if is_clean:
        return rows, positions
    is_kept = [len(row) == 1 or row.count("") < len(row) for row in rows]
    return list(itertools.compress(rows, is_kept)), list(itertools.compress(positions, is_kept))


def _not_blank(rows: Sequence[Row], positions: list[int]) -> Rows:
    """Drop the rows that are lines of only white space."""
    kept = [
        (row, at)
        for row, at in zip(rows, positions)
        if len(row) > 1 or row[0] is None or row[0].strip()
    ]
    return [row for row, _ in kept], [at for _, at in kept]
