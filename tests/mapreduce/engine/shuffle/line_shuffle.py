"""An in-memory shuffle of lines, with sample inputs and a reference parser."""

import random
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from mapreduce.engine import shuffle
from mapreduce.engine.shuffle.lines.collector import LineCollector
from mapreduce.engine.shuffle.lines.text import LinePairs, whole_lines
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Group, Piece

Pairs = list[tuple[bytes, bytes | None]]


def plain(text: bytes, separator: bytes = b"\t", count: int = 1) -> Pairs:
    """Parse `text` into pairs line by line, as a reference for the optimised parser."""
    lines = text.split(b"\n")
    found: Pairs = []
    for line in lines if lines[-1] else lines[:-1]:
        parts = line.split(separator)
        has_value = len(parts) > count
        rest = separator.join(parts[count:]) if has_value else None
        found.append((separator.join(parts[:count]), rest))
    return found


def blocks(text: bytes, seed: int) -> list[bytes]:
    draw = random.Random(seed)
    at, some = 0, []
    while at < len(text):
        size = draw.choice([1, 2, 5, 40])
        some.append(text[at : at + size])
        at += size
    return some


TEXTS = {
    "one value": b"to\t1\nbe\t1\n\t1\n",
    "one value but for a line": b"to\t1\nbe\t1\nor\t11\n",
    "a value that ends as another": b"to\t11\nbe\t1\n",
    "a tab in a key's place": b"a\tb\t1\nc\n",
    "as many tabs as lines": b"a\tb\tc\nd\ne\tf\n",
    "no tabs": b"to\nbe\n\nor",
    "tabs in values": b"a\t1\t2\nb\t\t\n",
    "a value in every line": b"a\t1\nb\t2\nc\t\n",
    "no last newline": b"a\t1\nb\t2",
    "bytes that are no text": b"\xff\xfe\t\x80\n\x00\t\r\n",
    "nothing": b"",
    "one empty line": b"\n",
}


class Blocks:
    """An in-memory store for shuffle blocks."""

    def __init__(self) -> None:
        self.stored: dict[tuple[int, int, int, int], bytes] = {}

    def collect(
        self,
        map_index: int,
        partitions: int,
        text: bytes,
        how: type,
        partition: Any = None,
        **options: Any,
    ) -> tuple[Piece, ...]:
        """Collect `text` in chunks of up to 40 bytes as map output, and return the pieces."""
        pairs = LinePairs(whole_lines(blocks(text, map_index)))

        def put(partition: int, run: int, block: int, data: bytes) -> None:
            self.stored[map_index, partition, run, block] = data

        into = PieceWriter(map_index, 1, put), Partitioning(partitions, partition)
        if how is PairCollector:
            collector = PairCollector(*into, **options)
            collector.collect(pairs)
            return collector.finish()
        scratch = Path(tempfile.gettempdir())
        with closing(LineCollector(*into, form=pairs.form, scratch=scratch, **options)) as sorting:
            sorting.collect(pairs)
            return sorting.finish()

    def fetch(self, wanted: Sequence[tuple[Piece, int]]) -> list[bytes | None]:
        return [self.stored.get((p.map_index, p.partition, p.run, block)) for p, block in wanted]

    def grouped(self, pieces: Sequence[Piece], partition: int = 0) -> Iterator[Group]:
        some = [piece for piece in pieces if piece.partition == partition]
        random.Random(1).shuffle(some)
        return shuffle.grouped(some, self.fetch, scratch=Path(tempfile.gettempdir()))
