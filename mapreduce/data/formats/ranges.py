"""Reads the bytes of a slice, and continues past its end to complete the last record.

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
READ_ON_MAX_BYTES = 4 << 20
"""The maximum size of a read past a slice's end. Reads start at `READ_ON_BYTES` and double."""
HEAD_BYTES = 64 << 10
"""How much of a file's beginning a format inspects to detect the file's layout."""


def stop_of(part: Slice) -> int:
    """Return the position before which a record must begin to belong to the slice.

    There is no limit for an unsplittable file, whose `stop` may be its compressed size or
    unknown.
    """
    return part.stop if part.splittable else sys.maxsize


def bytes_from(part: Slice, reader: Reader, start: int) -> Iterator[bytes]:
    """Yield the file's bytes from `start`, which is in the slice, to the end of the file."""
    stop = max(start, part.stop)
    yield from reader.read(part, start, stop)
    yield from bytes_after(part, reader, stop)


def bytes_after(part: Slice, reader: Reader, start: int) -> Iterator[bytes]:
    """Yield the file's bytes from `start`, at or past the slice's end, in growing blocks."""
    if not part.splittable:
        return
    size_bytes = READ_ON_BYTES
    while block := b"".join(reader.read(part, start, start + size_bytes)):
        yield block
        start += len(block)
        size_bytes = min(2 * size_bytes, READ_ON_MAX_BYTES)


def whole_file(name: str) -> Slice:
    """Return a slice that covers a whole file, to be read with `BlocksReader`."""
    return Slice(name, 0, 0, splittable=False)


class BlocksReader:
    """A reader for one file, whose content is already available as `blocks`."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = blocks

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        return self._blocks


class Lookahead:
    """A reader that lets a format inspect the start of a file before it reads any slice of it.

    The inspected blocks are buffered and replayed, because some files can be read only once.
    """

    def __init__(self, part: Slice, reader: Reader) -> None:
        self._part = part
        self._reader = reader
        self._stop = HEAD_BYTES if part.start else part.stop
        self._shown: list[bytes] = []
        self._unshown: Iterator[bytes] | None = None

    def from_beginning(self) -> Iterator[bytes]:
        """Yield the file's bytes from offset 0, without consuming them for `read`."""
        if self._unshown is None:
            self._unshown = self._reader.read(self._part, 0, self._stop)
        yield from self._shown
        for block in self._unshown:
            self._shown.append(block)
            yield block
        yield from bytes_after(self._part, self._reader, self._stop)

    def head(self) -> bytes:
        """Return the first `HEAD_BYTES` of the file."""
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
