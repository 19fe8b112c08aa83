"""The number of reducers of a step with `reducers="auto"`.

It shows in the output, so it follows from the size of the step's input alone, never from the slots.
It is a power of two, so it rarely changes when the input grows a little.
"""

from collections.abc import Iterable

from mapreduce.data.inputs import Split
from mapreduce.data.sampling import size_of
from mapreduce.jobs.options import MIB

FEW = 8
"""Up to this number a reducer gets at most 1 MiB, so that a small job uses several cores."""
LARGE_BYTES = 64 * MIB
"""Beyond it a reducer gets up to this size, as each map task stores a piece for it."""
MOST = 1024


def for_splits(splits: Iterable[Split]) -> int:
    return for_size(sum(map(size_of, splits)))


def for_size(size_bytes: int) -> int:
    """
    >>> [for_size(size * MIB) for size in (0, 1, 3, 100, 1024, 10**6)]
    [1, 1, 4, 8, 16, 1024]
    """
    small, large = -(-size_bytes // MIB), -(-size_bytes // LARGE_BYTES)
    wanted = min(MOST, max(1, min(small, FEW), large))
    return 1 << (wanted - 1).bit_length()
