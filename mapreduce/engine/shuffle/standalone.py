"""The shuffle for programs that use it without a job. They import these names from the package.

These collectors need only the numbers of the map task and its attempt, the number of partitions,
and a function that stores blocks.
"""

from collections.abc import Callable
from typing import Any

import mapreduce.engine.shuffle.lines.collector as linecollector
import mapreduce.engine.shuffle.pairs.collector as collector
from mapreduce.engine.shuffle.combining import Fold
from mapreduce.engine.shuffle.lines.text import LinePairs
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Put
from mapreduce.engine.shuffle.reduce_input import group_by_key as grouped
from mapreduce.engine.shuffle.reduce_input import group_by_map as by_map

__all__ = ["Collector", "Fold", "LineCollector", "LinePairs", "by_map", "grouped"]


class _Standalone:
    """Makes the writer and the partitioning that a collector needs."""

    def __init__(
        self,
        map_index: int,
        attempt: int,
        partitions: int,
        put: Put,
        *,
        partition: Callable[[Any, int], int] | None = None,
        **options: Any,
    ) -> None:
        writer = PieceWriter(map_index, attempt, put)
        super().__init__(writer, Partitioning(partitions, partition), **options)  # type: ignore[call-arg]


class Collector(_Standalone, collector.PairCollector):
    """Collects pairs and stores them as pieces, without a job.

    >>> stored = []
    >>> pairs = Collector(0, 1, 1, lambda *block: stored.append(block))
    >>> pairs.collect([("to", 1), ("be", 1), ("to", 1)])
    >>> [(piece.partition, piece.records) for piece in pairs.finish()]
    [(0, 3)]
    """


class LineCollector(_Standalone, linecollector.LineCollector):
    """Collects lines and stores them as pieces, without a job."""
