"""Lines of text: the formats "text" and "pairs".

    file  = *(line end) [line]
    end   = LF / CR LF

`mapreduce.data.formats.text.textfile` opens the files and handles their encodings.

    text   key: the position of the line in its file in bytes; value: the line as text, or as bytes
           with bytes=yes.
    pairs  reads the output format "text": key and value are strings, separated by the first TAB. A
           line without a TAB is a key with an empty value. separator=, sets another separator;
           a key or value that equals none=TEXT is None; with key_fields=N the key is a tuple of the
           first N fields.
"""

import functools
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.formats.contract import Batch, TableBatch, shown
from mapreduce.data.formats.separators import alternates, check_key_fields, separator
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import LineFormat, TextBlock, ends_with_cr, place
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord


@dataclass(frozen=True, kw_only=True)
class ReadText(LineFormat):
    """Reads each line as (byte offset, line)."""

    bytes: bool = False

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        for block in self.blocks(part, reader):
            if self.bytes:
                yield LineBatch(block.utf8(), block.positions)
            else:
                lines = block.lines()
                yield Batch(lines.texts, lines.positions)

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        """Read a slice as Arrow tables with the columns `position` and `line`."""
        from mapreduce.data.formats.arrow.tables import table_of_lines

        for block in self.blocks(part, reader):
            yield table_of_lines(block, as_bytes=self.bytes)


@dataclass(frozen=True, kw_only=True)
class ReadPairs(LineFormat):
    """Reads each line as (key, value), split at the first tab or other separator."""

    separator: str = "tab"
    none: str | None = None
    key_fields: int = 1

    def __post_init__(self) -> None:
        super().__post_init__()
        separator(self.separator)
        check_key_fields(self.key_fields)

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        between = separator(self.separator)
        for block in self.blocks(part, reader):
            is_one_line = block.position == 0 and b"\n" not in block.data
            if is_one_line and _PAIRS_WITH_CR.search(block.data):
                raise ends_with_cr(part)
            if self.key_fields == 1 and self.none is None and _has_plain_pairs(block, between):
                fields = block.text().replace("\n", between).split(between)
                yield Batch(fields[1::2], fields[:-1:2].__iter__)
                continue
            pairs: list[Any]
            if self.key_fields == 1:
                pairs = [line.partition(between)[::2] for line in block.lines().texts]
            else:
                pairs = _with_tuple_keys(block, between, self.key_fields)
            yield Batch(pairs if self.none is None else _with_none(pairs, self.none))


_PAIRS_WITH_CR = re.compile(rb"\t[^\r]*\r[^\r\t]+\t")
"""Matches two tab-separated pairs with a lone CR between them, a sign of old Mac line ends."""


def _has_plain_pairs(block: TextBlock, between: str) -> bool:
    """Return whether every line contains exactly one separator and ends with a plain LF.

    Such a block can be split in one call, which is three times as fast as line by line.
    """
    if block.encoding != UTF8 or len(between.encode()) > 1 or b"\r" in block.data:
        return False
    return block.data.endswith(b"\n") and alternates(block.data, between.encode())


def _with_tuple_keys(block: TextBlock, between: str, count: int) -> list[Pair]:
    lines = block.lines()
    rows = [line.split(between, count) for line in lines.texts]
    if min(map(len, rows), default=count) < count:
        fields, position = next(row for row in zip(rows, lines.positions()) if len(row[0]) < count)
        raise BadRecord(
            f"{place(block.part, position)}: the line has {len(fields)} of the {count} fields of "
            f"the key: {shown(between.join(fields))}"
        )
    return [(tuple(fields[:count]), "".join(fields[count:])) for fields in rows]


def _with_none(pairs: list[Any], none: str) -> list[Pair]:
    def value(field: Any) -> Any:
        if isinstance(field, tuple):
            return tuple(map(value, field))
        return None if field == none else field

    return list(map(value, pairs))


# Bytes -------------------------------------------------------------------------------------------


class LineBatch(Batch):
    """Lines as bytes, without line ends. The text is split into records only when they are read.

    >>> list(LineBatch(b"to\\r\\nbe\\n", lambda: iter([10, 14])).pairs)
    [(10, b'to'), (14, b'be')]
    >>> LineBatch(b"to\\r\\nbe", lambda: iter([0, 4])).take_text()
    b'to\\nbe\\n'
    """

    __slots__ = ("_text",)

    def __init__(self, lines: bytes, positions: Callable[[], Iterable[int]]) -> None:
        text = lines.replace(b"\r\n", b"\n") if b"\r" in lines else lines
        self._text = text if text.endswith(b"\n") else text + b"\n"
        super().__init__(_LazyLines(self._text), positions)

    def take_text(self) -> bytes:
        """Consume the batch, and return all its lines as one byte string with newlines."""
        self._unread = iter(())
        return self._text


class _LazyLines(Sequence[bytes]):
    """The lines of a byte string, without newlines, which are split on first access."""

    def __init__(self, text: bytes) -> None:
        self._text = text

    @functools.cached_property
    def _lines(self) -> list[bytes]:
        return self._text[:-1].split(b"\n")

    def __len__(self) -> int:
        return self._text.count(b"\n")

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._lines)

    def __getitem__(self, index: Any) -> Any:
        return self._lines[index]
