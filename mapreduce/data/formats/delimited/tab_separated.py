r"""The format "tsv": each row is a line with fields separated by tabs.

    file   = *(row end) [row]              end = LF / CR LF / CR CR LF
    row    = field *(TAB field)
    field  = *(character / "\t" / "\n" / "\r" / "\b" / "\f" / "\v" / "\\") / "\N"

The escapes are those of C; a field \N is None. Any other backslash is an ordinary character.
Sources: Linear TSV (dataprotocols.org/linear-tsv), which defines \t \n \r and \\, and the output of
PostgreSQL's COPY. COPY also reads octal and hexadecimal escapes but never writes them; we don't
read them.

Escapes are decoded with escapes=yes and in a job's output, and are ordinary text with escapes=no.
Otherwise a file that contains one is refused, because old\new may also be a path.

Quotes are ordinary characters with escapes=yes and in a job's output. Otherwise a file that shows
that it quotes its fields (`tab_dialects`) is read as "csv" is.

A row with a single empty field is written as a blank line, which is a row only with blank=yes
and in the output of a job.
"""

import dataclasses
import functools
import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats.contract import ReadFormat, shown
from mapreduce.data.formats.delimited.comma_separated import ReadCsv
from mapreduce.data.formats.delimited.formulas import WITH_BARE_QUOTES, FormulaPattern
from mapreduce.data.formats.delimited.headers import Row
from mapreduce.data.formats.delimited.row_writing import WriteRows
from mapreduce.data.formats.delimited.rows import ReadRows, Rows, is_named_like_output
from mapreduce.data.formats.delimited.tab_checking import OtherDialect, QuotedBlock, TabFile
from mapreduce.data.formats.delimited.tab_dialects import Evidence
from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

_NONE = r"\N"
_WRITTEN = {r"\\": "\\", r"\t": "\t", r"\n": "\n", r"\r": "\r"}
"""The escapes that we write. The backslash is first because columns apply them in order."""
_READ = {**_WRITTEN, r"\b": "\b", r"\f": "\f", r"\v": "\v"}
_ESCAPE = re.compile(r"\\[tnrbfv\\]")
_ESCAPE_OR_NONE = re.compile(rb"\\(?:[tnrbfv\\]|N(?<![^\t\n]\\N)(?![^\t\r\n]))")
_NONE_FIELD = re.compile(rb"\\N(?<![^\t\n]\\N)(?![^\t\r\n])")
_ESCAPE_OF = {character: text for text, character in _WRITTEN.items()}
_ESCAPES = str.maketrans(_ESCAPE_OF)


