"""Splits large messages into parts, so that a caller can tell a slow network from a dead server.

ZeroMQ delivers only whole messages, and reports no progress in between. Each part is sized to
take about `PART_S`, so messages on a fast network are not split. Parts are sent without waiting
for acknowledgements. Unlike TCP's counters, they show progress through tunnels and proxies too.
"""

import math
import time
from collections.abc import Iterator

PART_S = 0.1
"""The target transfer time of one part of a large message."""
WHOLE_PARTS = 3
"""A message is split only if it is larger than this many parts."""
MIN_PART_BYTES = 32 << 10
"""The minimum size of a message part, which is also used until the throughput is known."""
MAX_PARTS = 256
"""The maximum number of parts per message, well below ZeroMQ's queue limit of 1,000."""
MEASURED_BYTES = 256 << 10
"""The minimum size of a call that measures throughput. Even slow networks pass short bursts."""


class Pace:
    """Estimates a connection's throughput from its large calls, and derives the part size.

    >>> pace = Pace()
    >>> pace.took(2.0, size_bytes=4_000_000)
    >>> pace.part_bytes, pace.bytes_in(1.0)
    (200000, 2000000.0)
    """

    def __init__(self) -> None:
        self._bytes_per_s = 0.0
        self.part_bytes = MIN_PART_BYTES

    def took(self, for_s: float, size_bytes: int) -> None:
        """Record a call's duration and the combined size of its request and its answer."""
        if size_bytes < MEASURED_BYTES or for_s <= 0:
            return
        rate = size_bytes / for_s
        # A short call has spent most of its time at the server, so it gives only a lower bound.
        is_short = for_s < WHOLE_PARTS * PART_S
        self._bytes_per_s = max(rate, self._bytes_per_s) if is_short else rate
        self.part_bytes = max(MIN_PART_BYTES, int(self._bytes_per_s * PART_S))

    def bytes_in(self, for_s: float) -> float:
        """Return how many bytes the connection carries in `for_s`, or infinity if not yet known."""
        return self._bytes_per_s * for_s or math.inf


def needs_parts(message: bytes, part_bytes: int) -> bool:
    """Return whether `message` is large enough to split. A `part_bytes` of 0 disables splitting."""
    return part_bytes > 0 and len(message) > WHOLE_PARTS * max(part_bytes, MIN_PART_BYTES)


def cut(message: bytes, part_bytes: int) -> Iterator[tuple[int, int, memoryview]]:
    """Split a message, yielding (offset, total size, data) for each part.

    >>> [(offset, len(data)) for offset, _, data in cut(bytes(100_000), 40_000)]
    [(0, 40000), (40000, 40000), (80000, 20000)]
    """
    step = max(part_bytes, MIN_PART_BYTES, math.ceil(len(message) / MAX_PARTS))
    view = memoryview(message)
    for offset in range(0, len(message), step):
        yield offset, len(message), view[offset : offset + step]


class Assembly:
    """Reassembles a large message from the parts that arrive on one connection.

    >>> assembly = Assembly()
    >>> assembly.add(0, 4, b"ab"), assembly.add(2, 4, b"cd")
    (None, bytearray(b'abcd'))
    """

    def __init__(self) -> None:
        self._data = bytearray()
        self.added_at = time.monotonic()

    def add(self, offset: int, size_bytes: int, data: bytes | memoryview) -> bytearray | None:
        """Add a part, and return the whole message if it is now complete.

        A part at offset 0 discards any unfinished message. Raises `ValueError` if the part does
        not follow the previous part.
        """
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
