"""Decides where one split ends and the next begins, from the names and sizes of files alone.

Split boundaries affect results, through random numbers, `setup` and `cleanup`, and float
sums. So they must not depend on replicas, slots or folders. They should also survive the
addition of a file, but filling splits in order would move every later boundary. Instead,
each candidate boundary has a *rank*, a hash of its file name and offset. Boundaries are
removed in order of rank, so a change rarely affects more than the neighbouring splits.

A dataset's joins and aggregations of Parquet files and of earlier steps use splits of about 4 MiB
or more, if their map tasks run only table operations and no user function. This does not apply if
the job sets a split size, a time limit or a memory limit. Tiny files count as larger than they are
(`min_file_bytes` in `splits.plan`), and `wide_files` afterwards merges splits that contain no rows.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

MAX_SPLIT_BYTES = 16 << 20
"""The maximum default split size for inputs up to `LARGE_INPUT_BYTES`.

It equals the size of an extent, a range of a stored file whose chunks are on the same nodes.
"""
LARGE_INPUT_BYTES = 8 << 30
"""The input size above which the maximum split size grows with the input.

Each map task stores a piece per partition, so pieces would otherwise multiply quadratically.
"""
SMALL_BYTES = 128 << 10
"""By default an input up to this size is one task, as dividing it would not save time."""
SPLITS = 12
"""The approximate default number of splits for a medium-sized input.

An input of many small files gets a few times as many. More splits would cost time, because
each task combines only its own pairs.
"""
FREE_BYTES = 3 << 20
"""The amount of input that is ignored when the default split size is computed.

Otherwise each file added to a small input would change the split size.
"""
ALONE = 3, 8
"""By default, adjacent slices are not merged if each fills 1/3 to 1/8 of a split.

The fraction depends on the rank of their boundary. A merged split would rarely be local to
one node. Large inputs are exempt, because their splits span nodes anyway.
"""
FEW_SLICES = 200
"""The approximate slice count below which `_fixed_boundaries` pins some split boundaries."""


class Sizes(NamedTuple):
    """The limits for the splits of one step."""

    split_bytes: int
    least_bytes: int = 0
    input_bytes: int | None = None
    """The total input size, or None if the job sets its own split size.

    When it is set, splits may be smaller than `split_bytes`.
    """
    is_growing: bool = False
    """True if `split_bytes` was derived from the input's size."""

    def limit(self, rank: float) -> float:
        """Return the maximum size of a split that spans a candidate boundary of this rank.

        The limit varies with the rank, so boundaries disappear gradually as the input grows.
        """
        if self.input_bytes is None:
            return self.split_bytes
        wanted = (self.input_bytes - FREE_BYTES) / SPLITS * (2 - rank)
        return min(self.split_bytes, max(wanted, SMALL_BYTES, self.least_bytes))


