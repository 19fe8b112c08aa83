"""Divides a CSV file between tasks, although its quoted fields may contain newlines.

A line begins either between two rows or inside a quoted field, and only a parse from the
start of the file can tell which. So the file is divided into *cells* of 1 MiB, and the lines
of a cell are read under both assumptions. The cell has a *boundary*, a position where a row
certainly begins, if

- both readings end a row with the same line, or
- one reading breaks the grammar, so that the other is the true one, or
- a quoted field would fill the whole cell, which is more than `csv.reader` accepts by default.

Some cells have no boundary. A slice owns the cells that begin in it. Its rows run from the
first boundary in its cells up to the first boundary in a later cell.

Boundaries depend only on the file's bytes, so neighbouring tasks agree on them. Each task's
parser checks that its last row ends at the boundary. So if all tasks succeed, they have read
exactly the rows of one pass through the file.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec.structs import replace

from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Slice

CELL_BYTES = 1 << 20
FIELD_CHARACTERS = 128 << 10
"""The default of `csv.field_size_limit`, used because its setting may differ between tasks."""


class Quoting:
    """Finds where quoted fields begin and end in one CSV dialect."""

    def __init__(self, delimiter: str, *, escapes: bool, trim: bool) -> None:
        self._delimiter = delimiter
        self._opening = re.compile(f'(?:^|{re.escape(delimiter)}){" *" * trim}"')
        self._content = re.compile(r'(?:[^"\\]+|\\.?|"")*' if escapes else r'(?:[^"]+|"")*', re.S)
        blanks = " \t".replace(delimiter, "") if trim else ""
        self._padding = re.compile(f"[{blanks}]*" if blanks else "")
        """Matches what is ignored after a closing quote."""
        self._may_be_padded = re.compile(f'"[ \t]+(?:{re.escape(delimiter)}|\r|$)')

    def ends_in_quotes(self, line: str, in_quotes: bool) -> bool | None:
        """Return whether a quoted field is still open at the end of `line`.

        `in_quotes` is the assumed state at the start of the line. Returns None if the line is
        invalid under that assumption.

        >>> quoting = Quoting(",", escapes=False, trim=False)
        >>> quoting.ends_in_quotes('7,"two', False), quoting.ends_in_quotes('7,"two', True)
        (True, None)
        """
        at = 0
        while True:
            if not in_quotes:
                if not (opening := self._opening.search(line, at)):
                    return False
                at = opening.end()
            if (at := self.closing_quote(line, at) + 1) > len(line):
                return True
            at = self._after_padding(line, at)
            if not line.startswith(self._delimiter, at) and line[at:].strip("\r"):
                return None
            in_quotes = False

    def closing_quote(self, text: str, start: int) -> int:
        """Return the index of the quote that closes the field open at `start`, or len(text)."""
        content = self._content.match(text, start)
        assert content is not None  # the pattern matches the empty string
        return content.end()

    def without_padding(self, lines: Iterable[str]) -> Iterator[str]:
        """Remove the spaces after closing quotes, which `csv.reader` refuses.

        The first line must begin a row.

        >>> quoting = Quoting(",", escapes=False, trim=True)
        >>> list(quoting.without_padding(['"a" ,"b"" ,', 'c" ']))
        ['"a","b"" ,', 'c"']
        """
        in_quotes = False
        unscanned: list[str] = []  # most files have no padding, so lines are scanned on demand
        for line in lines:
            if '"' not in line:
                yield line
            elif not self._may_be_padded.search(line):
                unscanned.append(line)
                yield line
            else:
                for earlier in unscanned:
                    _, in_quotes = self._unpadded(earlier, in_quotes)
                unscanned.clear()
                unpadded, in_quotes = self._unpadded(line, in_quotes)
                yield unpadded

    def _unpadded(self, line: str, in_quotes: bool) -> tuple[str, bool]:
        """Return a line without padding, and whether a quoted field is open at its end."""
        kept = ""
        start = at = 0
        while True:
            if not in_quotes:
                if not (opening := self._opening.search(line, at)):
                    return kept + line[start:], False
                at = opening.end()
            if (at := self.closing_quote(line, at) + 1) > len(line):
                return kept + line[start:], True
            end = self._after_padding(line, at)
            # Keep the spaces before another quote, or the two would become an escaped quote.
            if not line.startswith('"', end):
                kept += line[start:at]
                start = at = end
            in_quotes = False

    def _after_padding(self, line: str, start: int) -> int:
        padding = self._padding.match(line, start)
        assert padding is not None  # the pattern matches the empty string
        return padding.end()


def cells(part: Slice) -> list[tuple[int, int]]:
    """Return the byte range of each cell (1 MiB of the file) that begins in a slice."""
    starts = range(_next_cell(part.start), part.stop, CELL_BYTES)
    return [(start, min(start + CELL_BYTES, part.file_bytes)) for start in starts]


def _next_cell(position: int) -> int:
    return -(-position // CELL_BYTES) * CELL_BYTES


def blocks_of_rows(
    part: Slice, lines_of: Callable[[Slice], Iterator[TextBlock]], quoting: Quoting
) -> Iterator[TextBlock]:
    """Yield the blocks of lines between a slice's row boundaries.

    `lines_of` returns all lines that begin in a given slice, regardless of quoting.
    """

    def lines(start: int, stop: int) -> Iterator[TextBlock]:
        stop = min(stop, part.file_bytes)
        section = replace(part, start=start, stop=stop, starts_record=not start, splittable=True)
        return lines_of(section) if start < stop else iter(())

    start, stop = map(_next_cell, (part.start, part.stop))
    boundary = None if start else 0
    while boundary is None:
        if start >= stop:
            return
        cell = list(lines(start, start + CELL_BYTES))
        start += CELL_BYTES
        if (boundary := _find_boundary(cell, quoting)) is not None:
            yield from _split_at(cell, boundary)[1]
    yield from lines(start, stop)
    for start in range(stop, part.file_bytes, CELL_BYTES):
        cell = list(lines(start, start + CELL_BYTES))
        if (boundary := _find_boundary(cell, quoting)) is not None:
            yield from _split_at(cell, boundary)[0]
            return
        yield from cell


def _find_boundary(cell: Sequence[TextBlock], quoting: Quoting) -> int | None:
    """Return the first offset in a cell at which a row certainly begins, or None."""
    text = "".join(block.text() for block in cell)
    if quoting.closing_quote(text, 0) == len(text):
        return cell[0].position if len(text) > FIELD_CHARACTERS else None
    # Track the possible states: outside (False) or inside (True) a quoted field.
    readings = {False, True}
    for block in cell:
        lines = block.lines()
        for line, position in zip(lines.texts, lines.positions()):
            if readings == {False}:
                return position
            if '"' in line:
                ends = (quoting.ends_in_quotes(line, in_quotes) for in_quotes in readings)
                readings = {in_quotes for in_quotes in ends if in_quotes is not None}
    return cell[-1].position + len(cell[-1].data) if readings == {False} else None


def _split_at(cell: Sequence[TextBlock], boundary: int) -> tuple[list[TextBlock], list[TextBlock]]:
    """Split a cell's blocks into those before and those after a byte offset."""
    before = []
    after = []
    for block in cell:
        cut = max(0, boundary - block.position)
        if head := block.data[:cut]:
            before.append(block._replace(data=head))
        if tail := block.data[cut:]:
            after.append(block._replace(position=block.position + cut, data=tail))
    return before, after
