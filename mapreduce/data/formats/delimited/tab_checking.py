"""Decides whether the slices of a TSV file are read with quotes, however the file is split.

Lines without quotes are the same in both dialects. So a task decides at its first quote, from the
`Evidence` in the file's beginning. If the task's own lines contradict that decision, it fails.
"""

import io
import itertools
import re
from collections.abc import Callable, Iterator
from typing import Any

from msgspec.structs import replace

from mapreduce.data.formats.delimited.tab_dialects import Evidence
from mapreduce.data.formats.delimited.whole_rows import slice_block
from mapreduce.data.formats.ranges import BlocksReader, bytes_after, whole_file
from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Reader, Slice

MAX_SEARCH_BYTES = 64 << 20
MAX_SEARCH_QUOTES = 100_000
"""How much of a file's beginning decides. Otherwise each task might read all of a huge file."""
OLD_MAX_SEARCH_BYTES = 256 << 20
"""How far a job below plan version 6 searches for a line that refutes a sign."""
NEARBY_BYTES = 128 << 10
"""How far a quoted field may reach into the next slice."""

_ODD_QUOTES = re.compile(rb'(?<!")"(?:"")*+(?!")')
"""Matches the quotes that open or close a field."""


class OtherDialect(Exception):
    """The file seems to be quoted, but that is not certain. The message names the sign."""


class QuotedBlock(TextBlock):
    """Lines of a file that quotes its fields."""


class TabFile:
    """Checks the blocks of one slice. `lines_of` returns the lines of any slice of the file."""

    def __init__(
        self, part: Slice, reader: Reader, lines_of: Callable[[Slice, Reader], Iterator[TextBlock]]
    ) -> None:
        self._part = part
        self._reader = reader
        self._lines_of = lines_of
        self._has_searched_all = False

    def checked(
        self,
        blocks: Iterator[TextBlock],
        evidence: Evidence,
        needs_dialect: Callable[[TextBlock], Any],
    ) -> Iterator[TextBlock]:
        """Yield the slice's rows. `needs_dialect` is asked about blocks without quotes."""
        nearby = b""
        for number, first in enumerate(blocks):
            if self._part.start and not number:  # the slice may begin inside a quoted field
                nearby = first.data
                nearby += self._after(first) if len(nearby) < NEARBY_BYTES else b""
            if b'"' in nearby or b'"' in first.data or needs_dialect(first):
                break
            if not self._part.splittable:
                evidence.add(first.data)
            yield first
        else:
            return
        blocks = itertools.chain([first], blocks)
        if self._part.splittable:
            content = BlocksReader(bytes_after(self._part, self._reader, 0))
            for _ in self._search(self._lines_of(whole_file(self._part.path), content), evidence):
                pass  # only the evidence is needed
        else:
            blocks = itertools.chain(list(self._search(blocks, evidence)), blocks)
        evidence.open_field = b""
        if evidence.sign or not (evidence.has_stray_quote or self._has_searched_all):
            is_cut = evidence.sign and _begins_in_quotes(nearby)
            start = first.position + (_end_of_row(nearby) if is_cut else 0)
            blocks = self._rows_in_dialect(blocks, start, evidence)
        yield from blocks

    def _search(self, blocks: Iterator[TextBlock], evidence: Evidence) -> Iterator[TextBlock]:
        """Inspect and yield the blocks that decide the dialect."""
        quotes = 0
        for block in blocks:
            evidence.add(block.data)
            yield block
            quotes += block.data.count(b'"')
            is_far = block.position >= MAX_SEARCH_BYTES or quotes >= MAX_SEARCH_QUOTES
            if evidence.predates_version_6 and evidence.sign:
                is_far = block.position >= OLD_MAX_SEARCH_BYTES
            if evidence.has_stray_quote or is_far:
                return
        self._has_searched_all = True

    def _rows_in_dialect(
        self, blocks: Iterator[TextBlock], start: int, evidence: Evidence
    ) -> Iterator[TextBlock]:
        """Yield the rows that begin from the offset `start` on, while they fit the `evidence`."""
        sign = evidence.sign

        def in_dialect(block: TextBlock) -> TextBlock:
            evidence.add(block.data)
            if evidence.is_doubtful if sign else evidence.sign:
                raise OtherDialect(sign or evidence.sign)
            return QuotedBlock(*block) if sign else block

        for block in blocks:
            yield in_dialect(slice_block(block, max(0, start - block.position)))
        if evidence.open_field:
            after = self._after(block)
            end = block.position + len(block.data)
            rest = in_dialect(block._replace(position=end, data=after[: _end_of_row(after)]))
            if sign and evidence.open_field:
                raise OtherDialect(sign)
            yield from [rest] if sign else []

    def _after(self, block: TextBlock) -> bytes:
        """Return the lines that begin shortly after a block."""
        end = block.position + len(block.data)
        window = replace(self._part, start=end, stop=end + NEARBY_BYTES, starts_record=False)
        blocks = self._lines_of(window, self._reader) if self._part.splittable else ()
        return b"".join(block.data for block in blocks)


def _begins_in_quotes(lines: bytes) -> bool:
    """Return whether the first of some lines of a quoted file continues a field."""
    is_flipped = False
    for quotes in _ODD_QUOTES.finditer(lines):
        if lines[quotes.end() : quotes.end() + 1] not in b"\t\r\n":
            return is_flipped  # these quotes open a field
        is_flipped = not is_flipped
        if lines[quotes.start() - 1 : quotes.start()] not in b"\t\n":
            break  # these quotes close a field
    return is_flipped


def _end_of_row(lines: bytes) -> int:
    """Return where the row ends that is inside a quoted field at the beginning of `lines`, or 0."""
    end = quotes = 0
    for line in io.BytesIO(lines):
        end += len(line)
        if (quotes := quotes + line.count(b'"')) % 2:
            return end
    return 0
