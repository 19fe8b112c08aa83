"""The number of reducers of a step with `reducers="auto"`.

It shows in the output, so it follows from the size of the step's input alone, never from the slots.
It is a power of two, so it rarely changes when the input grows a little.
"""

from collections.abc import Iterable

from mapreduce.data.inputs import Split
from mapreduce.data.inputs.split_sizes import LARGE_INPUT_BYTES, doublings
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.shuffle.sampling import size_of

FEW = 8
"""Up to this number a reducer gets at most 1 MiB, so that a small job uses several cores."""
LARGE_BYTES = 64 * MIB
"""Beyond it a reducer gets up to this size, as each map task stores a piece for it."""
MOST = 1024


def for_splits(splits: Iterable[Split], spec: JobSpec) -> int:
    size_bytes = sum(map(size_of, splits))
    wanted = for_size(size_bytes)
    return wanted if spec.limits_tasks else min(wanted, most_for(size_bytes))


def most_for(size_bytes: int) -> int:
    """The partitions of a large input grow, or its pieces would become tiny. Their number doubles
    when the input has grown eightfold.

    >>> [most_for(size * 10**9) for size in (8, 30, 100, 1000, 5000)]
    [128, 128, 256, 512, 1024]
    """
    return min(MOST, LARGE_INPUT_BYTES // LARGE_BYTES << doublings(size_bytes) // 3)


def for_size(size_bytes: int) -> int:
    """The number of reducers for an input of this size.

    >>> [for_size(size * MIB) for size in (0, 1, 3, 100, 1024, 10**6)]
    [1, 1, 4, 8, 16, 1024]
    """
    small = -(-size_bytes // MIB)
    large = -(-size_bytes // LARGE_BYTES)
    wanted = min(MOST, max(1, min(small, FEW), large))
    return 1 << (wanted - 1).bit_length()
