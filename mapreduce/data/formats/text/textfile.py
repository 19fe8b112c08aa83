"""Opens text files. Only this module handles encodings, byte-order marks and line ends.

`TextFormat` is the base of all text formats. It returns blocks of complete lines, from which the
formats make records:

    for block in self.blocks(part, reader):
        block.text()         all lines with their newlines, as text
        block.lines()        each line without its end, as text, and its position
        block.utf8()         all lines with their newlines, as bytes in UTF-8

A line ends with a newline (LF) or with CR LF; a lone CR is data. The last line needs no end.
"""

import functools
import itertools
import operator
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Literal, NamedTuple

from mapreduce.data.codecs import PARQUET_MAGIC, codec_of, packed_as, peek
from mapreduce.data.formats.contract import Errors, ReadFormat
from mapreduce.data.formats.ranges import bytes_after, whole_file
from mapreduce.data.formats.text import encodings
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

Advice = Callable[[], str] | None


@dataclass(frozen=True, kw_only=True)
class TextFormat(ReadFormat):
    """Base of all text formats."""

    errors: Errors = "strict"
    encoding: str = UTF8

    def __post_init__(self) -> None:
        encodings.canonical_name(self.encoding)

    @property
    def splittable(self) -> bool:
        return encodings.has_plain_newlines(encodings.canonical_name(self.encoding))

    @property
    def ends_with_cr(self) -> bool:
        """True if lines end with CR alone."""
        return False

    @property
    def max_line_bytes(self) -> int:
        """The maximum length of a line in bytes, excluding its newline."""
        return sys.maxsize

    def blocks(self, part: Slice, reader: Reader) -> Iterator["TextBlock"]:
        """Yield the complete lines that begin in a slice, in large blocks.

        Raises `BadRecord` for a line that is too long, and if the file must be converted to UTF-8
        first and has invalid bytes.
        """
        opened = _open_slice(part, reader, encodings.canonical_name(self.encoding), self.errors)
        if self.ends_with_cr:
            opened = opened._replace(
                blocks=_with_newlines(opened.blocks), reader=_CrReader(opened.reader)
            )
        line_blocks = _read_line_blocks(opened, self.max_line_bytes)
        advice = functools.partial(self.encoding_advice, part)
        for position, data in _without_mark(line_blocks, opened.mark_bytes):
            yield TextBlock(part, position, data, opened.encoding, self.errors, advice)

    def encoding_advice(self, part: Slice) -> str:
        """Return this format with another encoding, for an error message, or ""."""
        return ""

    def text_of_file(self, part: Slice, blocks: Iterator[bytes]) -> Iterator[str]:
        """Decode the `blocks` of a whole file into strings, which may end in mid-line."""
        first, blocks = peek(blocks, _BEGINNING_BYTES)
        encoding = _detect_mark(part, first)[0] or encodings.canonical_name(self.encoding)
        return encodings.as_text(blocks, encoding, self.errors, functools.partial(place, part))


