"""Continues a scan behind corrupt blocks, so that they don't hide the intact data after them.

Handoff and expiry scan in this way, so a node loses the hints and ephemeral copies in a corrupt
block. Anti-entropy must not skip keys, and uses `dynamo.protocol.replica.memory_index` instead.

Engines don't report where a corrupt block ends. But LevelDB can find the next key outside the
block (`CorruptBlock`), and RocksDB's error message names the block, so a search can find its end.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator

from dynamo.errors import CorruptData

MAX_KEY_BYTES = 4096
"""An upper bound on the length of a disk key."""
MAX_PROBES = 5000
"""How many scans may fail in a row before `readable` stops telling corrupt blocks apart.

It then jumps to the end of the damage with one search, which can also skip intact keys between
two blocks. Without this limit, the node would stall if a whole file is unreadable.
"""

Scan = Callable[[bytes, bytes], Iterator[tuple[bytes, bytes]]]
"""The method `scan` or `outlines` of a `Disk`."""


class CorruptBlock(CorruptData):
    """A scan has failed, and no scan can return a key between that point and `next_key`."""

    def __init__(self, message: str, next_key: bytes) -> None:
        super().__init__(message)
        self.next_key = next_key


def readable(scan: Scan, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the items of `scan(start, stop)`, except those in the key ranges of corrupt blocks.

    This is for sweeps that must get on with their work. The result does not prove that a key is
    absent, so a listing or a comparison must let `CorruptData` propagate instead.
    """
    while start < stop:
        reached = start
        try:
            for reached, value in scan(start, stop):
                yield reached, value
            return
        except CorruptData as error:
            start = _Search(scan, stop).next_start(reached, error)


class _Search:
    """A search for the first key behind one or more adjacent corrupt blocks."""

    def __init__(self, scan: Scan, stop: bytes) -> None:
        self._scan = scan
        self._stop = stop
        self._probes = 0

    def next_start(self, reached: bytes, first_error: CorruptData) -> bytes:
        """Return where to continue a scan that has raised `first_error` after the key `reached`."""
        start = reached
        error: CorruptData | None = first_error
        while error:
            if self._probes > MAX_PROBES:
                return self._last_failing(start, message=None) + b"\0"
            if isinstance(error, CorruptBlock):
                start = max(error.next_key, start + b"\0")
            else:
                start = self._last_failing(start, str(error)) + b"\0"
            error = self._probe(start) if start < self._stop else None
        return start

    def _probe(self, key: bytes) -> CorruptData | None:
        """Return the error of a scan from `key`, if that scan fails before its first item."""
        self._probes += 1
        try:
            next(self._scan(key, self._stop + b"\0"), None)
        except CorruptData as error:
            return error
        return None

    def _last_failing(self, reached: bytes, message: str | None) -> bytes:
        """Return the last key after `reached` at which scans fail with `message`.

        None matches the message of any error. A scan fails at once if it starts within a corrupt
        block, so a binary search can find the block's last key byte by byte.
        """

        def is_behind(key: bytes) -> bool:
            if not reached < key <= self._stop:
                return key > self._stop
            error = self._probe(key)
            return error is None or message not in (None, str(error))

        def extended(prefix: bytes) -> bytes:
            candidates = [prefix + bytes([byte]) for byte in range(256)]
            return candidates[bisect_left(candidates, True, key=is_behind) - 1]

        # Keep as much of `reached` as possible, because each byte takes eight probes.
        end = reached
        while end and not is_behind(end + b"\xff" * 8):
            end = end[:-1]
        while not is_behind(end + b"\0"):
            if len(end) > MAX_KEY_BYTES:
                return self._stop
            end = extended(end)
        return end