@dataclass(frozen=True, kw_only=True)
class ReadTsv(ReadRows):
    """Reads each TSV row as (byte offset, fields)."""

    escapes: bool | None = None
    blank: bool = False

    @property
    def keeps_blanks(self) -> bool:
        return self.blank

    def as_written(self) -> Self:
        escapes = self.escapes is not False
        return dataclasses.replace(super().as_written(), escapes=escapes, blank=True)

    @property
    def _with_quotes(self) -> ReadCsv:
        return ReadCsv(header=self.header, delimiter="tab", trim=self.trim)

    def check_padding(self, part: Slice, rows: list[Row]) -> None:
        if all(len(row) <= 1 for row in rows):  # a single tab confirms the format
            super().check_padding(part, rows)

    def _content(self, part: Slice, reader: Reader, top: int) -> Iterator[TextBlock]:
        blocks = super()._content(part, reader, top)
        if not (self.escapes or part.is_output):
            file = TabFile(part, reader, functools.partial(self._blocks_from, top=top))
            evidence = Evidence(has_header=self.header_line > 0)
            evidence.predates_version_6 = part.predates_version_6
            evidence.may_be_literal = self.blank or is_named_like_output(part)
            doubts = self.escapes is None and not part.is_literal
            blocks = file.checked(blocks, evidence, lambda block: doubts and _escape_in(block))
            if doubts:
                blocks = map(self._without_escapes, blocks)
        try:
            yield from blocks
        except OtherDialect as error:
            raise self._other_dialect(part, str(error)) from None

    def _without_escapes(self, block: TextBlock) -> TextBlock:
        """Return the block, or raise `BadRecord` if it contains what may be an escape."""
        if not (escape := _escape_in(block)):
            return block
        data = escape.string
        start = max(data.rfind(end, 0, escape.start()) for end in (b"\t", b"\n")) + 1
        field = re.split(rb"[\t\r\n]", data[start:], maxsplit=1)[0].decode(errors="replace")
        raise BadRecord(
            f"the backslash in the field {shown(field)} of {block.part.path!r} may begin an "
            f"escape: read the file with {self.advice(block.part, escapes='no')} to keep its "
            f"backslashes, or with {self.advice(block.part, escapes='yes')} if a database or a job "
            "wrote it"
        )

    def _other_dialect(self, part: Slice, sign: str) -> BadRecord:
        quoted = self.advice(part, "csv", delimiter="tab")
        if self.escapes is None:
            plain = self.advice(part, escapes="yes")
        else:
            plain = self.advice(part, "csv", delimiter="tab", quotes="no")
        return BadRecord(
            f"{part.path!r} seems to be saved by pandas or a spreadsheet, as {sign}: read it with "
            f"{quoted}, or with {plain} if a database or a job wrote it"
        )

    @property
    def separator(self) -> str:
        return "\t"

    def sample(self, lines: list[str]) -> dict[int, Row]:
        evidence = Evidence(has_header=self.header_line > 0)
        evidence.add("\n".join(lines).encode())
        if evidence.sign and not self.escapes:
            return self._with_quotes.sample(lines)
        return {at: line.split("\t") if line else [] for at, line in enumerate(lines)}

    def end_of_rows(self, block: TextBlock) -> int:
        if type(block) is QuotedBlock:
            return self._with_quotes.end_of_rows(block)
        return super().end_of_rows(block)

    def parse_block(self, block: TextBlock, names: Row, read_names: Row) -> Any:
        from mapreduce.data.formats.arrow import csv_blocks  # pyarrow is optional

        if type(block) is QuotedBlock:
            return self._with_quotes.parse_block(block, names, read_names)
        if not (table := super().parse_block(block, names, read_names)):
            return None
        if self.blank and len(table) != block.data.count(b"\n"):
            return None
        has_escapes = self.escapes is not False and b"\\" in block.data
        return csv_blocks.unescape(table, _unescaped) if has_escapes else table

    def rows(self, part: Slice, blocks: Iterable[TextBlock]) -> Iterator[Rows]:
        for kind, run in itertools.groupby(blocks, type):
            parse = self._with_quotes.rows if kind is QuotedBlock else self._split
            yield from parse(part, run)

    def _split(self, part: Slice, blocks: Iterable[TextBlock]) -> Iterator[Rows]:
        for block in blocks:
            lines = block.lines()
            texts = lines.texts
            positions = list(lines.positions())[: len(lines.texts)]
            if b"\r\r\n" in block.data:
                texts = [text.removesuffix("\r") for text in texts]
            rows: list[Any] = [line.split("\t") for line in texts if line or self.blank]
            if len(rows) != len(texts):
                positions = [at for at, line in zip(positions, texts) if line]
            if self.escapes is not False and b"\\" in block.data:
                rows = [[_unescaped(field) for field in row] for row in rows]
            yield rows, positions


@dataclass(frozen=True, kw_only=True)
class WriteTsv(WriteRows):
    """Writes rows as tab-separated fields with backslash escapes."""

    suffix: ClassVar[str] = ".tsv"
    formula_pattern: ClassVar[FormulaPattern] = WITH_BARE_QUOTES

    def lines(self, rows: list[list[Any]]) -> list[str]:
        lines = ["\t".join([str(field) for field in row]) + "\n" for row in rows]
        if _needs_escapes("".join(lines), rows):
            lines = ["\t".join([_escaped(field) for field in row]) + "\n" for row in rows]
        return lines

    def write_columns(self, columns: Sequence[Column]) -> bytes:
        return columnar.printing.tsv_lines(columns, _ESCAPE_OF, _NONE)

    def reads_back(self) -> ReadFormat:
        return ReadTsv(
            pairs=self.keys,
            header=self.has_header,
            key_fields=self.key_fields,
            escapes=True,
            blank=not self.keys,
            errors=self.errors,
        )


def _escape_in(block: TextBlock) -> re.Match[bytes] | None:
    r"""Find what may be an escape. In a quoted file, only a bare field \N is suspected."""
    pattern = _NONE_FIELD if type(block) is QuotedBlock else _ESCAPE_OR_NONE
    return pattern.search(block.utf8()) if b"\\" in block.data else None


def _unescaped(field: str) -> str | None:
    if "\\" not in field:
        return field
    if field == _NONE:
        return None
    return _ESCAPE.sub(lambda escape: _READ[escape[0]], field)


def _needs_escapes(text: str, rows: list[list[Any]]) -> bool:
    """Return whether any field is None or contains a backslash, CR, tab or newline."""
    return (
        "\\" in text
        or "\r" in text
        or text.count("\n") != len(rows)
        or text.count("\t") != sum(map(len, rows)) - len(rows)
        or type(None) in set(map(type, itertools.chain.from_iterable(rows)))
    )


def _escaped(field: Any) -> str:
    if field is None:
        return _NONE
    return str(field).translate(_ESCAPES)
