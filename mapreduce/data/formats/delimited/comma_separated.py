r"""The format "csv": fields separated by commas, in quotes if necessary.

    file   = *(row end) [row]              end = LF / CR LF / CR CR LF
    row    = field *(delimiter field)
    field  = *character / DQUOTE *(character / delimiter / end / DQUOTE DQUOTE) DQUOTE

Source: RFC 4180, read and written by Python's csv module in strict mode: ambiguous data is an
error. Quoted fields may contain newlines, so a file is read from its beginning, unless the option
`split` lets tasks find where rows begin (`row_borders`). With multiline=no it can be split at any
line, and a quote that is still open at the end of a line is an error. With quotes=no a quote is an
ordinary character.

With escapes=yes a quoted field contains \" for a quote and \\ for a backslash, as written by Apache
Spark. Outside of quotes a backslash is an ordinary character.

A first line such as "sep=;" sets the delimiter, as it does for Excel, and is not a row. Without it
and without the option, a header shows the delimiter (`headers`).
"""

import contextlib
import csv
import dataclasses
import functools
import io
import itertools
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, ClassVar, Self

from mapreduce.data import columnar
from mapreduce.data.batching import Batcher
from mapreduce.data.columnar.tables import Column, NeedsRows
from mapreduce.data.formats.contract import ReadFormat, Splitting
from mapreduce.data.formats.delimited.headers import Reading, Row, best_delimiters
from mapreduce.data.formats.delimited.plain_rows import plain_rows
from mapreduce.data.formats.delimited.row_borders import Quoting, blocks_of_rows, cells
from mapreduce.data.formats.delimited.row_writing import WriteRows
from mapreduce.data.formats.delimited.rows import FOR_SPARK, OTHERS, ReadRows, Rows
from mapreduce.data.formats.separators import NAMES, delimiter_name
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import TextBlock, place
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

BATCH_ROWS = 4096
LARGE_BYTES = 32 << 20
"""The size above which a CSV file is split among tasks when the option is split=large."""

_LONE_CR = re.compile(r"\r(?!\r?\n|\Z)")
_CR = "\ud800"
"""A placeholder for a lone CR, which csv.reader would otherwise treat as a line end.

It is half of a surrogate pair, so it can't occur in a decoded file.
"""
_MISLEADING = re.compile(r"[;|\t\ufeff]")
_SPECIAL = re.compile(r'[,"\r\n]')
_FOR_EXCEL = re.compile(r'sep=([^"\r])')


