"""Choice of the input samples that make the partitions of a total order even.

Before a step with total order, its mapper runs on records from *places*: short byte ranges
all over the input. The split points are computed from the resulting keys (see
`mapreduce.engine.shuffle.borders`). The goal is that the largest partition has at most 1.3
times its share, whether the input is sorted, unsorted, or changes over time:

- `KEYS` sampled keys for each partition. The random error of a partition's size is then
  1 / sqrt(500), 4.5%, and that of the largest of 200 partitions 13%.
- At least `PLACES` sampled places for each partition. In sorted input, the distance between places
  limits the precision of split points. If there is room, there are four times as many, because each
  part of the input may be sorted on its own.
- The store transfers a whole chunk for each place, so that many places would fetch most of the
  input. From `SPARSE_BYTES` on, a task therefore begins with a *sparse* sample of only `PLACES`
  places for each partition. The task reads the other places only if the first ones contain
  different ranges of keys. Short runs of unusual keys are thus measured half as precisely.
- Files that can't be read from just any place (Parquet, compressed files, CSV with quotes) are read
  to the end, because their first records say nothing about the last ones. That takes up to a fifth
  of the time of the step. If it would be more than `WHOLE_BYTES`, only some *sections* of a split
  are read, each to its end: row groups of Parquet, cells of a divided CSV file, or small files.

The number of sampled splits does not grow with the input: it is about `SPLITS`, or more if the
places need it. All choices depend only on the numbers of splits, bytes and records. So equal splits
give equal samples, wherever and whenever a task runs.

A split with few sections, as with row groups of 128 MB, is read whole even above `WHOLE_BYTES`.
"""

import math
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain, pairwise
from random import Random

import msgspec

from mapreduce.data.formats.ranges import READ_ON_BYTES
from mapreduce.data.slices import Slice, Split

SPLITS = 64
PLACES = 12
KEYS = 500
MORE_PLACES = 4
MIN_DISTANCE_BYTES = 64 << 10
GAP_BYTES = {"store": 1 << 20, "url": 3 << 19}
"""For each source, the gap below which two byte ranges are fetched with one request.

The store transfers whole chunks of this size. A URL request takes about as long as
transferring this many bytes.
"""
FETCHED_BYTES = 16 << 20
"""The maximum size of a request that joins several sampled byte ranges."""
_MARGIN_BYTES = 64
"""Extra bytes fetched before a sampled range, so a format can tell if a record starts there."""
MIN_PLACES = 4
"""The minimum number of byte ranges sampled from a split, unless the split is too small."""
PLACE_BYTES = 32 << 10
PART = 16
"""A sampled byte range covers 1/16 of the distance to the next, but at least `PLACE_BYTES`."""
NUMBER_BYTES = 100
"""The assumed record size for each number of a `range` input."""
SCAN_BYTES = 8 << 20
"""The assumed size of a split that scans the store, whose real size is unknown in advance."""
SPARSE_BYTES = 256 << 20
"""The input size from which sampling begins with a sparse sample."""
WHOLE_BYTES = 8 << 30
SECTIONS_PART = 8
"""At most 1/8 of a split's sections (such as row groups) are read, unless `PLACES` needs more."""


