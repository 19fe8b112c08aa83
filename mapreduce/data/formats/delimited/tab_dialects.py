r"""Tells the two kinds of tab-separated files apart.

    the value       escaped: databases, "tsv"       quoted: pandas, spreadsheets
    5" wide         5" wide                         "5"" wide"
    C:\new          C:\\new                         C:\new

A file does not say which kind it is, and many could be both. "tsv" reads it as escaped, unless that
changes a value and the file has the signs of the other kind. Then it is refused, never guessed.

A single line anywhere in the file can refute these signs. So a task that finds them in its slice
looks through the whole file before it refuses.
"""

import re
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator

import msgspec

from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.ranges import BlocksReader, bytes_after, whole_file
from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Reader, Slice

NEARBY_BYTES = 16 << 20
"""How far a task looks beyond its slice for the other half of a sign."""
WINDOW_BYTES = 128 << 10
"""The size of each read beyond a slice."""
_SHOWN_BYTES = 200

_QUOTED = re.compile(rb'"(?<![^\t\n]")((?:[^"]++|"")*+)(?:"(?=\t|\r*\n|\Z)|(\Z))')
"""Matches a quoted field. The second group is set if the data ends inside the field."""
_NEEDS_QUOTES = re.compile(rb'["\t\r\n,]|\A\Z')
"""Matches field content that a writer would quote. Spreadsheets quote commas even in TSV."""
_WORD = re.compile(rb"[A-DF-Za-df-z\x80-\xff]")
"""Matches a letter, except E, which can occur in numbers."""
_ESCAPE = re.compile(rb"\\[tnrbfv\\]")
_NONE = re.compile(rb"\\N(?<![^\t\n]\\N)(?![^\t\r\n])")
_PATH = re.compile(rb":(?<=\b[A-Z]:)\\[tnrbfv][a-z]")
_BEFORE_CRLF = re.compile(rb"\\[^\\\n]*+(?<=\r)\n")
"""Matches the last backslash of a line that ends with CR LF."""


class OtherDialect(Exception):
    """The file seems to be quoted rather than escaped. The message names the sign."""


class TabFile:
    """Reads the lines in and around a slice. `lines_of` returns the lines of any slice."""

    def __init__(
        self, part: Slice, reader: Reader, lines_of: Callable[[Slice, Reader], Iterator[TextBlock]]
    ) -> None:
        self.part = part
        self._reader = reader
        self._lines_of = lines_of

    def whole(self) -> Iterator[bytes]:
        content = BlocksReader(bytes_after(self.part, self._reader, 0))
        return (block.utf8() for block in self._lines_of(whole_file(self.part.path), content))

    def after(self, end: int) -> Iterator[bytes]:
        """Yield the nearby lines after the slice, whose last line ends at offset `end`."""
        stop = end + NEARBY_BYTES
        while end < stop and (blocks := self._window(end, end + WINDOW_BYTES)):
            yield b"".join(block.utf8() for block in blocks)
            end = blocks[-1].position + len(blocks[-1].data)

    def before(self) -> Iterator[bytes]:
        """Yield the nearby lines before the slice in windows, the nearest window first."""
        for stop in range(self.part.start, max(0, self.part.start - NEARBY_BYTES), -WINDOW_BYTES):
            yield b"".join(b.utf8() for b in self._window(max(0, stop - WINDOW_BYTES), stop))

    def _window(self, start: int, stop: int) -> list[TextBlock]:
        window = msgspec.structs.replace(self.part, start=start, stop=stop, starts_record=not start)
        return list(self._lines_of(window, self._reader))


class Evidence(ABC):
    """Collects one kind of evidence from blocks of lines that a file is quoted, not escaped."""

    def __init__(self, *, sees_whole_file: bool) -> None:
        self._sees_whole_file = sees_whole_file
        self.is_refuted = False
        """True if a line shows that the file is escaped. No further lines are needed then."""

    @abstractmethod
    def add(self, data: bytes) -> None:
        """Inspect the next lines."""

    @abstractmethod
    def complete(self, file: TabFile, end: int) -> None:
        """Inspect nearby lines if the slice, which ends at offset `end`, contains half a sign."""

    @property
    @abstractmethod
    def sign(self) -> str:
        """The reason to refuse the lines so far, or ""."""