def doublings(input_bytes: int) -> int:
    """Return how often `LARGE_INPUT_BYTES` must be doubled to reach the input's size."""
    return (max(0, input_bytes - 1) // LARGE_INPUT_BYTES).bit_length()


def max_split_bytes(input_bytes: int) -> int:
    """Return the maximum default split size, which doubles when a large input grows fourfold.

    >>> [max_split_bytes(size * 10**9) >> 20 for size in (8, 10, 100, 1000, 5000)]
    [16, 32, 64, 256, 512]
    """
    return MAX_SPLIT_BYTES << (doublings(input_bytes) + 1) // 2


def rank_of(name: str, position: int) -> float:
    """Hash a position in a file to a number from 0 to 1, the same in every process."""
    place = f"{name} {position}".encode(errors="surrogatepass")
    return int.from_bytes(hashlib.blake2b(place, digest_size=6).digest()) / (1 << 48)


def cut(name: str, size_bytes: int, sizes: Sizes) -> Iterator[tuple[int, int]]:
    """Cut a file into slices, and yield the start and stop of each.

    A remainder smaller than `least_bytes` is added to the last slice.

    >>> list(cut("a.txt", 25, Sizes(10))), list(cut("a.txt", 25, Sizes(10, least_bytes=6)))
    ([(0, 10), (10, 20), (20, 25)], [(0, 10), (10, 25)])
    """
    last_start = size_bytes - max(1, sizes.least_bytes)
    starts = range(sizes.split_bytes, last_start + 1, sizes.split_bytes)
    for start, stop in pairwise([0, *starts, size_bytes]):
        is_automatic = sizes.input_bytes is not None
        yield from _halve(name, start, stop, sizes) if is_automatic else [(start, stop)]


def _halve(name: str, start: int, stop: int, sizes: Sizes) -> Iterator[tuple[int, int]]:
    """Halve a byte range recursively until each part is within the size limit."""
    # Cut at a multiple of a power of two: that offset does not move when the file grows a
    # little, and is near the end of a chunk in the store.
    step = 1 << ((stop - start) // 4).bit_length()
    middle = ((start + stop + step) // 2) // step * step
    if stop - start <= SMALL_BYTES or stop - start <= sizes.limit(rank_of(name, middle)):
        yield start, stop
    else:
        yield from _halve(name, start, middle, sizes)
        yield from _halve(name, middle, stop, sizes)


def cut_stably(
    number: int, offset: int, size_bytes: int, sizes: Sizes
) -> Iterator[tuple[int, int]]:
    """Cut a file into ranges whose starts don't depend on how much input follows.

    `number` is the file's index in its input, and `offset` the total size of earlier files.
    The ranges grow, so that a small input has several and a large one not too many.

    >>> [start >> 10 for start, _ in cut_stably(0, 0, 1 << 20, Sizes(MAX_SPLIT_BYTES))]
    [0, 128, 256, 384, 512, 640, 800, 1000]
    >>> [start >> 10 for start, _ in cut_stably(2, 0, 1 << 20, Sizes(MAX_SPLIT_BYTES))]
    [0, 512]
    """
    start = 0
    first_bytes = SMALL_BYTES << number
    while start < size_bytes:
        split_bytes = max_split_bytes(offset + start) if sizes.is_growing else sizes.split_bytes
        stop = start + min(split_bytes, max(first_bytes, start // 4))
        yield start, min(stop, size_bytes)
        start = stop


def combine_stably(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> list[range]:
    """Group adjacent slices into splits whose boundaries depend only on earlier slices.

    Splits grow as in `cut_stably`. A split that is large enough ends at the next low rank, as
    in content-defined chunking, so the old boundaries resume soon after an inserted slice.

    >>> combine_stably([SMALL_BYTES // 2] * 5, [0.1, 0.1, 0.9, 0.1, 0.1], Sizes(MAX_SPLIT_BYTES))
    [range(0, 3), range(3, 5)]
    """
    starts = [0]
    offset = 0
    held_bytes = 0
    for boundary, last_bytes in enumerate(size_bytes[:-1], 1):
        held_bytes += last_bytes
        split_bytes = max_split_bytes(offset) if sizes.is_growing else sizes.split_bytes
        enough_bytes = max(SMALL_BYTES, offset // 8)
        is_low = ranks[boundary] < last_bytes / enough_bytes
        if held_bytes >= split_bytes or (held_bytes >= enough_bytes and is_low):
            starts.append(boundary)
            offset = offset + held_bytes
            held_bytes = 0
    return [range(start, stop) for start, stop in pairwise([*starts, len(size_bytes)])]


def combine(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> list[range]:
    """Group adjacent slices into splits, given each slice's size and the rank of its start.

    A split exceeds `split_bytes` only to absorb neighbours smaller than `least_bytes`.

    >>> combine([4, 4, 4, 4], [0.5, 0.7, 0.1, 0.9], Sizes(10))
    [range(0, 1), range(1, 3), range(3, 4)]
    """
    fixed = _fixed_boundaries(size_bytes, ranks, sizes)

    def fit(left: int, right: int, boundary: int) -> bool:
        if boundary in fixed and left + right > SMALL_BYTES:
            return False
        rank = ranks[boundary]
        limit = sizes.limit(rank)
        alone_bytes = limit / (ALONE[0] + rank * (ALONE[1] - ALONE[0]))
        is_near_data = sizes.input_bytes is not None and sizes.split_bytes <= MAX_SPLIT_BYTES
        may_join = not is_near_data or min(left, right) <= alone_bytes
        return left + right <= limit and (may_join or left + right <= SMALL_BYTES)

    groups = _Groups(size_bytes, ranks)
    groups.join(fit)
    if sizes.least_bytes:
        # Merge small groups with each other first, or one split might absorb them all.
        groups.join(lambda left, right, _: max(left, right) < sizes.least_bytes)
        groups.join(lambda left, right, _: min(left, right) < sizes.least_bytes)
    return groups.ranges()


def _fixed_boundaries(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> set[int]:
    """Return split boundaries to pin, so that a changed file affects only nearby splits.

    With 100 files, a split chosen by size alone may hold a tenth of them, and one new file may
    change two such splits. A pinned boundary outranks both of its neighbours, so there is one
    about every three slices, and it depends on the four slices around it.
    """
    if sizes.input_bytes is None:
        return set()
    min_bytes = 4 * sizes.input_bytes / FEW_SLICES
    return {
        boundary
        for boundary in range(1, len(ranks))
        if ranks[boundary] == max(ranks[max(1, boundary - 1) : boundary + 2])
        and sum(size_bytes[max(0, boundary - 2) : boundary + 2]) > min_bytes * (2 - ranks[boundary])
    }


class _Groups:
    """Groups of adjacent slices, initially one per slice. Boundary N is before slice N."""

    def __init__(self, size_bytes: Sequence[int], ranks: Sequence[float]) -> None:
        count = len(size_bytes)
        self._boundaries = sorted(range(1, count), key=ranks.__getitem__)
        self._bytes = list(size_bytes)
        """The size of each group, indexed by its first slice."""
        self._before = list(range(-1, count))
        self._after = list(range(1, count + 1))

    def join(self, belong_together: Callable[[int, int, int], bool]) -> None:
        """Merge groups, in rank order, if `belong_together(left_bytes, right_bytes, boundary)`."""
        kept = []
        for boundary in self._boundaries:
            start = self._before[boundary]
            stop = self._after[boundary]
            if belong_together(self._bytes[start], self._bytes[boundary], boundary):
                self._bytes[start] += self._bytes[boundary]
                self._after[start] = stop
                self._before[stop] = start
            else:
                kept.append(boundary)
        self._boundaries = kept

    def ranges(self) -> list[range]:
        return [range(start, self._after[start]) for start in [0, *sorted(self._boundaries)]]
