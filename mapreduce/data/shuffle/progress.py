"""How much of its input a reduce task has processed."""

import operator
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.data.shuffle.piece_reader import Fetched

READING = 0.1
"""The part of the task that is reading its pieces. It is small, so that slow reducers are not taken
to be nearly done."""


class ReduceProgress:
    """Counts the records that a reduce task has read from its pieces, and those that its reducer
    has got. Another thread may call `fraction` at any time."""

    def __init__(self, records: int = 0) -> None:
        self._records = max(1, records)
        self._read = 0.0
        self.reduced = 0
        self.values: Iterator[Any] = iter(())
        """The values of the current key. `reduced` includes them all, though some may be unread."""

    def fraction(self) -> float:
        """The progress from 0 to 1."""
        reduced = self.reduced - operator.length_hint(self.values)
        return min(1.0, (READING * self._read + (1 - READING) * reduced) / self._records)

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

    def merging_lines(self, texts: Iterable[bytes]) -> Iterator[bytes]:
        """Count the lines that are merged for the reducer."""
        for text in texts:
            self.reduced += text.count(b"\n")
            yield text
