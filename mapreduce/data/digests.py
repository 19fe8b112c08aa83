"""Block digests, with which a reader verifies that a file is what a job wrote.

    digests = *block
    block   = size (4 bytes, big-endian)  SHA-256 (32)

Each block has its own digest, so a reader can check any range of a file before it uses a byte of
it. The digests of concatenated files are their concatenated digests. The checksums of the store
can't do this: whoever replaces a file replaces them too.
"""

import hashlib
import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate

from mapreduce.errors import OutputChanged

BLOCK_BYTES = 1 << 20
_BLOCK = struct.Struct(">I32s")


class Hasher:
    """Computes the digests of a file while it is written."""

    def __init__(self) -> None:
        self._digests = bytearray()
        self._block = hashlib.sha256()
        self._block_bytes = 0

    def add(self, data: bytes) -> None:
        rest = memoryview(data)
        while fitting := rest[: BLOCK_BYTES - self._block_bytes]:
            rest = rest[len(fitting) :]
            self._block.update(fitting)
            self._block_bytes += len(fitting)
            if self._block_bytes == BLOCK_BYTES:
                self._end_block()

    def finish(self) -> bytes:
        """Return the block digests of all the data that was added."""
        if self._block_bytes:
            self._end_block()
        return bytes(self._digests)

    def _end_block(self) -> None:
        self._digests += _BLOCK.pack(self._block_bytes, self._block.digest())
        self._block = hashlib.sha256()
        self._block_bytes = 0


class Verifier:
    """Checks the content of a file against its block digests while the file is read.

    Raises `OutputChanged` at the first block that does not match.

    >>> hasher = Hasher()
    >>> hasher.add(b"to be")
    >>> list(Verifier("/out/part-00000", hasher.finish()).whole([b"to", b" be"]))
    [b'to be']
    """

    def __init__(self, path: str, digests: bytes) -> None:
        self.path = path
        self._blocks: list[tuple[int, bytes]] = list(_BLOCK.iter_unpack(digests))
        self._offsets = [0, *accumulate(size_bytes for size_bytes, _ in self._blocks)]
        self.size_bytes = self._offsets[-1]
        self._latest = 0, b""
        """The offset and content of the block that `between` read last.

        It is cached because formats read past the end of a slice in steps much smaller than a
        block.
        """

    def whole(self, content: Iterable[bytes]) -> Iterator[bytes]:
        """Verify and yield the content of the whole file."""
        return self._verified(iter(content), self._blocks)

    def between(
        self, read: Callable[[int, int], Iterator[bytes]], start: int, stop: int
    ) -> Iterator[bytes]:
        """Verify and yield the bytes from `start` up to `stop`, which `read` fetches."""
        stop = min(stop, self.size_bytes)
        offset, block = self._latest
        if offset <= start < min(stop, offset + len(block)):
            yield block[start - offset : stop - offset]
            start = offset + len(block)
        if start >= stop:
            return
        first = bisect_right(self._offsets, start) - 1
        end = bisect_left(self._offsets, stop)
        offset = self._offsets[first]
        for block in self._verified(read(offset, self._offsets[end]), self._blocks[first:end]):
            self._latest = offset, block
            yield block[max(0, start - offset) : stop - offset]
            offset += len(block)

    def _verified(
        self, content: Iterator[bytes], blocks: Iterable[tuple[int, bytes]]
    ) -> Iterator[bytes]:
        buffer = bytearray()
        for size_bytes, digest in blocks:
            while len(buffer) < size_bytes and (more := next(content, None)) is not None:
                buffer += more
            block = bytes(memoryview(buffer)[:size_bytes])
            del buffer[:size_bytes]
            if hashlib.sha256(block).digest() != digest:
                raise OutputChanged(self.path)
            yield block
        if buffer or any(content):
            raise OutputChanged(self.path)
