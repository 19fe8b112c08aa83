"""The encoded values of a map task in plain Python, laid out as in core/chunks.pxi.

All encoded values are in one bytearray, in which each key has a linked list of chunks. So
values need no Python objects, and take as many bytes as in the compiled core.
"""

from array import array
from typing import Any

from mapreduce.engine.shuffle.pairs.coded_values import Unpicklable
from mapreduce.engine.shuffle.pairs.footprint import UNIT

_CHUNK_BYTES = 4096
"""Each new chunk of a key doubles in capacity, up to this size."""
_HEAD_BYTES = 16

Link = Any
"""A reference to the values of one key, in one of three forms.

- An int n >= 0: the key has n copies of the buffer's first value, and nothing else.
- Bytes: the key's only value, encoded. This is common after a combiner, and faster than a chunk.
- A negative int: the negated index of the key's last chunk.
"""


class Chunks:
    """Linked lists of chunks of encoded values, stored back to back in `_data`.

    Chunk 0 is an empty dummy, because links are negated indexes and -0 is not negative.
    """

    def __init__(self) -> None:
        self.size = 0
        """The total size in bytes, including a header for each chunk."""
        self._data = bytearray()
        self._limits = array("Q", [0])
        """The end offset of each chunk in `_data`."""
        self._previous = array("q", [0])
        """For each chunk, the `Link` to the earlier values of the same key."""
        self._free = array("H", [0])
        """The number of unused bytes in each chunk."""
        self._counts = array("H", [0])
        """The number of values in each chunk."""
        self._unpicklable: dict[int, Unpicklable] = {}
        """Values that can't be encoded, by the index of the empty chunk that represents each."""

    def append(self, link: Link, codes: bytes | Unpicklable, count: int = 1) -> Link:
        """Append `count` encoded values to a key's values, and return the key's new link."""
        size = capacity = len(codes)
        if type(link) is bytes:
            self.size -= _HEAD_BYTES + _padded(len(link))
            link = self.add(0, link, 1, _padded(len(link)))
        if isinstance(codes, Unpicklable):
            self._unpicklable[len(self._limits)] = codes
            self.size += size
            return self.add(link, b"", 1, 0)
        if link == 0 and count == 1:
            self.size += _HEAD_BYTES + _padded(size)
            return codes
        if link < 0:
            last = -link
            if size <= (free := self._free[last]):
                start = self._limits[last] - free
                self._data[start : start + size] = codes
                self._free[last] = free - size
                self._counts[last] += count
                return link
            doubled = 2 * (self._limits[last] - self._limits[last - 1])
            capacity = max(size, min(doubled, _CHUNK_BYTES))
        return self.add(link, codes, count, _padded(capacity))

    def add(self, link: Link, codes: bytes, count: int, capacity: int) -> Link:
        """Start a new chunk for a key, and return the link to it."""
        self._data += codes.ljust(capacity)
        self._limits.append(len(self._data))
        self._free.append(capacity - len(codes))
        self._counts.append(count)
        self._previous.append(link)
        self.size += _HEAD_BYTES + capacity
        return 1 - len(self._limits)

    def read(self, link: Link) -> tuple[int, list[Any], list[int]]:
        """Return a key's values as (repeats, codes, counts).

        `repeats` is the number of leading copies of the buffer's first value. `codes`
        contains the encoded values of each chunk, and `counts` the number of values in each
        chunk.
        """
        if type(link) is bytes:
            return 0, [link], [1]
        if link >= 0:
            return link, [], []
        codes = []
        counts = []
        limits = self._limits
        while link < 0:
            at = -link
            used = self._data[limits[at - 1] : limits[at] - self._free[at]]
            codes.append(bytes(used) or self._unpicklable[at])
            counts.append(self._counts[at])
            link = self._previous[at]
        return link, codes[::-1], counts[::-1]


def _padded(size: int) -> int:
    return size + -size % UNIT
