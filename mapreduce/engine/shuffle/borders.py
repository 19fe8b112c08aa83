"""Total order: each partition is a range of the key order. Split points separate the ranges.

The split points are computed from a sample of the keys (`mapreduce.engine.shuffle.sampling`). They
affect how even the partitions are, never the content of the whole output. (Hadoop's `InputSampler`
and `TotalOrderPartitioner` sample the input's keys. We sample the mapper's output, so a mapper may
change the key.)
"""

import math
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Any

from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.values.portable_hash import common_shape, shape_of

HEAVY = 1.1
"""A key is heavy if it has more than this multiple of an even partition's data."""
NEARLY_HALF = 0.45
"""A key with more than this fraction of all data is heavy, however few partitions there are."""
QUANTILES = 16
"""The number of key ranges by which `are_mixed` compares distributions."""
MAX_DEVIATION = 2.0
"""The critical value of the Kolmogorov-Smirnov test, which chance exceeds once in 1,500 times."""


def borders(keys: Sequence[Any], weights: Sequence[float], partitions: int) -> list[Any]:
    """Return the split points that make the partitions as even as possible.

    The split points are the first keys of all partitions except partition 0. `keys` must be
    distinct and sorted.

    A key is never split. A key that weighs more than an even partition gets one to itself where
    possible, and the other keys are divided evenly without it. With fewer keys than partitions the
    last partitions are empty.

    >>> borders("abcdef", [1, 1, 1, 1, 1, 1], 3), borders("abcdef", [1, 1, 9, 1, 1, 1], 3)
    (['c', 'e'], ['c', 'd'])
    """
    if len(keys) <= partitions:
        return list(keys[1:])
    even = _even_share(weights, partitions)
    ends = list(accumulate((min(weight, even) for weight in weights), initial=0.0))
    split_points = []
    at = 0
    for left in range(partitions, 1, -1):
        target = ends[at] + (ends[-1] - ends[at]) / left
        nearest = bisect_left(ends, target)
        if target - ends[nearest - 1] < ends[nearest] - target:
            nearest -= 1
        # Give this partition at least one key, and leave one for each later partition.
        at = min(max(nearest, at + 1), len(keys) - left + 1)
        split_points.append(keys[at])
    return split_points


def _even_share(weights: Sequence[float], partitions: int) -> float:
    """Return the weight of an even partition, after each heavier key has taken a partition."""
    rest = sum(weights)
    for weight in sorted(weights, reverse=True)[: partitions - 1]:
        if weight * partitions <= rest:
            break
        rest -= weight
        partitions -= 1
    return rest / partitions


def heavy(
    keys: Sequence[Any], weights: Sequence[float], partitions: int
) -> Iterator[tuple[Any, float]]:
    """Yield the keys that make their partition too large wherever the split points are.

    The heaviest key comes first. Each is paired with its fraction of the total weight.

    >>> list(heavy("abc", [1, 2, 1], 4)), list(heavy("abc", [1, 1, 1], 3))
    ([('b', 0.5)], [])
    """
    threshold = min(HEAVY / partitions, NEARLY_HALF) * sum(weights)
    too_large = [(weight, index) for index, weight in enumerate(weights) if weight > threshold]
    for weight, index in sorted(too_large, key=lambda item: (-item[0], item[1])):
        yield keys[index], weight / sum(weights)


def are_mixed(keys: Sequence[Any], parts: int, ordering: Ordering) -> bool:
    """Return whether each of `parts` equal parts of `keys` is distributed like all of them.

    >>> are_mixed([n * 37 % 100 for n in range(400)], 4, Ordering())
    True
    >>> are_mixed([n % 200 for n in range(400)], 4, Ordering())
    False
    """
    if len(keys) < parts * QUANTILES:
        return False
    in_order = ordering.sorted(keys)
    quantiles = [in_order[at * len(keys) // QUANTILES] for at in range(1, QUANTILES)]
    ranges = RangePartitioner(quantiles, ordering).each(keys)
    overall = _cumulative_shares(ranges)
    for start, stop in pairwise(at * len(keys) // parts for at in range(parts + 1)):
        own = _cumulative_shares(ranges[start:stop])
        deviation = max(abs(share - expected) for share, expected in zip(own, overall))
        if deviation > MAX_DEVIATION * math.sqrt(1 / (stop - start) - 1 / len(keys)):
            return False
    return True


def _cumulative_shares(ranges: Sequence[int]) -> list[float]:
    counts = Counter(ranges)
    return [count / len(ranges) for count in accumulate(counts[at] for at in range(QUANTILES))]


class RangePartitioner:
    """Finds the partition of a key from the split points.

    >>> where = RangePartitioner(["b", "c", "e"], Ordering())
    >>> [where(key, 4) for key in ("a", "b", "d", "z")]
    [0, 1, 2, 3]
    >>> RangePartitioner(["e", "c", "b"], Ordering(descending=True)).each(["z", "e", "d", "c", "a"])
    [0, 1, 1, 2, 3]
    """

    def __init__(self, split_points: Sequence[Any], ordering: Ordering) -> None:
        self._ordering = ordering
        self._points = list(reversed(split_points) if ordering.descending else split_points)
        self._ranks = [ordering.rank(key) for key in self._points]
        self._shape = shape_of(self._points)

    def __call__(self, key: Any, partitions: int) -> int:
        return self.each([key])[0]

    def each(self, keys: Collection[Any]) -> list[int]:
        """Return the partition of each key. This is faster than one call per key."""
        ranking = self._ordering.ranking(common_shape(self._shape, shape_of(keys)))
        points: Sequence[Any] = self._ranks
        ranks: Iterable[Any] = map(self._ordering.rank, keys)
        if ranking is None:
            points = self._points
            ranks = keys
        if not self._ordering.descending:
            return [bisect_right(points, rank) for rank in ranks]
        # In descending order a split point is the greatest key of its partition.
        return [len(points) - bisect_left(points, rank) for rank in ranks]
