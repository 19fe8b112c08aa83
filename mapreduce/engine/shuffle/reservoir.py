"""A sample of a stream of records, taken evenly from all of it."""

from collections.abc import Iterator
from itertools import compress, repeat

from mapreduce.api import Pair
from mapreduce.data.columnar.stream import has_kernels
from mapreduce.data.formats import Batch
from mapreduce.data.formats.contract import TableBatch
from mapreduce.engine.shuffle.sizes import sampled_size

Record = tuple[int, str, Pair]
"""A sampled record: its pseudo-random rank, the path of its file, and the pair."""

_STEP = 2654435769
"""2**32 divided by the golden ratio, for turning record numbers into pseudo-random ranks.

Its multiples modulo 2**32 are spread evenly, and don't coincide with a period in the data.
"""
_RANKS = 2**32 - 1


class Reservoir:
    """Samples up to `most` records, within about `memory_bytes`, from a stream of any length.

    A record's position in the stream determines its pseudo-random rank, and the records with
    the lowest ranks are kept. So the sample does not depend on how the stream is batched.

    >>> some = Reservoir(4)
    >>> some.add("", Batch([(number, None) for number in range(100)]))
    >>> some.seen, [[number for _, _, (number, _) in part] for part in some.rounds(2)]
    (100, [[0, 89], [34], [68]])
    """

    def __init__(self, most: int, memory_bytes: int = 64 << 20) -> None:
        self.seen = self.batches = 0
        """The number of records and of batches that were added."""
        self.largest = 0
        """The number of records in the largest batch."""
        self._most = most
        self._memory_bytes = memory_bytes
        self._records: list[Record] = []
        self._below = _RANKS + 1
        """Records with ranks below this are kept."""
        self._measure_at = 1
        """When `seen` reaches this, the memory use is measured."""

    def add(self, path: str, batch: Batch) -> None:
        """Offer a batch of records from the file `path` to the sample."""
        start = self.seen
        self.seen = self.seen + batch.size
        self._drop_high_ranks()
        if places := self._places(start, batch):
            ranks = ((start + place) * _STEP & _RANKS for place in places)
            self._records += zip(ranks, repeat(path), batch.chosen(places))
        self.batches += 1
        self.largest = max(self.largest, batch.size)
        if self.seen >= self._measure_at:
            self._measure_at = 2 * self.seen
            if sampled_size(self._records) > self._memory_bytes:
                self._most = max(1, len(self._records) // 2)
                self._drop_high_ranks()

    def _places(self, start: int, batch: Batch) -> list[int]:
        """Return the indexes of the records to keep. The batch begins at record number `start`."""
        if isinstance(batch, TableBatch) and has_kernels():
            import numpy

            numbers = numpy.arange(start, self.seen, dtype="uint64")
            return list(map(int, numpy.flatnonzero(numbers * _STEP & _RANKS < self._below)))
        ranks = map(_RANKS.__and__, range(start * _STEP, self.seen * _STEP, _STEP))
        return list(compress(range(batch.size), map(self._below.__gt__, ranks)))

    def _drop_high_ranks(self) -> None:
        """Lower the rank threshold until at most `most` records are expected below it."""
        below = (_RANKS + 1) >> (self.seen // self._most).bit_length()
        if below < self._below:
            self._below = below
            self._records = self._between(0, below)

    def _between(self, least: int, below: int) -> list[Record]:
        return [record for record in self._records if least <= record[0] < below]

    def rounds(self, least: int) -> Iterator[list[Record]]:
        """Yield the sample in rounds, each spread over the whole stream and in stream order.

        The first round has about `least` records, and each later round doubles the total.
        """
        start = 0
        stop = max(1, self._below >> (len(self._records) // least).bit_length())
        while start < self._below:
            yield self._between(start, stop)
            start = stop
            stop = 2 * stop