@dataclass(frozen=True, kw_only=True)
class ReadCsv(ReadRows):
    """Reads each CSV row as (byte offset, fields), detecting the delimiter if none is set."""

    escapes: bool = False
    delimiter: str | None = None
    quotes: bool = True
    multiline: bool = True
    split: Splitting = False

    has_delimiter_line: ClassVar[bool] = True

    def __post_init__(self) -> None:
        super().__post_init__()
        _delimiter(self.delimiter)
        if self.escapes and not self.quotes:
            raise ValueError("`escapes=yes` applies only to quoted fields: omit it or `quotes=no`")

    @property
    def splittable(self) -> bool:
        return super().splittable and not (self.quotes and self.multiline)

    def divides(self, size_bytes: int) -> bool:
        is_wanted = size_bytes > LARGE_BYTES if self.split == "large" else self.split
        return is_wanted and super().splittable and not self.splittable

    def sections(self, part: Slice, reader: Reader) -> list[tuple[int, int]]:
        return cells(part)

    def blocks(self, part: Slice, reader: Reader) -> Iterator[TextBlock]:
        lines_of = functools.partial(super().blocks, reader=reader)
        if not part.file_bytes:
            return lines_of(part)
        quoting = Quoting(self.separator, escapes=self.escapes, trim=self.trim)
        return blocks_of_rows(part, lines_of, quoting)

    @property
    def separator(self) -> str:
        return _delimiter(self.delimiter)

    def check_header(self, part: Slice, names: Row, rows: list[Row]) -> None:
        if self.delimiter is None:  # a delimiter that the user has set is not questioned
            super().check_header(part, names, rows)

    def check_padding(self, part: Slice, rows: list[Row]) -> None:
        if self.delimiter is None:
            super().check_padding(part, rows)

    @property
    def has_quoting(self) -> bool:
        return self.quotes

    def end_of_rows(self, block: TextBlock) -> int:
        from mapreduce.data.formats.arrow import csv_blocks  # pyarrow is optional

        if not (self.quotes and b'"' in block.data):
            return super().end_of_rows(block)
        has_escapes = self.escapes and b"\\" in block.data
        if has_escapes or self.trim or block.encoding != UTF8 or not self.separator.isascii():
            return 0
        return csv_blocks.end_of_rows(block.data, self.separator, multiline=self.multiline)

    def rows(self, part: Slice, blocks: Iterable[TextBlock]) -> Iterator[Rows]:
        state = _LineState()
        lines = itertools.chain.from_iterable(_lines(blocks, state))
        line_batcher = Batcher()
        row_batcher = Batcher()
        while chunk := line_batcher.take(lines, BATCH_ROWS):
            if not (self.trim or state.has_lone_cr) and (
                plain := plain_rows(chunk, self.separator)
            ):
                yield plain, state.starts[: len(chunk)]
                del state.starts[: len(chunk)]
                continue
            unparsed = iter(chunk)
            while operator.length_hint(unparsed):
                # The parser may read past this chunk of lines, because a row can span lines.
                remaining = itertools.chain(unparsed, lines)
                parsed = self._csv_reader(remaining, self.separator, strict=True)
                rows, positions = self._next_rows(part, parsed, state, row_batcher)
                if [] in rows:  # blank lines
                    positions = [at for at, row in zip(positions, rows) if row]
                    rows = [row for row in rows if row]
                yield rows, positions
                del state.starts[: parsed.line_num]

    def _csv_reader(self, lines: Iterable[str], delimiter: str, *, strict: bool) -> Any:
        if self.trim and self.quotes:
            lines = Quoting(delimiter, escapes=self.escapes, trim=True).without_padding(lines)
        return csv.reader(
            _with_doubled_quotes(lines, delimiter, trim=self.trim) if self.escapes else lines,
            delimiter=delimiter,
            quoting=csv.QUOTE_MINIMAL if self.quotes else csv.QUOTE_NONE,
            skipinitialspace=self.trim,  # otherwise a quote after a space does not open a field
            strict=strict,
        )

    def with_delimiter(self, part: Slice, lines: list[str]) -> tuple[Self, int]:
        first = max(0, self.header_line - 1)
        if lines and (declared := _FOR_EXCEL.fullmatch(lines[0])):
            if self.delimiter is None:
                return dataclasses.replace(self, delimiter=declared[1]), max(first, 1)
            if declared[1] != self.separator and not first:
                raise BadRecord(
                    f"{part.path!r} says in its first line that its delimiter is {declared[1]!r}: "
                    f"read it with {self.advice(part, delimiter=delimiter_name(declared[1]))}"
                )
            return self, max(first, 1)
        if self.delimiter is not None or not self.header_line:
            return self, first
        return self._with_only(part, self._delimiters_in(part, lines[first:])), first

    def with_late_delimiter(self, part: Slice, lines: list[str]) -> Self:
        if self.delimiter is not None:
            return self
        # The comma wins a tie, because it is the default delimiter.
        delimiters = self._delimiters_in(part, lines)
        return self._with_only(part, [","] if "," in delimiters else delimiters)

    def _with_only(self, part: Slice, delimiters: list[str]) -> Self:
        """Return this format with the detected delimiter, if any. Raise if there are several."""
        detected = list(map(delimiter_name, delimiters))
        if len(detected) > 1:
            raise BadRecord(
                f"the header and the rows of {part.path!r} fit several delimiters: read it with "
                + " or ".join(self.advice(part, delimiter=name) for name in detected)
            )
        return dataclasses.replace(self, delimiter=detected[0]) if detected else self

    def _delimiters_in(self, part: Slice, lines: list[str]) -> list[str]:
        text = "\n".join(lines)
        if part.is_output and not self.escapes:
            # A job quotes only whole fields, so its header has the delimiter outside all quotes.
            text = _QUOTED.sub("", text.lstrip("\n")).partition("\n")[0]
        present = [NAMES[name] for name in OTHERS if NAMES[name] in text]
        if present == [","]:
            return []
        samples = {char: list(self._sample(lines, char).values()) for char in present}
        return best_delimiters(
            Reading(char, rows, self.header_in(rows), part.predates_version_6)
            for char, rows in samples.items()
            if rows
        )

    def sample(self, lines: list[str]) -> dict[int, Row]:
        return self._sample(lines, self.separator)

    def _sample(self, lines: list[str], delimiter: str) -> dict[int, Row]:
        texts = (line.replace("\r", " ") + "\n" for line in lines)
        parsed = self._csv_reader(texts, delimiter, strict=False)
        rows = {}
        line = 0
        with contextlib.suppress(csv.Error):  # the error is reported later, when the row is read
            for row in parsed:
                is_cut = parsed.line_num == len(lines) and row and row[-1].endswith("\n")
                if not is_cut:
                    rows[line] = row
                line = parsed.line_num
        return rows

    def _next_rows(self, part: Slice, parsed: Any, state: "_LineState", batcher: Batcher) -> Rows:
        """Read a batch of rows from a new csv.reader, whose first line is `state.starts[0]`."""
        rows: list[Row] = []
        reason = ""

        def take(rest: Iterator[Row], count: int) -> list[Row]:
            start = len(rows)
            rows.extend(itertools.islice(rest, count))
            return rows[start:]

        try:
            with _fields_up_to(self.max_line_bytes if part.is_output else 0):
                batcher.take(parsed, BATCH_ROWS, take)
        except csv.Error as error:  # `rows` keeps the valid rows before the error
            reason = str(error)
        simple = not reason and parsed.line_num == len(rows)
        lines = range(len(rows) + 1) if simple else _first_lines(rows)
        if not self.multiline and lines[len(rows)] != len(rows):
            rows = rows[: next(at for at in range(len(rows)) if lines[at + 1] != at + 1)]
            reason = "a quote is open at the line's end"
        if reason:
            raise _bad_row(part, state.starts[lines[len(rows)]], reason, escapes=self.escapes)
        if state.has_lone_cr:
            rows = [[text.replace(_CR, "\r") for text in row] for row in rows]
        if simple:
            return rows, state.starts[: len(rows)]
        return rows, [state.starts[line] for line in lines[: len(rows)]]