@dataclass(frozen=True, kw_only=True)
class LineFormat(TextFormat):
    """Base of text formats whose records consist of lines."""

    ends: Literal["lf", "cr"] = "lf"
    max_line_mib: int = 256
    """The maximum line length, which keeps a file without newlines from filling the memory."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.max_line_mib < 1:
            raise ValueError(f"max_line_mib is at least 1, not {self.max_line_mib}")

    @property
    def max_line_bytes(self) -> int:
        return self.max_line_mib << 20

    @property
    def ends_with_cr(self) -> bool:
        return self.ends == "cr"


class Lines(NamedTuple):
    """The lines of a block."""

    texts: list[str]
    positions: Callable[[], Iterator[int]]
    """Computes the position of each line in the file."""


class TextBlock(NamedTuple):
    """Complete lines of a file. Every block ends with a newline, except the last one of a file."""

    part: Slice
    position: int
    """The byte offset of the block's first line. Offsets count the file's byte-order mark."""
    data: bytes
    """The encoded lines."""
    encoding: str
    errors: Errors
    encoding_advice: Advice = None

    def text(self) -> str:
        """Decode the block into one string. Raises `BadRecord` for invalid bytes."""
        if self.encoding != UTF8 and self.errors != "strict":
            # Line by line, so that an invalid character can't swallow the newline after it.
            lines = self.data.split(b"\n")
            return "\n".join(line.decode(self.encoding, self.errors) for line in lines)
        advice = self.encoding_advice
        return decode(self.part, self.position, self.data, self.encoding, self.errors, advice)

    def utf8(self) -> bytes:
        """Return the block as UTF-8. A file that is already in UTF-8 is not validated."""
        return self.data if self.encoding == UTF8 else self.text().encode(UTF8, self.errors)

    def lines(self) -> Lines:
        """Decode the block and split it into lines, without their line ends."""
        text = self.text()
        has_cr = "\r" in text
        lines = (text.replace("\r\n", "\n") if has_cr else text).split("\n")
        if not lines[-1]:
            lines.pop()

        def positions() -> Iterator[int]:
            # If each character is one byte, positions follow from the lengths of the lines.
            simple = not has_cr and len(text) == len(self.data)
            return _starts(self.position, lines) if simple else self.positions()

        return Lines(lines, positions)

    def positions(self) -> Iterator[int]:
        """Return the byte offset of each line, followed by the end of the last line."""
        return _starts(self.position, self.data.split(b"\n"))


def _starts(position: int, lines: list[str] | list[bytes]) -> Iterator[int]:
    with_newlines = map(operator.add, map(len, lines), itertools.repeat(1))
    return itertools.accumulate(with_newlines, initial=position)


def decode(
    part: Slice, position: int, data: bytes, encoding: str, errors: Errors, advice: Advice = None
) -> str:
    """Decode the bytes at `position`. Raises `BadRecord` for invalid bytes."""
    try:
        return data.decode(encoding, errors)
    except UnicodeDecodeError as error:
        where = place(part, position + error.start)
        raise encodings.not_text(where, encoding, error, position, advice and advice()) from None


def place(part: Slice, position: int) -> str:
    """Format a file name and byte offset for an error message."""
    in_content = " of its content" if codec_of(file_name(part.path)) else ""
    return f"{part.path!r}, byte {position:,}{in_content}"


def ends_with_cr(part: Slice) -> BadRecord:
    """Return the error for a file whose lines end with CR alone, and so appear as one line."""
    return BadRecord(
        f"the lines of {part.path!r} end with CR alone, as old Mac programs write them: "
        "read it with the option ends=cr"
    )


# Opening -----------------------------------------------------------------------------------------

_BEGINNING_BYTES = max(encodings.MARK_BYTES, len(PARQUET_MAGIC))
NO_ZERO_BYTES = 16 << 10
"""How many bytes without a zero byte show that a slice is not in UTF-16 or UTF-32.

Those encodings have a zero byte in each space, digit and newline. The test saves an extra
read of the byte-order mark at the start of the file.
"""


class _OpenSlice(NamedTuple):
    """An opened slice, in an encoding where every LF is a newline. `blocks` begin at `start`."""

    part: Slice
    reader: Reader
    start: int
    blocks: Iterator[bytes]
    encoding: str = UTF8
    mark_bytes: int = 0


def _open_slice(part: Slice, reader: Reader, encoding: str, errors: Errors) -> _OpenSlice:
    # The byte before the slice shows whether a line begins exactly at its start.
    start = part.start if part.starts_record else part.start - 1
    first, blocks = peek(reader.read(part, start, part.stop), _BEGINNING_BYTES)
    mark_bytes = 0
    if part.start == 0:
        if part.splittable and part.stop < _BEGINNING_BYTES:
            first += b"".join(reader.read(part, part.stop, _BEGINNING_BYTES))
        detected, mark_bytes = _detect_mark(part, first)
        encoding = detected or encoding
    elif encoding != UTF8 or b"\0" in first or len(first) < NO_ZERO_BYTES:
        detected, _ = _detect_mark(part, b"".join(reader.read(part, 0, _BEGINNING_BYTES)))
        encoding = detected or encoding
    if encodings.has_plain_newlines(encoding):
        return _OpenSlice(part, reader, start, blocks, encoding, mark_bytes)
    if part.start > 0:  # this encoding can't be split, so the first slice reads the whole file
        return _OpenSlice(part, reader, start, iter(()))
    if part.splittable:
        blocks = itertools.chain(blocks, reader.read(part, part.stop, sys.maxsize))
    content = encodings.as_utf8(blocks, encoding, errors, functools.partial(place, part))
    return _OpenSlice(whole_file(part.path), reader, 0, content)


def _detect_mark(part: Slice, beginning: bytes) -> tuple[str | None, int]:
    """Detect a byte order mark. Raises `BadRecord` for the beginning of a binary format."""
    if beginning.startswith(PARQUET_MAGIC):
        raise BadRecord(
            f"{part.path!r} is not text but a Parquet file: read it with the input format parquet "
            "(--input-format parquet)"
        )
    if end := packed_as(beginning):
        excel = " (save an Excel table as CSV)" if end == ".zip" else ""
        raise BadRecord(
            f"{part.path!r} is not text but has the content of a {end} file: rename it so that "
            f"its name ends with {end}, and it will be unpacked{excel}"
        )
    return encodings.detect_mark(beginning)


def _without_mark(
    blocks: Iterator[tuple[int, bytes]], mark_bytes: int
) -> Iterator[tuple[int, bytes]]:
    """Remove the byte-order mark from a stream of (position, block).

    The first line becomes a block of its own, so that the other lines keep their positions.
    """
    if mark_bytes:
        position, data = next(blocks)
        cut = data.find(b"\n") + 1 or len(data)
        if cut > mark_bytes:
            yield position, data[mark_bytes:cut]
        if cut < len(data):
            yield position + cut, data[cut:]
    yield from blocks


class _CrReader:
    """A reader that replaces each CR with a newline."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        return _with_newlines(self._reader.read(part, start, stop))


