"""Checks a slice of a TSV file for the signs in `tab_dialects`, however the file is split.

One line far from a sign can refute it. So a task that finds a sign in its slice searches the file
from its beginning before it refuses. A file that can be read only once is searched ahead instead.
"""

import tempfile
from collections.abc import Callable, Iterator

from msgspec.structs import replace

from mapreduce.data.formats.delimited.tab_dialects import Evidence
from mapreduce.data.formats.ranges import BlocksReader, bytes_after, whole_file
from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Reader, Slice

MAX_SEARCH_BYTES = 256 << 20
"""How far a task searches for a refutation. Otherwise each task might read all of a huge file."""
NEARBY_BYTES = 16 << 20
"""How far a task looks beyond its slice for the other half of a sign."""
FIRST_WINDOW_BYTES = 64 << 10
"""The size of the first read beyond a slice. Each further read is twice as large."""


class OtherDialect(Exception):
    """The file seems to be quoted rather than escaped. The message names the sign."""


class TabFile:
    """Checks the blocks of one slice. `lines_of` returns the lines of any slice of the file."""

    def __init__(
        self, part: Slice, reader: Reader, lines_of: Callable[[Slice, Reader], Iterator[TextBlock]]
    ) -> None:
        self._part = part
        self._reader = reader
        self._lines_of = lines_of

    def checked(self, blocks: Iterator[TextBlock], kind: type[Evidence]) -> Iterator[TextBlock]:
        """Yield the blocks, or raise `OtherDialect` before the first that would be misread."""
        evidence = kind()
        end = 0
        for block in blocks:
            evidence.add(block.utf8())
            if not evidence.sign:
                yield block
            elif self._part.splittable:
                self._refute(evidence)
                yield block
            else:
                yield from _held_until_refuted(block, blocks, evidence)
            if evidence.is_refuted:
                yield from blocks
                return
            end = block.position + len(block.data)
        if self._part.splittable:
            evidence.complete(self._after(end))
            if evidence.sign:
                self._refute(evidence)

    def _refute(self, evidence: Evidence) -> None:
        """Refute the slice's sign by a search from the file's beginning, or raise."""
        of_file = type(evidence)()
        content = BlocksReader(bytes_after(self._part, self._reader, 0))
        for block in self._lines_of(whole_file(self._part.path), content):
            if block.position >= MAX_SEARCH_BYTES:
                raise OtherDialect(evidence.sign)
            of_file.add(block.utf8())
            if of_file.is_refuted:
                break
        if of_file.sign:
            raise OtherDialect(of_file.sign)
        evidence.is_refuted = True

    def _after(self, end: int) -> Iterator[bytes]:
        """Yield the nearby lines after the slice, whose last line ends at offset `end`."""
        for size_bytes in _window_sizes():
            if not (blocks := self._window(end, end + size_bytes)):
                return
            yield b"".join(block.utf8() for block in blocks)
            end = blocks[-1].position + len(blocks[-1].data)

    def _window(self, start: int, stop: int) -> list[TextBlock]:
        window = replace(self._part, start=start, stop=stop, starts_record=not start)
        return list(self._lines_of(window, self._reader))


def _window_sizes() -> Iterator[int]:
    """Yield growing sizes that add up to about `NEARBY_BYTES`."""
    size_bytes = FIRST_WINDOW_BYTES
    while size_bytes < NEARBY_BYTES:
        yield size_bytes
        size_bytes *= 2


def _held_until_refuted(
    first: TextBlock, blocks: Iterator[TextBlock], evidence: Evidence
) -> Iterator[TextBlock]:
    """Read on into a temporary file until the sign is gone, and then yield the blocks."""
    extents = []
    with tempfile.TemporaryFile() as held:
        while evidence.sign:
            block = next(blocks, None)
            if block is None or held.tell() >= MAX_SEARCH_BYTES:
                raise OtherDialect(evidence.sign)
            evidence.add(block.utf8())
            extents.append((block.position, held.write(block.data)))
        yield first
        held.seek(0)
        for position, size_bytes in extents:
            yield first._replace(position=position, data=held.read(size_bytes))