@contextlib.contextmanager
def _fields_up_to(characters: int) -> Iterator[None]:
    """Temporarily raise the csv module's field size limit to at least `characters`.

    The limit guards against unclosed quotes, which the output of our own jobs never contains.
    """
    before = csv.field_size_limit()
    csv.field_size_limit(max(before, characters))
    try:
        yield
    finally:
        csv.field_size_limit(before)


@dataclass
class _LineState:
    """Bookkeeping about the lines that have been decoded for csv.reader."""

    starts: list[int] = field(default_factory=list)
    """The byte offset of each line that has not yet been returned as part of a row."""
    has_lone_cr: bool = False
    """True if any line contains `_CR`."""


def _lines(blocks: Iterable[TextBlock], state: _LineState) -> Iterator[list[str]]:
    """Yield each block's lines, with their newlines, and record their offsets in `state`."""
    for block in blocks:
        text = block.text()
        if "\r" in text and (replaced := _LONE_CR.sub(_CR, text)) != text:
            text = replaced
            state.has_lone_cr = True
        lines = list(io.StringIO(text, newline="\n"))
        # If each character is one byte, positions follow from the lengths of the lines.
        lengths = map(len, lines if len(text) == len(block.data) else io.BytesIO(block.data))
        ends = itertools.accumulate(lengths, initial=block.position)
        state.starts += itertools.islice(ends, len(lines))
        yield lines