def _with_newlines(blocks: Iterator[bytes]) -> Iterator[bytes]:
    return (block.replace(b"\r", b"\n") for block in blocks)


# Lines -------------------------------------------------------------------------------------------


def _read_line_blocks(opened: _OpenSlice, max_line_bytes: int) -> Iterator[tuple[int, bytes]]:
    """Yield (position, block) for the complete lines that begin in a slice.

    Every block ends with a newline, except the last block of a file.
    """
    part = opened.part
    position = opened.start
    blocks = opened.blocks
    if not part.starts_record:
        position, blocks = _skip_line(position, blocks)
    unfinished: list[bytes] = []
    length = _LineLength(part, position, max_line_bytes)
    for block in map(length.check, blocks):
        cut = block.rfind(b"\n") + 1
        if cut:
            lines = b"".join([*unfinished, block[:cut]])
            yield position, lines
            position += len(lines)
            unfinished = []
        if cut < len(block):
            unfinished.append(block[cut:])
    if unfinished:
        unfinished += map(length.check, _read_end_of_line(part, opened.reader))
        yield position, b"".join(unfinished)


class _LineLength:
    """Enforces the line length limit on a stream of blocks that begins a line at `position`."""

    def __init__(self, part: Slice, position: int, max_bytes: int) -> None:
        self._part = part
        self._max_bytes = max_bytes
        self._block_start = self._line_start = position

    def check(self, block: bytes) -> bytes:
        """Return `block` unchanged, or raise `BadRecord` if it makes a line too long."""
        start = self._line_start - self._block_start  # negative if the line began earlier
        while cut := block.rfind(b"\n", max(start, 0), start + self._max_bytes + 1) + 1:
            start = cut
        self._line_start = self._block_start + start
        self._block_start += len(block)
        if len(block) - start > self._max_bytes:
            raise BadRecord(
                f"{place(self._part, self._line_start)}: the line is longer than the limit of "
                f"{self._max_bytes >> 20} MiB: check the input format, or raise its option "
                "max_line_mib"
            )
        return block


def _skip_line(position: int, blocks: Iterator[bytes]) -> tuple[int, Iterator[bytes]]:
    """Skip past the first newline, and return the new position and the remaining blocks."""
    for block in blocks:
        cut = block.find(b"\n") + 1
        if cut:
            return position + cut, itertools.chain([block[cut:]], blocks)
        position += len(block)
    return position, iter(())


def _read_end_of_line(part: Slice, reader: Reader) -> Iterator[bytes]:
    """Yield the bytes after the slice, up to the next newline or the end of the file."""
    for block in bytes_after(part, reader, part.stop):
        cut = block.find(b"\n") + 1
        yield block[:cut] if cut else block
        if cut:
            return
