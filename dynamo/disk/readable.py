"""Continues a scan behind corrupt blocks, so that they don't hide the intact data after them.

Handoff and expiry scan in this way, so a node loses the hints and ephemeral copies in a corrupt
block. Anti-entropy must not skip keys, and uses `dynamo.protocol.replica.memory_index` instead.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator

from dynamo.errors import CorruptData

MAX_KEY_BYTES = 4096
"""An upper bound on the length of a disk key."""

Scan = Callable[[bytes, bytes], Iterator[tuple[bytes, bytes]]]
"""The method `scan` or `outlines` of a `Disk`."""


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
        except CorruptData:
            start = _end_of_block(scan, reached, stop) + b"\0"


def _end_of_block(scan: Scan, reached: bytes, stop: bytes) -> bytes:
    """Return the last key of the corrupt block at which a scan has failed after the key `reached`.

    Engines don't report that key. But a scan fails at once if it starts within the block, so a
    binary search can find the key byte by byte.
    """

    def is_behind(key: bytes) -> bool:
        if not reached < key <= stop:
            return key > stop
        try:
            next(scan(key, stop + b"\0"), None)
        except CorruptData:
            return False
        return True

    def extended(prefix: bytes) -> bytes:
        candidates = [prefix + bytes([byte]) for byte in range(256)]
        return candidates[bisect_left(candidates, True, key=is_behind) - 1]

    # Keep as much of `reached` as possible, so that the search does not stray into later blocks.
    end = reached
    while end and not is_behind(end + b"\xff" * 8):
        end = end[:-1]
    while not is_behind(end + b"\0"):
        if len(end) > MAX_KEY_BYTES:
            return stop
        end = extended(end)
    return end