@dataclass(frozen=True, kw_only=True)
class WriteCsv(WriteRows):
    """Writes CSV in Python's default dialect, but with LF as the line end."""

    suffix: ClassVar[str] = ".csv"
    delimiter: str = "comma"
    escapes: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        _delimiter(self.delimiter)

    def lines(self, rows: list[list[Any]]) -> list[str]:
        lines: list[str] = []
        # csv.writer quotes fields that contain a character of the line terminator. With "\r\n" it
        # quotes both CR and LF.
        writer = csv.writer(
            SimpleNamespace(write=lines.append),
            delimiter=_delimiter(self.delimiter),
            lineterminator="\r\n",
        )
        writer.writerows(rows)
        if self.escapes:
            lines = [_escaped(line) for line in lines]
        # Quote a row such as "sep=;", which would set the delimiter if it began the file.
        if lines and _FOR_EXCEL.fullmatch(lines[0][:-2]):
            lines[0] = self._in_quotes(rows[0], lambda _: True) + "\r\n"
        return [line[:-2] + "\n" for line in lines]

    def write_columns(self, columns: Sequence[Column]) -> bytes:
        escapes = {"\\": "\\\\", '"': '\\"'} if self.escapes else {'"': '""'}
        data = columnar.printing.csv_lines(columns, _delimiter(self.delimiter), escapes)
        if data.startswith(b"sep="):  # `lines` must quote what looks like Excel's delimiter line
            raise NeedsRows
        return data

    def header_line(self, names: list[Any]) -> str:
        """Format the header, quoting names with characters that could pass for a delimiter."""
        if self.delimiter == "comma" and any(_MISLEADING.search(str(name)) for name in names):
            return self._in_quotes(names, _MISLEADING.search) + "\n"
        return super().header_line(names)

    def _in_quotes(self, row: list[Any], is_chosen: Callable[[str], object]) -> str:
        """Format a row without a newline, also quoting the fields for which `is_chosen`."""
        texts = ("" if field is None else str(field) for field in row)
        line = _delimiter(self.delimiter).join(
            '"' + text.replace('"', '""') + '"'
            if is_chosen(text) or _SPECIAL.search(text)
            else text
            for text in texts
        )
        return _escaped(line) if self.escapes else line

    def reads_back(self) -> ReadFormat:
        # Name the delimiter explicitly if detection could be misled by the header.
        is_plain = not self.dicts and not any(sign in self.header for sign in ";\t|")
        return ReadCsv(
            pairs=self.keys,
            header=self.has_header,
            key_fields=self.key_fields,
            delimiter=None if self.delimiter == "comma" and is_plain else self.delimiter,
            escapes=self.escapes,
            errors=self.errors,
        )


def _first_lines(rows: list[Row]) -> Sequence[int]:
    """Return the index of each row's first line, followed by the total number of lines."""
    lines = (1 + sum(field.count("\n") for field in row) for row in rows)
    return list(itertools.accumulate(lines, initial=0))


# Quotes escaped by a backslash -------------------------------------------------------------------

_QUOTED = re.compile(r'"(?:[^"]|"")*"')
_INSIDE = re.compile(r'((?:[^"\\]+|\\.?|"")*)("?)', re.DOTALL)
_ESCAPE = re.compile(r'\\(["\\])')
_DOUBLED = {'"': '""', "\\": "\\"}


def _escaped(line: str) -> str:
    """Convert a row from Python's dialect to that of Spark."""
    return _QUOTED.sub(
        lambda match: '"' + match[0][1:-1].replace("\\", "\\\\").replace('""', '\\"') + '"', line
    )


def _with_doubled_quotes(lines: Iterable[str], delimiter: str, *, trim: bool) -> Iterator[str]:
    """Convert lines from Spark's dialect to that of Python."""
    opening = re.compile(f'(?:^|{re.escape(delimiter)}){" *" * trim}"')
    is_open = False
    for line in lines:
        if not is_open and '"' not in line:
            yield line
            continue
        done = []
        at = 0
        while at < len(line):
            if is_open:
                inside = _INSIDE.match(line, at)
                assert inside is not None  # the pattern matches the empty string
                done.append(_ESCAPE.sub(lambda escape: _DOUBLED[escape[1]], inside[1]) + inside[2])
                is_open = not inside[2]
                at = inside.end()
            else:
                start = opening.search(line, at)
                stop = start.end() if start else len(line)
                done.append(line[at:stop])
                is_open = start is not None
                at = stop
        yield "".join(done)


# Delimiters --------------------------------------------------------------------------------------


def _delimiter(option: str | None) -> str:
    delimiter = "," if option is None else NAMES.get(option, option)
    if len(delimiter) != 1 or delimiter in '"\r\n':
        raise ValueError(f"a delimiter is one character, or {', '.join(NAMES)}, not {option!r}")
    return delimiter


def _bad_row(part: Slice, position: int, reason: str, *, escapes: bool) -> BadRecord:
    remedy = "correct the row that begins here, or read the file with quotes=no if quotes are data"
    if not escapes:
        remedy += f", or {FOR_SPARK}"
    if "field larger" in reason:
        remedy = (
            "unless a closing quote is missing there, raise the limit in the job's source: "
            "csv.field_size_limit(16 << 20)"
        )
    elif part.file_bytes:
        remedy += "; a file with quoted fields of over 128 KiB may need split=no"
    return BadRecord(f"{place(part, position)}: {reason}; {remedy}")
