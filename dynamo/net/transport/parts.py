"""Over a slow link a large message travels in parts, so that the caller can tell slow from silent.

ZeroMQ delivers whole messages, and says nothing while one is on its way. Parts are sent without
waiting, and are as large as the link carries in a moment: a fast link has none. Unlike the counters
of TCP, they show progress through tunnels and proxies too.
"""

import math
import time
from collections.abc import Iterator

PART_S = 0.1
"""How long a part should take."""
WHOLE_PARTS = 3
"""A message up to the size of so many parts is not cut."""
SMALLEST_BYTES = 32 << 10
"""The size of parts until the link's rate is known, and their minimum."""
MOST_PARTS = 256
"""Of one message; ZeroMQ queues 1,000 messages for a connection."""
MEASURED_BYTES = 256 << 10
"""Smaller calls say nothing about the rate: links let short bursts through."""


class Pace:
    """The rate of one connection, as its large calls have shown it.

    >>> pace = Pace()
    >>> pace.took(2.0, size_bytes=4_000_000)
    >>> pace.part_bytes, pace.bytes_in(1.0)
    (200000, 2000000.0)
    """

    def __init__(self) -> None:
        self._bytes_per_s = 0.0
        self.part_bytes = SMALLEST_BYTES

    def took(self, for_s: float, size_bytes: int) -> None:
        """Record a call, with the size of both directions."""
        if size_bytes < MEASURED_BYTES or for_s <= 0:
            return
        rate = size_bytes / for_s
        # A short call has spent most of its time at the server, so it gives only a lower bound.
        is_short = for_s < WHOLE_PARTS * PART_S
        self._bytes_per_s = max(rate, self._bytes_per_s) if is_short else rate
        self.part_bytes = max(SMALLEST_BYTES, int(self._bytes_per_s * PART_S))

    def bytes_in(self, for_s: float) -> float:
        """How much the link carries in this time; infinite if that is not known."""
        return self._bytes_per_s * for_s or math.inf


def needs_parts(message: bytes, part_bytes: int) -> bool:
    """`part_bytes` is the caller's wish; 0 for whole messages."""
    return part_bytes > 0 and len(message) > WHOLE_PARTS * max(part_bytes, SMALLEST_BYTES)


def cut(message: bytes, part_bytes: int) -> Iterator[tuple[int, int, memoryview]]:
    """Each part of a message, after its offset and the size of the whole.

    >>> [(offset, len(data)) for offset, _, data in cut(bytes(100_000), 40_000)]
    [(0, 40000), (40000, 40000), (80000, 20000)]
    """
    step = max(part_bytes, SMALLEST_BYTES, math.ceil(len(message) / MOST_PARTS))
    view = memoryview(message)
    for offset in range(0, len(message), step):
        yield offset, len(message), view[offset : offset + step]


class Assembly:
    """The parts of one message that have arrived on a connection.

    >>> assembly = Assembly()
    >>> assembly.add(0, 4, b"ab"), assembly.add(2, 4, b"cd")
    (None, bytearray(b'abcd'))
    """

    def __init__(self) -> None:
        self._data = bytearray()
        self.added_at = time.monotonic()

    def add(self, offset: int, size_bytes: int, data: bytes | memoryview) -> bytearray | None:
        """The message, if this was its last part. A first part replaces an unfinished message.
        Raises `ValueError` for a part that does not follow the one before."""
        self.added_at = time.monotonic()
        if offset == 0:
            self._data = bytearray()
        if offset != len(self._data) or offset + len(data) > size_bytes:
            raise ValueError(f"a part at {offset:,} of {size_bytes:,} follows {len(self._data):,}")
        self._data += data
        if len(self._data) < size_bytes:
            return None
        message = self._data
        self._data = bytearray()
        return message
