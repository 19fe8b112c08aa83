"""What the shuffles of pairs, lines and tables have in common.

    map task     a `Collector` takes the mapper's output, and stores it with a `PieceWriter`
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


class Collector(Protocol):
    """Collects the output of one map attempt and stores it as pieces."""

    counters: Counter[str]
    """Those of the job. `spills` are runs that were written because the memory was full."""

    def collect(self, pairs: Iterable[Pair]) -> None:
        """Collect all pairs. Raises `BadPair` for what is not a pair, or has no valid key."""

    def finish(self) -> tuple[Piece, ...]:
        """Write the last run. Returns all pieces, in order of run and partition."""


Gather = Callable[..., Iterator[Group]]
"""Reads pieces as groups: gather(pieces, fetch, **options), with the fields of `GroupingOptions`.
Raises `PieceLost` if a block is missing or corrupt, `BadRecord` if keys or values can't be
compared, and `ScratchFailed` if the local disk is full."""


@dataclass(frozen=True)
class GroupingOptions:
    """The options of a `Gather`. Spilled runs are in a folder below `scratch`, which is removed at
    the end; `counters` counts them. `progress` is updated."""

    scratch: Path
    ordering: Ordering = PLAIN
    memory_bytes: int = MEMORY_BYTES
    counters: Counter[str] = field(default_factory=Counter)
    progress: ReduceProgress = field(default_factory=ReduceProgress)
