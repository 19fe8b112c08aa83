"""Histograms of durations, batch sizes and lengths, with logarithmic buckets.

Each bucket's upper bound is 9% above the one before it (an eighth of an octave), so a percentile is
at most 9% too high, however many values there are. The histograms of several nodes or seconds can
be added; their percentiles could not. HdrHistogram does the same with finer buckets, but costs some
microseconds for each value in Python.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence

BOUNDS = tuple(2 ** (eighth / 8) for eighth in range(-17 * 8, 20 * 8 + 1))
"""The buckets' upper bounds. They span 8 microseconds to 12 days, or counts up to a million."""


class Histogram(Counter[int]):
    """The number of values in each bucket, keyed by the bucket's index in `BOUNDS`.

    >>> seconds = Histogram.of([0.125] * 98 + [0.25, 2.0])
    >>> [seconds.percentile(share) for share in (50, 99, 100)]
    [0.125, 0.25, 2.0]
    >>> (seconds + seconds).total()
    200
    """

    @classmethod
    def of(cls, values: Iterable[float]) -> "Histogram":
        return cls(bucket(value) for value in values)

    @classmethod
    def of_pairs(cls, pairs: Iterable[Sequence[float]]) -> "Histogram":
        """Rebuild a histogram from the result of `pairs`."""
        histogram = cls()
        for bound, count in pairs:
            histogram[bucket(bound)] += int(count)
        return histogram

    def pairs(self) -> list[list[float]]:
        """Return [upper bound, count] for each non-empty bucket, as plain lists for a message."""
        return [[BOUNDS[index], self[index]] for index in sorted(self) if self[index]]

    def percentile(self, share: float) -> float:
        """Return the percentile `share` (0 to 100), rounded up to its bucket's bound.

        An empty histogram gives 0.0.
        """
        wanted = self.total() * share / 100
        count = 0
        for index in sorted(self):
            count += self[index]
            if count and count >= wanted:
                return BOUNDS[index]
        return 0.0

    def __add__(self, other: Counter[int]) -> "Histogram":  # type: ignore[override]
        return Histogram(super().__add__(other))


def bucket(value: float) -> int:
    """Return the index of the bucket for `value`. Values that are too large use the last bucket.

    >>> BOUNDS[bucket(4)], bucket(0.0)
    (4.0, 0)
    """
    return min(bisect_left(BOUNDS, value), len(BOUNDS) - 1)
