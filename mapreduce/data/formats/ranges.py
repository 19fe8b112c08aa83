"""Reads the bytes of slices and those after them.

A record belongs to the slice in which it begins. So a slice that may begin inside a record skips to
the first record that begins in it. A slice that ends inside a record reads on to the record's end.
Slices that cover a file therefore return each record exactly once, wherever the file is cut.
"""

import itertools
import sys
from collections.abc import Iterator

from mapreduce.data.codecs import peek
from mapreduce.data.slices import Reader, Slice

READ_ON_BYTES = 64 << 10
READ_ON_MOST_BYTES = 4 << 20
"""The first and the largest size of reads after a slice that ends inside a record."""
HEAD_BYTES = 64 << 10
"""A format that adapts to a file looks at so much of its beginning."""


def stop_of(part: Slice) -> int:
    """The position before which the records of a slice begin. A slice of a file that can't be split
    has all records: its `stop` may be the compressed size, or unknown."""
    return part.stop if part.splittable else sys.maxsize


def bytes_from(part: Slice, reader: Reader, start: int) -> Iterator[bytes]:
    """The bytes from `start` in a slice up to the file's end."""
    stop = max(start, part.stop)
    yield from reader.read(part, start, stop)
    yield from bytes_after(part, reader, stop)


def bytes_after(part: Slice, reader: Reader, start: int) -> Iterator[bytes]:
    """The bytes from `start`, at the end of a slice or after it, up to the file's end. They are
    read in growing blocks when they are needed."""
    if not part.splittable:
        return
    size_bytes = READ_ON_BYTES
    while block := b"".join(reader.read(part, start, start + size_bytes)):
        yield block
        start += len(block)
        size_bytes = min(2 * size_bytes, READ_ON_MOST_BYTES)


def whole_file(name: str) -> Slice:
    """A slice for all of a file, to be read with `BlocksReader`."""
    return Slice(name, 0, 0, splittable=False)


class BlocksReader:
    """A reader for one file, whose content is already available as `blocks`."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = blocks

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        return self._blocks


class Lookahead:
    """A reader for one slice that first shows the beginning of the file, to every slice alike. It
    keeps the blocks of the slice that it has shown, because some files can be read only once."""

    def __init__(self, part: Slice, reader: Reader) -> None:
        self._part = part
        self._reader = reader
        self._stop = HEAD_BYTES if part.start else part.stop
        self._shown: list[bytes] = []
        self._unshown: Iterator[bytes] | None = None

    def from_beginning(self) -> Iterator[bytes]:
        """The file's bytes, read as they are needed."""
        if self._unshown is None:
            self._unshown = self._reader.read(self._part, 0, self._stop)
        yield from self._shown
        for block in self._unshown:
            self._shown.append(block)
            yield block
        yield from bytes_after(self._part, self._reader, self._stop)

    def head(self) -> bytes:
        """The first `HEAD_BYTES` of the file."""
        return peek(self.from_beginning(), HEAD_BYTES)[0][:HEAD_BYTES]

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        if self._unshown is None or (start, stop) != (0, self._stop):
            return self._reader.read(part, start, stop)
        blocks = itertools.chain(_emptying(self._shown), self._unshown)
        self._shown = []
        self._unshown = None
        return blocks


def _emptying(blocks: list[bytes]) -> Iterator[bytes]:
    while blocks:
        yield blocks.pop(0)
