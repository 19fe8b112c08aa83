"""Choice of the input samples that make the partitions of a total order even.

Before a step with total order, its mapper runs on records from all over the input, and the split
points are computed from the resulting keys (`mapreduce.engine.shuffle.borders`). The goal is that
the largest partition has at most 1.3 times its share, whether the input is sorted, unsorted, or
changes over time:

- `KEYS` sampled keys for each partition. The random error of a partition's size is then
  1 / sqrt(500), 4.5%, and that of the largest of 200 partitions 13%.
- At least `PLACES` sampled places for each partition. In sorted input, the distance between places
  limits the precision of split points. If there is room, there are four times as many, because each
  part of the input may be sorted on its own.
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
LEAST_APART_BYTES = 64 << 10
GAP_BYTES = {"store": 1 << 20, "url": 3 << 19}
"""The store transfers chunks of this size, and a request to a URL takes about as long as the
transfer of so many bytes."""
FETCHED_BYTES = 16 << 20
"""The limit for places that are fetched together."""
_MARGIN_BYTES = 64
"""A format looks at a few bytes before a place, to see whether a record begins there."""
LEAST_PLACES = 4
"""The minimum number of places in a split, unless it is too small for them."""
PLACE_BYTES = 32 << 10
PART = 16
"""The size of a place is 1/16 of the distance to the next, at least 32 KiB."""
NUMBER_BYTES = 100
"""A number of a range counts as a record of this size."""
SCAN_BYTES = 8 << 20
"""A partition of a scan counts as this size, because the real one is not known in advance."""
WHOLE_BYTES = 8 << 30
SECTIONS_PART = 8
"""At most 1/8 of the sections of a split are read, unless `PLACES` needs more."""


def chosen(splits: Sequence[Split], partitions: int) -> list[Split]:
    """The splits to sample, each with its `share`. All large splits are among them. Small ones are
    chosen at random, with a probability proportional to their size, and represent the others."""
    count = max(SPLITS, PLACES * partitions // LEAST_PLACES)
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
    return [
        msgspec.structs.replace(split, share=share) for split, share in zip(splits, shares) if share
    ]


def size_of(split: Split) -> int:
    """The size of a split in bytes, estimated for ranges of numbers and scans; at least 1."""
    if split.is_scan:
        return SCAN_BYTES
    numbers = sum(part.stop - part.start for part in split.slices if part.source == "range")
    return split.size_bytes + numbers * NUMBER_BYTES or 1


def places(split: Split, partitions: int, number: int, times: int = 1) -> Split:
    """The places to read in a sampled split, spread over all its bytes. Returns the split itself if
    it must be read completely. `number` is the number of the split. Places are `times` as large as
    usual."""
    needed = math.ceil(PLACES * partitions * split.share)
    count = min(max(MORE_PLACES * needed, LEAST_PLACES), split.size_bytes // LEAST_APART_BYTES)
    if count < needed or not all(part.splittable for part in split.slices):
        return split
    apart = split.size_bytes // count
    size = times * max(PLACE_BYTES, apart // PART)
    if size > apart // 2:
        return split
    # Distances vary, as equal distances could coincide with a period in the data.
    random = Random(number)
    starts = (at * apart + random.randrange(apart - size) for at in range(count))
    sampled = (_between(split.slices, start, start + size) for start in starts)
    return msgspec.structs.replace(split, slices=tuple(chain.from_iterable(sampled)))


def needs_sections(split: Split) -> bool:
    """True if a sampled split has no `places`, and reading all such splits would be too much."""
    is_much = split.size_bytes > WHOLE_BYTES * split.share
    return is_much and not all(part.splittable for part in split.slices)


def some_sections(split: Split, sections: Sequence[Slice], partitions: int, number: int) -> Split:
    """Like `places`, for a split with these `sections`. Each is chosen with about the same
    probability, so they stand for the others only if none has much of the split."""
    needed = max(math.ceil(PLACES * partitions * split.share), LEAST_PLACES)
    sizes = [section.size_bytes for section in sections]
    if not any(sizes) or max(sizes) * needed > sum(sizes) or len(sections) < 2 * needed:
        return split
    count = max(needed, min(MORE_PLACES * needed, len(sections) // SECTIONS_PART))
    random = Random(number)
    ends = pairwise(at * len(sections) // count for at in range(count + 1))
    sampled = tuple(sections[random.randrange(start, stop)] for start, stop in ends)
    return msgspec.structs.replace(split, slices=sampled)


def to_fetch(split: Split, sampled: Split) -> list[Slice]:
    """The ranges that are fetched with one request each to read the `sampled` places of a split.
    Places are joined if the bytes between them cost less than a request. Empty for local files,
    and for sections, whose formats know best what to fetch."""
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


def _between(slices: Sequence[Slice], start: int, stop: int) -> Iterator[Slice]:
    """The bytes from `start` up to `stop` of the concatenated slices."""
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
