"""The format "json": each file is one JSON value (RFC 8259), however it is indented.

    read:     each element of an array is a record; any other value is one record. The key is the
              position in the file's text in UTF-8, without a byte-order mark.

An array is read element by element, so it need not fit in memory.

Many programs name files of JSON lines ".json" too. With lines=yes these are read as "jsonlines",
and may be split. They are recognized by having several lines, of which the first is a complete JSON
value, or else the second and third are. The first slice of any other file reads all of it. So if a
file's only line is an array, each element is a record, whereas "jsonlines" reads the whole array as
one record.
"""

import dataclasses
import itertools
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from mapreduce.data.formats.contract import BLOCK_PAIRS, Batch, TableBatch, shown
from mapreduce.data.formats.json.json_depth import is_deeper
from mapreduce.data.formats.json.json_lines import ReadJsonLines, Values, too_deep
from mapreduce.data.formats.ranges import HEAD_BYTES, Lookahead, bytes_from, whole_file
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import place
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

BATCH_BYTES = 1 << 20
_SPACE = " \t\r\n"
_NOT_SPACE = re.compile(f"[^{_SPACE}]")
_TOKEN_CHARACTERS = 16
"""The lookahead that suffices to tell a complete token from a truncated one, as 1e5 from 1."""
_DECODER = json.JSONDecoder()


@dataclass(frozen=True, kw_only=True)
class ReadJson(ReadJsonLines):
    """Reads each element of a file's JSON array, or its single value, as (position, value)."""

    lines: bool = False

    @property
    def splittable(self) -> bool:
        return self.lines and super().splittable

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        ahead = Lookahead(part, reader)
        if self._has_lines(part, ahead):
            yield from super().read(part, ahead)
        elif part.start == 0:
            yield from self.batches(part, self._elements(part, ahead))

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        ahead = Lookahead(part, reader)
        if self._has_lines(part, ahead):
            yield from super().read_tables(part, ahead)
        elif part.start == 0:
            yield from self.tables(whole_file(part.path), lambda _: self._elements(part, ahead))

    def _has_lines(self, part: Slice, ahead: Lookahead) -> bool:
        """Return whether the file is JSON lines. All slices with records get the same answer."""
        if not self.lines:
            return False
        # Decoding errors are ignored here, and reported when the records are read.
        lenient = dataclasses.replace(self, errors="replace")

        def text() -> Iterator[str]:
            for piece in lenient.text_of_file(part, ahead.from_beginning()):
                yield piece.replace("\r", "\n") if self.ends_with_cr else piece

        has_lines = _are_json_lines(text(), HEAD_BYTES)
        # Read long lines only in the first slice, or if a line begins in this slice.
        # Otherwise every slice of a one-line file would read the whole file.
        if has_lines is None and (part.start == 0 or next(self.blocks(part, ahead), None)):
            has_lines = _are_json_lines(text(), self.max_line_bytes)
        return bool(has_lines)

    def _elements(self, part: Slice, reader: Reader) -> Iterator[Values]:
        text = self.text_of_file(part, bytes_from(part, reader, 0))
        values: list[Any] = []
        positions: list[int] = []
        for value, position in _Parser(part, text, self.max_line_bytes, self.max_depth).records():
            if positions and (len(values) == BLOCK_PAIRS or position - positions[0] > BATCH_BYTES):
                yield values, positions
                values = []
                positions = []
            values.append(value)
            positions.append(position)
        if values:
            yield values, positions


def _are_json_lines(text: Iterator[str], max_bytes: int) -> bool | None:
    """Return whether a text is JSON lines, or None if a deciding line exceeds `max_bytes`."""
    lines = _FilledLines(text, max_bytes)
    if (first := lines.take()) is None:
        return None
    if lines.is_at_end():
        return not first.startswith("[")
    if not first.startswith(("[", "{")) or _is_complete(first):
        return True
    if first.rstrip() == "[":
        return False
    # The first line may be damaged. No document has two values without a comma between them.
    for _ in range(2):
        if (line := lines.take()) is None:
            return None
        if not _is_complete(line):
            return False
    return True


class _FilledLines:
    """Takes the non-blank lines of a text, without their leading white space."""

    def __init__(self, text: Iterator[str], max_bytes: int) -> None:
        self._text = text
        self._max_bytes = max_bytes
        self._rest = ""

    def is_at_end(self) -> bool:
        self._rest = self._rest.lstrip(_SPACE)
        while not self._rest and (piece := next(self._text, None)) is not None:
            self._rest = piece.lstrip(_SPACE)
        return not self._rest

    def take(self) -> str | None:
        """Return the next line, "" at the end, or None if the line is too long."""
        if self.is_at_end():
            return ""
        fragments = []
        size_bytes = 0
        for piece in itertools.chain([self._rest], self._text):
            fragment, newline, self._rest = piece.partition("\n")
            fragments.append(fragment)
            if (size_bytes := size_bytes + _size_bytes(fragment)) > self._max_bytes:
                return None
            if newline:
                break
        return "".join(fragments)


