"""Seekable file objects, as `zipfile` needs, on top of sources that stream byte ranges.

Each request costs a round trip, and a source prefetches several MiB within the range. So
callers tell `SeekableFile` how far they will read, and `BlockCache` combines small ranges.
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
"""A function that streams a file's bytes between a start and a stop offset."""

CACHED_BYTES = 4 << 20
"""The size of a cached block.

A block spans several store chunks, because a chunk that straddles two blocks is fetched twice.
"""
SKIP_BYTES = 1 << 20
"""A forward seek of less than this reads and discards bytes, which beats a new request."""
DISK_BYTES = 256 << 10
"""The size of each read from a local file."""


class SeekableFile:
    """A read-only file that requests a new byte range after a seek.

    The range extends to the file's end, or to the offset given to `read_ahead_to`.
    """

    def __init__(self, ranges: Ranges, size_bytes: int) -> None:
        self.ranges = ranges
        self.size_bytes = size_bytes
        self._at = 0
        self._ahead_to = size_bytes
        self._start = 0
        self._block = b""
        """The most recently received block, which begins at offset `_start`."""
        self._following: Iterator[bytes] = iter(())
        self._stop = 0
        """The end offset of the current request, whose remaining blocks are `_following`."""

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over the whole file in blocks, regardless of the current position."""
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
            raise OSError("can't seek before the beginning of the file")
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
        """Load the next block, starting a new request unless the position is just ahead."""
        self._start += len(self._block)
        if not self._start <= self._at < min(self._stop, self._start + SKIP_BYTES):
            self._start = self._at
            self._stop = max(stop, self._ahead_to)
            self._following = self.ranges(self._start, self._stop)
        self._block = next(self._following)


class Window(SeekableFile):
    """A file-like view of `size_bytes` of another file, from that file's current position."""

    def __init__(self, file: SeekableFile, size_bytes: int) -> None:
        super().__init__(self._read, min(size_bytes, file.size_bytes - file.tell()))
        self._file = file
        self._offset = file.tell()
        self._crc32 = 0
        self._summed_bytes = 0
        """The number of leading bytes that `_crc32` covers so far."""

    def crc32(self) -> int:
        """Return the window's checksum, first reading any bytes that it does not cover yet."""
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
    """Reads byte ranges of a whole-file slice, caching partly read blocks in the file `kept`.

    A block that a range covers only in part is fetched whole, because other ranges will need
    the rest. So disjoint ranges fetch each byte about once, whatever their size and order.
    """

    def __init__(self, part: Slice, reader: Reader, kept: IO[bytes]) -> None:
        self._part = part
        self._reader = reader
        self._kept = kept
        self._shifts: dict[int, int] = {}
        """A cached block's start -> its offset in `kept` minus its offset in the source file."""
        # Blocks also end at a range that was not uploaded, so reads next to it don't fail.
        self._boundaries = sorted({*range(0, part.stop, CACHED_BYTES), *part.missing, part.stop})

    def read(self, start: int, stop: int) -> Iterator[bytes]:
        whole_start = min(self._boundaries[bisect_left(self._boundaries, start)], stop)
        whole_stop = max(self._boundaries[bisect_right(self._boundaries, stop) - 1], whole_start)
        if stop == self._part.stop and self._block_at(start)[0] not in self._shifts:
            # Bypass the cache: of the file's last block, only the zip index may be needed.
            whole_start = start
        yield from self._part_of_block(start, whole_start)
        if whole_start < whole_stop:
            yield from self._reader.read(self._part, whole_start, whole_stop)
        yield from self._part_of_block(whole_stop, stop)

    def _block_at(self, position: int) -> list[int]:
        """Return the start and stop of the block that contains a position."""
        after = bisect_right(self._boundaries, position)
        return self._boundaries[after - 1 : after + 1]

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
    """Open a whole-file slice as a `SeekableFile`. Its source must support range reads."""
    with tempfile.SpooledTemporaryFile(CACHED_BYTES, prefix="archive-") as kept:
        yield SeekableFile(BlockCache(part, reader, kept).read, part.stop)


def of_file(file: IO[bytes]) -> SeekableFile:
    """Wrap an open local file in a `SeekableFile`."""
    return SeekableFile(partial(_read_range, file), file.seek(0, io.SEEK_END))


def _read_range(file: IO[bytes], start: int, stop: int) -> Iterator[bytes]:
    for position in range(start, stop, DISK_BYTES):
        file.seek(position)  # another range may have been read in between
        yield file.read(min(DISK_BYTES, stop - position))
