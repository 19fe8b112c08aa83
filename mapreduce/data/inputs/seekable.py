"""Files for a library that seeks, made of sources that only stream ranges.

A request costs a round trip, and a source fetches several MiB ahead up to the end of the range. So
`SeekableFile` is told how far reading will go on, and `BlockCache` combines small ranges.
"""

import contextlib
import io
import tempfile
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from functools import partial
from typing import IO

from dynamo.crc import crc32
from mapreduce.data.slices import Reader, Slice

Ranges = Callable[[int, int], Iterator[bytes]]
"""Streams the bytes of a file from a start up to a stop."""

CACHED_BYTES = 4 << 20
"""The size of a cached block. It is several of the store's chunks, because the chunk at a border is
fetched for both neighbours."""
SKIP_BYTES = 1 << 20
"""To read and drop so much is cheaper than a new request."""
DISK_BYTES = 256 << 10
"""The size of each read from a local file."""


class SeekableFile:
    """Each jump requests a range: up to the file's end, or as far as `read_ahead_to` says."""

    def __init__(self, ranges: Ranges, size_bytes: int) -> None:
        self.ranges = ranges
        self.size_bytes = size_bytes
        self._at = 0
        self._ahead_to = size_bytes
        self._start, self._block = 0, b""
        """The block that arrived last, and its position."""
        self._following: Iterator[bytes] = iter(())
        self._stop = 0
        """The blocks that are requested after it, and where they end."""

    def __iter__(self) -> Iterator[bytes]:
        """All blocks, from the beginning."""
        return self.ranges(0, self.size_bytes)

    def read_ahead_to(self, stop: int) -> None:
        """Announce that the next reads go forwards up to `stop`, so one request serves them all."""
        self._ahead_to = min(stop, self.size_bytes)

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._at

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        start = {io.SEEK_SET: 0, io.SEEK_CUR: self._at, io.SEEK_END: self.size_bytes}[whence]
        if start + offset < 0:
            raise OSError("a position before the beginning of the file")
        self._at = start + offset
        return self._at

    def read(self, size: int = -1) -> bytes:
        stop = self.size_bytes if size < 0 else min(self.size_bytes, self._at + size)
        pieces = []
        while self._at < stop:
            while not 0 <= self._at - self._start < len(self._block):
                self._fetch(stop)
            pieces.append(self._block[self._at - self._start : stop - self._start])
            self._at += len(pieces[-1])
        return b"".join(pieces)

    def _fetch(self, stop: int) -> None:
        """Get the next block on the way to the current position, for a read up to `stop`."""
        self._start += len(self._block)
        if not self._start <= self._at < min(self._stop, self._start + SKIP_BYTES):
            self._start, self._stop = self._at, max(stop, self._ahead_to)
            self._following = self.ranges(self._start, self._stop)
        self._block = next(self._following)


class Window(SeekableFile):
    """The next `size_bytes` of another file, as a file."""

    def __init__(self, file: SeekableFile, size_bytes: int) -> None:
        super().__init__(self._read, min(size_bytes, file.size_bytes - file.tell()))
        self._file = file
        self._offset = file.tell()
        self._crc32, self._summed_bytes = 0, 0
        """The checksum of the longest beginning that was read in order, and its size."""

    def crc32(self) -> int:
        """The checksum of all bytes. Reads those that have not been read in order yet."""
        for _ in self._read(self._summed_bytes, self.size_bytes):
            pass
        return self._crc32

    def _read(self, start: int, stop: int) -> Iterator[bytes]:
        for block in self._file.ranges(self._offset + start, self._offset + stop):
            if start <= self._summed_bytes < start + len(block):
                self._crc32 = crc32(block[self._summed_bytes - start :], self._crc32)
                self._summed_bytes = start + len(block)
            start += len(block)
            yield block


class BlockCache:
    """Reads ranges of a slice that has all of a file. A block that a range covers only in part is
    fetched whole and kept in `kept`, as other ranges will need its rest. So ranges that don't
    overlap fetch each byte about once, however small they are and in whichever order they come."""

    def __init__(self, part: Slice, reader: Reader, kept: IO[bytes]) -> None:
        self._part = part
        self._reader = reader
        self._kept = kept
        self._shifts: dict[int, int] = {}
        """By the start of each kept block, what to add to a position to get that in `kept`."""
        # A block must not fail because of missing bytes that nobody has asked for.
        self._borders = sorted({*range(0, part.stop, CACHED_BYTES), *part.missing, part.stop})

    def read(self, start: int, stop: int) -> Iterator[bytes]:
        whole_start = min(self._borders[bisect_left(self._borders, start)], stop)
        whole_stop = max(self._borders[bisect_right(self._borders, stop) - 1], whole_start)
        if stop == self._part.stop and self._block_at(start)[0] not in self._shifts:
            whole_start = start  # an index at the end of the file may be all that is needed there
        yield from self._part_of_block(start, whole_start)
        if whole_start < whole_stop:
            yield from self._reader.read(self._part, whole_start, whole_stop)
        yield from self._part_of_block(whole_stop, stop)

    def _block_at(self, position: int) -> list[int]:
        """The start and stop of the block that has a position."""
        after = bisect_right(self._borders, position)
        return self._borders[after - 1 : after + 1]

    def _part_of_block(self, start: int, stop: int) -> Iterator[bytes]:
        if start == stop:
            return
        block_start, block_stop = self._block_at(start)
        if block_start not in self._shifts:
            shift = self._kept.seek(0, io.SEEK_END) - block_start
            for data in self._reader.read(self._part, block_start, block_stop):
                self._kept.write(data)
            self._shifts[block_start] = shift
        shift = self._shifts[block_start]
        yield from _read_range(self._kept, start + shift, stop + shift)


@contextlib.contextmanager
def of_slice(part: Slice, reader: Reader) -> Iterator[SeekableFile]:
    """A slice that has all of a file, whose source can read ranges."""
    with tempfile.SpooledTemporaryFile(CACHED_BYTES, prefix="archive-") as kept:
        yield SeekableFile(BlockCache(part, reader, kept).read, part.stop)


def of_file(file: IO[bytes]) -> SeekableFile:
    """An open local file."""
    return SeekableFile(partial(_read_range, file), file.seek(0, io.SEEK_END))


def _read_range(file: IO[bytes], start: int, stop: int) -> Iterator[bytes]:
    for position in range(start, stop, DISK_BYTES):
        file.seek(position)  # another range may have been read in between
        yield file.read(min(DISK_BYTES, stop - position))