class Quotes(Evidence):
    """Looks for a field that a CSV-style writer has quoted. Any other quote refutes this."""

    def __init__(self, *, sees_whole_file: bool) -> None:
        super().__init__(sees_whole_file=sees_whole_file)
        self._open_field = b""
        """The abridged beginning of a quoted field that continues in the next block."""
        self._has_unquoted_words = False
        self._tab_counts: set[int] = set()
        self._any_field = self._needed_field = self._spanning_field = b""

    def add(self, data: bytes) -> None:
        if not self._open_field and b'"' not in data:
            # A slice saves this search, because its signs are checked against the whole file.
            if self._sees_whole_file:
                self._note_words(data)
            return
        continued = self._open_field + data
        self._open_field = b""
        unquoted = _QUOTED.sub(b"", continued)
        if b'"' in unquoted:
            self.is_refuted = True
            return
        self._note_words(unquoted)
        self._tab_counts.update(line.count(b"\t") for line in data.splitlines() if line)
        for field in _QUOTED.finditer(continued):
            text = field[1]
            if field[2] is not None:
                beginning = text[:_SHOWN_BYTES].rstrip(b'"\n')
                lost_tab = b"\t" if b"\t" in text and b"\t" not in beginning else b""
                self._open_field = b'"' + beginning + lost_tab + b"\n"
            elif b"\t" in text and b"\n" in text:
                self._spanning_field = self._spanning_field or field[0]
            elif _NEEDS_QUOTES.search(text):
                self._needed_field = self._needed_field or field[0]
            else:
                self._any_field = self._any_field or field[0]

    def _note_words(self, unquoted: bytes) -> None:
        self._has_unquoted_words = self._has_unquoted_words or bool(_WORD.search(unquoted))

    def complete(self, file: TabFile, end: int) -> None:
        following = file.after(end)
        while self._open_field and (data := next(following, b"")):
            # The first line with an odd number of quotes closes the field.
            lines = data.split(b"\n")
            last = next((at for at, line in enumerate(lines) if line.count(b'"') % 2), None)
            self.add(data if last is None else b"\n".join(lines[: last + 1]) + b"\n")

    @property
    def sign(self) -> str:
        # Stray quotes in different rows of a grid, as in a word count, can look like one field.
        is_grid = len(self._tab_counts) == 1
        field = (
            (b"" if self._has_unquoted_words else self._any_field)
            or self._needed_field
            or (b"" if is_grid else self._spanning_field)
        )
        return f"the field {_shown(field)} is in quotes" if field and not self.is_refuted else ""


class Backslashes(Evidence):
    r"""Looks for a backslash that resembles an escape, in a file that has plain backslashes.

    Programs that write escapes double each plain backslash, end lines with LF, and write \N for
    None. So a field \N refutes this.
    """

    def __init__(self, *, sees_whole_file: bool) -> None:
        super().__init__(sees_whole_file=sees_whole_file)
        self._has_plain_backslashes = False
        self._field_with_escape = b""

    def add(self, data: bytes) -> None:
        if b"\\" not in data:
            return
        if _NONE.search(data):
            self.is_refuted = True
            return
        path = _PATH.search(data)
        has_crlf = b"\r" in data and _BEFORE_CRLF.search(data)
        if path or has_crlf or b"\\" in _ESCAPE.sub(b"", data):
            self._has_plain_backslashes = True
        if escape := path or _ESCAPE.search(data):
            self._field_with_escape = _field_at(data, escape.start())

    def complete(self, file: TabFile, end: int) -> None:
        # The nearest backslashes suffice: if they are plain too, their own slice looks further.
        for nearby in (file.after(end), file.before()):
            if self._has_plain_backslashes and not self._field_with_escape:
                self.add(next((data for data in nearby if b"\\" in data), b""))

    @property
    def sign(self) -> str:
        if self.is_refuted or not (self._has_plain_backslashes and self._field_with_escape):
            return ""
        return f"a backslash in {_shown(self._field_with_escape)} may be literal"


def checked(
    blocks: Iterator[TextBlock], file: TabFile, kind: type[Evidence]
) -> Iterator[TextBlock]:
    """Yield a slice's blocks, or raise `OtherDialect` before the first that would be misread."""
    if file.part.splittable:
        return _checked_slice(blocks, file, kind)
    return _checked_stream(blocks, kind(sees_whole_file=True))


def _checked_slice(
    blocks: Iterator[TextBlock], file: TabFile, kind: type[Evidence]
) -> Iterator[TextBlock]:
    evidence = kind(sees_whole_file=False)
    end = 0
    for block in blocks:
        evidence.add(block.utf8())
        if evidence.sign:
            _check_file(file.whole(), kind)
        yield block
        if evidence.sign or evidence.is_refuted:
            yield from blocks
            return
        end = block.position + len(block.data)
    evidence.complete(file, end)
    if evidence.sign:
        _check_file(file.whole(), kind)


def _check_file(content: Iterable[bytes], kind: type[Evidence]) -> None:
    evidence = kind(sees_whole_file=True)
    for data in content:
        evidence.add(data)
        if evidence.is_refuted:
            return
    if evidence.sign:
        raise OtherDialect(evidence.sign)


def _checked_stream(blocks: Iterator[TextBlock], evidence: Evidence) -> Iterator[TextBlock]:
    """Check a file that can be read only once, such as a member of an archive."""
    for block in blocks:
        evidence.add(block.utf8())
        yield from _held_until_refuted(block, blocks, evidence) if evidence.sign else [block]
        if evidence.is_refuted:
            yield from blocks


def _held_until_refuted(
    first: TextBlock, blocks: Iterator[TextBlock], evidence: Evidence
) -> Iterator[TextBlock]:
    """Read on into a temporary file until the sign is gone, and then yield the blocks."""
    extents = []
    with tempfile.TemporaryFile() as held:
        while evidence.sign:
            if (block := next(blocks, None)) is None:
                raise OtherDialect(evidence.sign)
            evidence.add(block.utf8())
            extents.append((block.position, held.write(block.data)))
        yield first
        held.seek(0)
        for position, size_bytes in extents:
            yield first._replace(position=position, data=held.read(size_bytes))


def _field_at(data: bytes, position: int) -> bytes:
    start = max(data.rfind(end, 0, position) for end in (b"\t", b"\n")) + 1
    return re.split(rb"[\t\r\n]", data[start:], maxsplit=1)[0]


def _shown(field: bytes) -> str:
    return shown(field.decode(errors="replace"))