def chosen(splits: Sequence[Split], partitions: int, *, may_be_sparse: bool = False) -> list[Split]:
    """Return the splits to sample, with `share` set to the input fraction that each represents.

    All large splits are included. Small splits are chosen at random, with a probability
    proportional to their size.
    """
    count = max(SPLITS, PLACES * partitions // MIN_PLACES)
    sizes = list(map(size_of, splits))
    ends = list(accumulate(sizes))
    total = ends[-1]
    random = Random(0)
    points = ((number * total + random.randrange(total)) // count for number in range(count))
    hits = Counter(bisect_right(ends, point) for point in points)
    shares = (
        size / total if size * count >= total else hits[index] / count
        for index, size in enumerate(sizes)
    )
    is_sparse = may_be_sparse and total >= SPARSE_BYTES
    return [
        msgspec.structs.replace(split, share=share, is_sparse=is_sparse)
        for split, share in zip(splits, shares)
        if share
    ]


def size_of(split: Split) -> int:
    """Return a split's size in bytes, at least 1. It is estimated for number ranges and scans."""
    if split.is_scan:
        return SCAN_BYTES
    numbers = sum(part.stop - part.start for part in split.slices if part.source == "range")
    return split.size_bytes + numbers * NUMBER_BYTES or 1


def places(split: Split, partitions: int, number: int, times: int = 1) -> Split:
    """Return a split that consists of short byte ranges spread over all of `split`.

    Returns `split` itself if it must be read completely. `number` is the split's index, which
    seeds the random choice. `times` multiplies the size of each range.
    """
    needed = math.ceil(PLACES * partitions * split.share)
    count = min(max(MORE_PLACES * needed, MIN_PLACES), split.size_bytes // MIN_DISTANCE_BYTES)
    if count < needed or not all(part.splittable for part in split.slices):
        return split
    apart = split.size_bytes // count
    size = times * max(PLACE_BYTES, apart // PART)
    if size > apart // 2:
        return split
    # Distances vary, as equal distances could coincide with a period in the data.
    random = Random(number)
    starts = (at * apart + random.randrange(apart - size) for at in range(count))
    sampled = (_slices_between(split.slices, start, start + size) for start in starts)
    return msgspec.structs.replace(split, slices=tuple(chain.from_iterable(sampled)))


def sparse_samples(sampled: Split, partitions: int, number: int) -> list[Split]:
    """Divide the result of `places` at random into sparse samples that each span the whole split.

    The list is empty if there are too few places, or more files than a sparse sample would cover.
    """
    needed = max(math.ceil(PLACES * partitions * sampled.share), MIN_PLACES)
    count = min(MORE_PLACES, len(sampled.slices) // needed)
    if count < 2 or len({place.path for place in sampled.slices}) > needed:
        return []
    random = Random(number)
    samples: list[list[Slice]] = [[] for _ in range(count)]
    for start in range(0, len(sampled.slices), count):
        for sample, place in zip(random.sample(samples, count), sampled.slices[start:]):
            sample.append(place)
    return [msgspec.structs.replace(sampled, slices=tuple(sample)) for sample in samples]


def needs_sections(split: Split) -> bool:
    """Return True if a split should be sampled by sections, such as Parquet row groups.

    That is the case if it can't be read from arbitrary offsets, and it exceeds its share of
    `WHOLE_BYTES`.
    """
    is_large = split.size_bytes > WHOLE_BYTES * split.share
    return is_large and not all(part.splittable for part in split.slices)


def some_sections(split: Split, sections: Sequence[Slice], partitions: int, number: int) -> Split:
    """Return a split that consists of a random sample of `sections`, such as row groups.

    Each section is about equally likely to be chosen. So if there are few sections, or one is
    very large, the sample would be unrepresentative and `split` itself is returned.
    """
    needed = max(math.ceil(PLACES * partitions * split.share), MIN_PLACES)
    sizes = [section.size_bytes for section in sections]
    if not any(sizes) or max(sizes) * needed > sum(sizes) or len(sections) < 2 * needed:
        return split
    count = max(needed, min(MORE_PLACES * needed, len(sections) // SECTIONS_PART))
    random = Random(number)
    ends = pairwise(at * len(sections) // count for at in range(count + 1))
    sampled = tuple(sections[random.randrange(start, stop)] for start, stop in ends)
    return msgspec.structs.replace(split, slices=sampled)


def to_fetch(split: Split, sampled: Split) -> list[Slice]:
    """Return the byte ranges to prefetch, one request each, for the `sampled` part of a split.

    Neighbouring ranges are joined if the bytes between them cost less than a request. The
    list is empty for local files, and for unsplittable files, whose formats decide what to
    fetch.
    """
    if not all(part.splittable for part in split.slices):
        return []
    ranges: list[Slice] = []
    slices = iter(split.slices)
    whole = next(slices)
    for place in sampled.slices if whole.source in GAP_BYTES else ():
        while whole.path != place.path or not whole.start <= place.start <= whole.stop:
            whole = next(slices)
        start = max(whole.start, place.start - _MARGIN_BYTES)
        stop = max(place.stop, min(whole.stop, place.stop + READ_ON_BYTES))
        if ranges and (last := ranges[-1]).path == place.path:
            is_near = last.start <= start < last.stop + GAP_BYTES[place.source]
            if is_near and stop - last.start <= FETCHED_BYTES:
                start = ranges.pop().start
        ranges.append(msgspec.structs.replace(place, start=start, stop=stop))
    return ranges


def _slices_between(slices: Sequence[Slice], start: int, stop: int) -> Iterator[Slice]:
    """Yield the slices that cover bytes `start` to `stop` of the concatenated `slices`."""
    end = 0
    for part in slices:
        begin = end
        end = end + part.size_bytes
        if start < end and begin < stop:
            first = part.start + max(0, start - begin)
            yield msgspec.structs.replace(
                part,
                start=first,
                stop=part.start + min(stop, end) - begin,
                starts_record=part.starts_record and first == part.start,
            )
