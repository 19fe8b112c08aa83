"""Decides where one split ends and the next begins, from the names and sizes of files alone.

A map task's borders show in results: in its random numbers, in `setup` and `cleanup`, in sums of
floats. So they must not depend on replicas, slots or folders. They should also stay when a file is
added. Filling one split after the other would move all borders behind the new file. Instead each
possible border has a hash of its place, and borders are removed in the order of these hashes, so a
change rarely reaches beyond its neighbours.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

MOST_BYTES = 16 << 20
"""The largest default size, unless the input is large. It is that of an extent in the store, which
is on the same nodes."""
LARGE_INPUT_BYTES = 8 << 30
"""Above this size splits grow with the input. Each stores a piece for every partition, so the
number of pieces would otherwise grow with the square of the input."""
SMALL_BYTES = 128 << 10
"""By default an input of this size is one task: sharing it would cost about as much as it saves."""
SPLITS = 12
"""By default an input between these sizes gets about this many splits, and one of many small
files a few times as many. More would cost time: each task combines only its own pairs."""
FREE_BYTES = 3 << 20
"""So much input does not make splits larger. In a small input, each new file would do so."""
ALONE = 3, 8
"""By default two neighbours stay apart if each fills 1/3 to 1/8 of a split, depending on the rank
of their border: together they would rarely be on one node. Nor is a split of a large input, so
there they join."""
FEW_SLICES = 200
"""By default an input of fewer than about so many slices keeps each border that outranks both of
its neighbours: see `_fixed_borders`."""


class Sizes(NamedTuple):
    """The limits for the splits of one step."""

    split_bytes: int
    least_bytes: int = 0
    input_bytes: int | None = None
    """The size of all input, if the job leaves the size of splits open. Then they may be smaller
    than `split_bytes`."""
    is_growing: bool = False
    """True if `split_bytes` is the `most_bytes` of the input."""

    def limit(self, rank: float) -> float:
        """The size above which the border of this rank is needed. It differs between borders, so
        that they disappear one by one while the input grows, and not all at once."""
        if self.input_bytes is None:
            return self.split_bytes
        wanted = (self.input_bytes - FREE_BYTES) / SPLITS * (2 - rank)
        return min(self.split_bytes, max(wanted, SMALL_BYTES, self.least_bytes))


def doublings(input_bytes: int) -> int:
    """How often `LARGE_INPUT_BYTES` has to be doubled to hold the input."""
    return (max(0, input_bytes - 1) // LARGE_INPUT_BYTES).bit_length()


def most_bytes(input_bytes: int) -> int:
    """The largest default size of a split. It doubles when a large input has grown fourfold.

    >>> [most_bytes(size * 10**9) >> 20 for size in (8, 10, 100, 1000, 5000)]
    [16, 32, 64, 256, 512]
    """
    return MOST_BYTES << (doublings(input_bytes) + 1) // 2


def rank_of(name: str, position: int) -> float:
    """A number from 0 to 1 for a place in a file, the same in every process."""
    place = f"{name} {position}".encode(errors="surrogatepass")
    return int.from_bytes(hashlib.blake2b(place, digest_size=6).digest()) / (1 << 48)


def cut(name: str, size_bytes: int, sizes: Sizes) -> Iterator[tuple[int, int]]:
    """The start and stop of each range of a file. A rest below `least_bytes` joins the last one.

    >>> list(cut("a.txt", 25, Sizes(10))), list(cut("a.txt", 25, Sizes(10, least_bytes=6)))
    ([(0, 10), (10, 20), (20, 25)], [(0, 10), (10, 25)])
    """
    last_start = size_bytes - max(1, sizes.least_bytes)
    starts = range(sizes.split_bytes, last_start + 1, sizes.split_bytes)
    for start, stop in pairwise([0, *starts, size_bytes]):
        is_open = sizes.input_bytes is not None
        yield from _halve(name, start, stop, sizes) if is_open else [(start, stop)]


def _halve(name: str, start: int, stop: int, sizes: Sizes) -> Iterator[tuple[int, int]]:
    """Cut near the middle, at a multiple of a power of two: such a place stays while the file grows
    a little, and is near the end of a chunk in the store."""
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
    """The ranges of an input's file with this number, after files of `offset` bytes. They begin at
    the same places if the input ends earlier. They grow, so that a small input has several and a
    large one not too many.

    >>> [start >> 10 for start, _ in cut_stably(0, 0, 1 << 20, Sizes(MOST_BYTES))]
    [0, 128, 256, 384, 512, 640, 800, 1000]
    >>> [start >> 10 for start, _ in cut_stably(2, 0, 1 << 20, Sizes(MOST_BYTES))]
    [0, 512]
    """
    start = 0
    first_bytes = SMALL_BYTES << number
    while start < size_bytes:
        split_bytes = most_bytes(offset + start) if sizes.is_growing else sizes.split_bytes
        stop = start + min(split_bytes, max(first_bytes, start // 4))
        yield start, min(stop, size_bytes)
        start = stop


def combine_stably(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> list[range]:
    """Like `combine`, but a border depends only on what comes before it, so splits grow as in
    `cut_stably`. One that is large enough ends at the next low rank, as in content-defined
    chunking: after an added slice, the borders soon are the old ones again.

    >>> combine_stably([SMALL_BYTES // 2] * 5, [0.1, 0.1, 0.9, 0.1, 0.1], Sizes(MOST_BYTES))
    [range(0, 3), range(3, 5)]
    """
    starts = [0]
    offset = 0
    held_bytes = 0
    for border, last_bytes in enumerate(size_bytes[:-1], 1):
        held_bytes += last_bytes
        split_bytes = most_bytes(offset) if sizes.is_growing else sizes.split_bytes
        enough_bytes = max(SMALL_BYTES, offset // 8)
        is_low = ranks[border] < last_bytes / enough_bytes
        if held_bytes >= split_bytes or (held_bytes >= enough_bytes and is_low):
            starts.append(border)
            offset = offset + held_bytes
            held_bytes = 0
    return [range(start, stop) for start, stop in pairwise([*starts, len(size_bytes)])]


def combine(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> list[range]:
    """Group adjacent slices into splits. `ranks` are those of the places where the slices begin.

    A split exceeds `split_bytes` only to take in neighbours of less than `least_bytes`.

    >>> combine([4, 4, 4, 4], [0.5, 0.7, 0.1, 0.9], Sizes(10))
    [range(0, 1), range(1, 3), range(3, 4)]
    """

    fixed = _fixed_borders(size_bytes, ranks, sizes)

    def fit(left: int, right: int, border: int) -> bool:
        if border in fixed and left + right > SMALL_BYTES:
            return False
        rank = ranks[border]
        limit = sizes.limit(rank)
        alone_bytes = limit / (ALONE[0] + rank * (ALONE[1] - ALONE[0]))
        is_near_data = sizes.input_bytes is not None and sizes.split_bytes <= MOST_BYTES
        may_join = not is_near_data or min(left, right) <= alone_bytes
        return left + right <= limit and (may_join or left + right <= SMALL_BYTES)

    groups = _Groups(size_bytes, ranks)
    groups.join(fit)
    if sizes.least_bytes:  # small ones join each other first, or one split might take in all
        groups.join(lambda left, right, _: max(left, right) < sizes.least_bytes)
        groups.join(lambda left, right, _: min(left, right) < sizes.least_bytes)
    return groups.ranges()


def _fixed_borders(size_bytes: Sequence[int], ranks: Sequence[float], sizes: Sizes) -> set[int]:
    """The borders that no change reaches beyond. They are about three slices apart.

    With 100 files a split by size alone may have a tenth of them, and one new file may change two
    such splits. Whether a border is fixed depends on the four slices around it.
    """
    if sizes.input_bytes is None:
        return set()
    least_bytes = 4 * sizes.input_bytes / FEW_SLICES
    return {
        border
        for border in range(1, len(ranks))
        if ranks[border] == max(ranks[max(1, border - 1) : border + 2])
        and sum(size_bytes[max(0, border - 2) : border + 2]) > least_bytes * (2 - ranks[border])
    }


class _Groups:
    """Runs of adjacent slices. At first each slice is one. Border N is before slice N."""

    def __init__(self, size_bytes: Sequence[int], ranks: Sequence[float]) -> None:
        count = len(size_bytes)
        self._borders = sorted(range(1, count), key=ranks.__getitem__)
        self._bytes = list(size_bytes)
        """The size of each group, at the border where it begins."""
        self._before = list(range(-1, count))
        self._after = list(range(1, count + 1))

    def join(self, belong_together: Callable[[int, int, int], bool]) -> None:
        """Remove borders, by rank. The function gets the sizes on both sides, and the border."""
        kept = []
        for border in self._borders:
            start = self._before[border]
            stop = self._after[border]
            if belong_together(self._bytes[start], self._bytes[border], border):
                self._bytes[start] += self._bytes[border]
                self._after[start], self._before[stop] = stop, start
            else:
                kept.append(border)
        self._borders = kept

    def ranges(self) -> list[range]:
        return [range(start, self._after[start]) for start in [0, *sorted(self._borders)]]
