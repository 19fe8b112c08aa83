"""An in-memory shuffle of key-value pairs."""

from collections.abc import Iterable, Sequence
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Piece


class Blocks:
    """An in-memory store for shuffle blocks."""

    def __init__(self) -> None:
        self.stored: dict[tuple[int, int, int, int, int], bytes] = {}
        self.fetches = 0

    def collect(
        self,
        map_index: int,
        partitions: int,
        pairs: Iterable[Pair],
        partition: Any = None,
        **options: Any,
    ) -> tuple[Piece, ...]:
        def put(partition: int, run: int, block: int, data: bytes) -> None:
            self.stored[map_index, 1, partition, run, block] = data

        into = PieceWriter(map_index, 1, put), Partitioning(partitions, partition)
        collector = PairCollector(*into, **options)
        collector.collect(pairs)
        return collector.finish()

    def fetch(self, wanted: Sequence[tuple[Piece, int]]) -> list[bytes | None]:
        self.fetches += 1
        return [
            self.stored.get((p.map_index, p.attempt, p.partition, p.run, block))
            for p, block in wanted
        ]
