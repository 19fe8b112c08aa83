"""How much of its input a reduce task has processed, and which key had the most values."""

import operator
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.lines.text import Lines
from mapreduce.engine.shuffle.piece_reader import Fetched
from mapreduce.engine.shuffle.pieces import LineForm

READING = 0.1
"""The part of the task that is reading its pieces. It is small, so that slow reducers are not taken
to be nearly done."""


class ReduceProgress:
    """Counts the records that a reduce task has read from its pieces, and those that its reducer
    has got. Another thread may call `fraction` at any time."""

    def __init__(self, records: int = 0) -> None:
        self.records = records
        """How many the task has in all."""
        self._read = 0.0
        self.reduced = 0
        self.values: Iterator[Any] = iter(())
        """The values of the current key. `reduced` includes them all, though some may be unread."""
        self.largest_key: Any = None
        self.largest_size = 0
        """The key with the most values so far, and their number. Where records pass in blocks,
        only keys that dominate a block are seen, so this may be too low."""
        self._key: Any = None
        self._size = 0

    def fraction(self) -> float:
        """The progress from 0 to 1."""
        reduced = self.reduced - operator.length_hint(self.values)
        return min(1.0, (READING * self._read + (1 - READING) * reduced) / max(1, self.records))

    def has_one_key(self) -> bool:
        """True once a key has turned out to have all records."""
        return self.largest_size >= self.records > 0

    def reading(self, blocks: Iterable[Fetched]) -> Iterator[Fetched]:
        """Count the blocks that are read."""
        for piece, data in blocks:
            yield piece, data
            self._read += piece.records / piece.blocks

    def unread(self, values: list[Any]) -> Iterator[Any]:
        """An iterator over values for the reducer, which counts them."""
        self.reduced += len(values)
        self.values = iter(values)
        return self.values

    def unread_part(self, key: Any, values: list[Any]) -> Iterator[Any]:
        """`unread` for some of the values of a key."""
        self._count(key, len(values))
        return self.unread(values)

    def unread_pairs(self, pairs: list[Pair]) -> Iterator[Pair]:
        """`unread` for sorted pairs."""
        if pairs and pairs[0][0] is pairs[-1][0]:
            self._count(pairs[0][0], len(pairs))
        return self.unread(pairs)

    def merging_lines(self, texts: Iterable[bytes], form: LineForm) -> Iterator[bytes]:
        """Count the lines that are merged for the reducer."""
        for text in texts:
            self.reduced += text.count(b"\n")
            self._count(*_middle_key(text, form))
            yield text

    def _count(self, key: Any, values: int) -> None:
        """The parts of a group have one object as key, except in lines. A user's `==` may fail."""
        is_same = key is self._key or (type(key) is type(self._key) is bytes and key == self._key)
        self._size = values + (self._size if is_same else 0)
        self._key = key
        if self._size > self.largest_size:
            self.largest_key, self.largest_size = key, self._size


def _middle_key(text: bytes, form: LineForm) -> tuple[bytes, int]:
    r"""The key in the middle of sorted lines, and the number of its lines.

    >>> _middle_key(b"a\t1\nb\t1\nb\t2\nb\t3\nbb\t1\n", LineForm())
    (b'b', 3)
    """
    start = text.rfind(b"\n", 0, len(text) // 2) + 1
    line = text[start : text.index(b"\n", start) + 1]
    [key] = Lines(line, form).keys()
    prefix = line[: len(key) + 1]
    first = 0 if text.startswith(prefix) else text.index(b"\n" + prefix) + 1
    return key, text.count(b"\n", first, text.rfind(b"\n" + prefix) + 1) + 1
