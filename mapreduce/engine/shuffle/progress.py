"""How much of its input a reduce task has processed, and which key had the most values."""

import operator
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.lines.text import Lines
from mapreduce.engine.shuffle.piece_reader import Fetched
from mapreduce.engine.shuffle.pieces import LineForm

READING = 0.1
"""The fraction of a reduce task's progress that is attributed to reading its pieces.

It is small so that a slow reducer does not appear to be nearly done.
"""


class ReduceProgress:
    """Counts the records that a reduce task has read, and those passed to its reducer.

    Another thread may call `fraction` at any time.
    """

    def __init__(self, records: int = 0) -> None:
        self.records = records
        """The total number of the task's input records."""
        self._read = 0.0
        self.reduced = 0
        self.values: Iterator[Any] = iter(())
        """The current key's unread values, which are already included in `reduced`."""
        self.largest_key: Any = None
        self.largest_size = 0
        """The number of values of `largest_key`, the key with the most values so far.

        This may be too low when records are processed in blocks, because only keys that
        dominate a block are noticed.
        """
        self._key: Any = None
        self._size = 0

    def fraction(self) -> float:
        """Return the progress from 0 to 1."""
        reduced = self.reduced - operator.length_hint(self.values)
        return min(1.0, (READING * self._read + (1 - READING) * reduced) / max(1, self.records))

    def has_one_key(self) -> bool:
        """Return True if all input records are known to belong to a single key."""
        return self.largest_size >= self.records > 0

    def reading(self, blocks: Iterable[Fetched]) -> Iterator[Fetched]:
        """Yield the blocks unchanged, and count their records as read."""
        for piece, data in blocks:
            yield piece, data
            self._read += piece.records / piece.blocks

    def unread(self, values: list[Any]) -> Iterator[Any]:
        """Return an iterator over the values whose consumption is reflected in `fraction`."""
        self.reduced += len(values)
        self.values = iter(values)
        return self.values

    def unread_part(self, key: Any, values: list[Any]) -> Iterator[Any]:
        """Return `unread(values)` for a batch of one key's values, and track the largest key."""
        self._count(key, len(values))
        return self.unread(values)

    def unread_pairs(self, pairs: list[Pair]) -> Iterator[Pair]:
        """Return `unread(pairs)` for a batch of sorted pairs, and track the largest key."""
        if pairs and pairs[0][0] is pairs[-1][0]:
            self._count(pairs[0][0], len(pairs))
        return self.unread(pairs)

    def merging_lines(self, texts: Iterable[bytes], form: LineForm) -> Iterator[bytes]:
        """Yield blocks of merged lines unchanged, and count the lines as reduced."""
        for text in texts:
            self.reduced += text.count(b"\n")
            self._count(*_middle_key(text, form))
            yield text

    def _count(self, key: Any, values: int) -> None:
        """Add to the value count of the current key, and update the largest key."""
        # Compare by identity, because a user's `==` may raise. All batches of a group share
        # one key object, except for lines, whose keys are bytes.
        is_same = key is self._key or (type(key) is type(self._key) is bytes and key == self._key)
        self._size = values + (self._size if is_same else 0)
        self._key = key
        if self._size > self.largest_size:
            self.largest_key, self.largest_size = key, self._size


def _middle_key(text: bytes, form: LineForm) -> tuple[bytes, int]:
    r"""Return the key in the middle of a block of sorted lines, and how many lines have it.

    >>> _middle_key(b"a\t1\nb\t1\nb\t2\nb\t3\nbb\t1\n", LineForm())
    (b'b', 3)
    """
    start = text.rfind(b"\n", 0, len(text) // 2) + 1
    line = text[start : text.index(b"\n", start) + 1]
    [key] = Lines(line, form).keys()
    prefix = line[: len(key) + 1]
    first = 0 if text.startswith(prefix) else text.index(b"\n" + prefix) + 1
    return key, text.count(b"\n", first, text.rfind(b"\n" + prefix) + 1) + 1