def _is_complete(line: str) -> bool:
    """Return whether a line parses as JSON on its own without a syntax error."""
    try:
        json.loads(line)
    except (ValueError, RecursionError) as error:
        return not isinstance(error, json.JSONDecodeError)
    return True


class _Parser:
    """An incremental JSON parser, which buffers little more than one record."""

    def __init__(self, part: Slice, text: Iterable[str], max_bytes: int, max_depth: int) -> None:
        self._part = part
        self._pieces = iter(text)
        self._max_bytes = max_bytes
        self._max_depth = max_depth
        self._text = ""
        self._at = 0
        """The index in `_text` of the first character that is not parsed yet."""
        self._position = 0
        """The byte offset in the file of the first unparsed character."""

    def records(self) -> Iterator[tuple[Any, int]]:
        """Yield (value, position) for each element of a top-level array, or the only value."""
        if self._take("["):
            yield from self._elements()
        elif self._next_character():
            yield self._value()
        if self._next_character():
            raise self._invalid(
                "more follows the file's value; if each line is a value, read it with the format "
                "jsonlines (`jq -c .` writes it so)"
            )

    def _elements(self) -> Iterator[tuple[Any, int]]:
        if self._take("]"):
            return
        yield self._value()
        while self._take(","):
            yield self._value()
        if not self._take("]"):
            raise self._invalid("Expecting ',' or ']'")

    def _value(self) -> tuple[Any, int]:
        self._next_character()
        value, end = self._decoded()
        position = self._position
        source = self._text[self._at : end]
        self._advance(end)
        if self._position - position > self._max_bytes:
            raise self._too_long(position)
        if len(source) > 2 * self._max_depth and is_deeper(_encoded(source), self._max_depth):
            raise too_deep(self._part, position, self._max_depth)
        return value, position

    def _decoded(self) -> tuple[Any, int]:
        """Parse the next value, reading more text if needed. Return it and its end index."""
        while True:
            safe_end = len(self._text) - _TOKEN_CHARACTERS
            try:
                value, end = _DECODER.raw_decode(self._text, self._at)
            except json.JSONDecodeError as error:
                may_be_cut = error.pos > safe_end or error.msg.startswith("Unterminated string")
                if not (may_be_cut and self._read_on()):
                    self._advance(error.pos)
                    raise self._invalid(error.msg.removesuffix(" at")) from None
            except RecursionError:
                raise too_deep(self._part, self._position, self._max_depth) from None
            except ValueError as error:  # a number with thousands of digits
                raise self._invalid(str(error)) from None
            else:
                if end <= safe_end or not self._read_on():
                    return value, end

    def _take(self, character: str) -> bool:
        """Skip `character` if it is the next one."""
        is_next = self._next_character() == character
        self._at += is_next
        self._position += is_next
        return is_next

    def _next_character(self) -> str:
        """Skip white space and peek at the next character, or "" at the end of the file."""
        while not (match := _NOT_SPACE.search(self._text, self._at)):
            self._advance(len(self._text))
            if not self._read_on():
                return ""
        self._position += match.start() - self._at
        self._at = match.start()
        return match[0]

    def _advance(self, end: int) -> None:
        is_ascii = self._text.isascii()  # takes constant time: Python stores a flag
        self._position += end - self._at if is_ascii else len(_encoded(self._text[self._at : end]))
        self._at = end

    def _read_on(self) -> bool:
        """Read more text into the buffer. Return False at the end of the file.

        The unparsed text is doubled each time, so that a large value is reparsed only a few
        times. But reading stops as soon as the text passes the limit for a value.
        """
        pieces = [self._text[self._at :]]
        size_bytes = _size_bytes(pieces[0])
        limit_bytes = self._max_bytes + 4 * _TOKEN_CHARACTERS  # up to four bytes per character
        if size_bytes > limit_bytes:
            raise self._too_long(self._position)
        wanted_bytes = min(2 * size_bytes, limit_bytes)
        for piece in self._pieces:
            pieces.append(piece)
            if (size_bytes := size_bytes + _size_bytes(piece)) > wanted_bytes:
                break
        if len(pieces) == 1:
            return False
        self._text = "".join(pieces)
        self._at = 0
        return True

    def _invalid(self, reason: str) -> BadRecord:
        rest = self._text[self._at : self._at + 40]
        context = (
            f"the text there is {shown(rest)}" if rest else "the file ends there: is it cut off?"
        )
        return BadRecord(f"{place(self._part, self._position)}: not JSON: {reason}; {context}")

    def _too_long(self, position: int) -> BadRecord:
        return BadRecord(
            f"{place(self._part, position)}: the JSON value is longer than the limit of "
            f"{self._max_bytes >> 20} MiB for one record: raise the option max_line_mib"
        )


def _size_bytes(text: str) -> int:
    return len(text if text.isascii() else _encoded(text))


def _encoded(text: str) -> bytes:
    return text.encode(UTF8, "replace")  # a surrogate escape becomes one byte, as in the file
