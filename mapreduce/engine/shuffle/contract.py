"""What the shuffles of pairs, lines and tables have in common.

    map task     a `MapOutputCollector` stores the mapper's output with a `PieceWriter`
    reduce task  a `Gather` fetches the pieces of one partition, merges them, and returns groups

Every shuffle promises the same:
- A key is in the partition that its `Partitioning` names.
- Groups are in the order of the `Ordering`, values in the order of map tasks and of emission.
- The result does not depend on the memory limit, unless a combiner does.
- Any block can be read as pairs (`blocks.decoded`), so a partition may have pieces of all kinds.

tests/mapreduce/engine/shuffle/test_contract.py checks this for each of them.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from mapreduce.api import Pair
from mapreduce.engine.shuffle.ordering import PLAIN, Ordering
from mapreduce.engine.shuffle.pieces import MEMORY_BYTES, Group, Piece
from mapreduce.engine.shuffle.progress import ReduceProgress


class MapOutputCollector(Protocol):
    """Collects the output of one map attempt and stores it as pieces."""

    counters: Counter[str]
    """Job counters. `spills` counts the sorted runs written because memory was full."""

    def collect(self, pairs: Iterable[Pair]) -> None:
        """Collect all pairs. Raises `BadPair` for a non-pair or an invalid key."""

    def finish(self) -> tuple[Piece, ...]:
        """Store the pairs that are still buffered, and return all pieces by run and partition."""


Gather = Callable[..., Iterator[Group]]
"""A function `gather(pieces, fetch, **options)` that reads pieces and groups their pairs.

The options are the fields of `GroupingOptions`. It raises `PieceLost` if a block is missing
or corrupt, `BadRecord` if keys or values can't be compared, and `ScratchFailed` if the local
disk is full.
"""


@dataclass(frozen=True)
class GroupingOptions:
    """Options for grouping the input of a reduce task.

    Pairs beyond `memory_bytes` are spilled to a temporary folder in `scratch`. Grouping
    records spills in `counters`, and updates `progress`.
    """

    scratch: Path
    ordering: Ordering = PLAIN
    memory_bytes: int = MEMORY_BYTES
    counters: Counter[str] = field(default_factory=Counter)
    progress: ReduceProgress = field(default_factory=ReduceProgress)
