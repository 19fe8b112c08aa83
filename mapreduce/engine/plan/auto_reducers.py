"""The number of reducers of a step with `reducers="auto"`.

The number determines the output files, so it depends on the size of the step's input and
never on the available slots. It is a power of two, so it rarely changes when the input grows.

A compressed file counts with its compressed size, and each item of a range or a list counts as 100
bytes. `max_for_size` does not apply to a job with a time or memory limit, which larger tasks might
exceed.
"""

from collections.abc import Iterable

from mapreduce.data.inputs import Split
from mapreduce.data.inputs.split_sizes import LARGE_INPUT_BYTES, doublings
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.shuffle.sampling import size_of

SMALL_JOB_REDUCERS = 8
"""A job gets a reducer per MiB of input up to this count, so small jobs use several cores."""
LARGE_BYTES = 64 * MIB
"""The input per reducer of larger jobs. More reducers would make every map store more pieces."""
MAX_REDUCERS = 1024


def for_splits(splits: Iterable[Split], spec: JobSpec) -> int:
    """Return the number of reducers for a step that reads these splits."""
    size_bytes = sum(map(size_of, splits))
    wanted = for_size(size_bytes)
    return wanted if spec.limits_tasks else min(wanted, max_for_size(size_bytes))


def max_for_size(size_bytes: int) -> int:
    """Return the maximum number of reducers for an input of this size.

    The limit doubles only when the input grows eightfold, because otherwise the pieces of
    a large input would become tiny.

    >>> [max_for_size(size * 10**9) for size in (8, 30, 100, 1000, 5000)]
    [128, 128, 256, 512, 1024]
    """
    return min(MAX_REDUCERS, LARGE_INPUT_BYTES // LARGE_BYTES << doublings(size_bytes) // 3)


def for_size(size_bytes: int) -> int:
    """Return the number of reducers for an input of this size.

    >>> [for_size(size * MIB) for size in (0, 1, 3, 100, 1024, 10**6)]
    [1, 1, 4, 8, 16, 1024]
    """
    small = -(-size_bytes // MIB)
    large = -(-size_bytes // LARGE_BYTES)
    wanted = min(MAX_REDUCERS, max(1, min(small, SMALL_JOB_REDUCERS), large))
    return 1 << (wanted - 1).bit_length()
