"""Stores the runs of a map attempt as pieces, one for each partition of a run."""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field

import msgspec

from mapreduce.engine.shuffle.blocks import Block, checksum_in
from mapreduce.engine.shuffle.pieces import LineForm, Piece, Put


@dataclass
class PieceWriter:
    """Stores the blocks of one map attempt with `put`."""

    map_index: int
    attempt: int
    put: Put
    runs: int = 0
    """The number of sorted runs started so far. `write` adds blocks to the latest run."""
    _pieces: dict[tuple[int, int], Piece] = field(default_factory=dict)
    _digest: hashlib.blake2b = field(default_factory=lambda: hashlib.blake2b(digest_size=5))
    """The digest is short, so that the sum of millions of them fits into 64 bits."""

    @property
    def pieces(self) -> tuple[Piece, ...]:
        """All pieces, in order of run and partition."""
        checksum = int.from_bytes(self._digest.digest())
        in_order = (self._pieces[key] for key in sorted(self._pieces))
        return tuple(msgspec.structs.replace(piece, checksum=checksum) for piece in in_order)

    @property
    def records(self) -> int:
        """The number of values in all pieces."""
        return sum(piece.records for piece in self._pieces.values())

    def write(
        self,
        partition: int,
        blocks: Iterable[Block],
        lines: LineForm | None = None,
        is_table: bool = False,
    ) -> None:
        """Append blocks to a partition's piece. `lines` is their format if they contain lines."""
        run = self.runs - 1
        piece = self._pieces.get((run, partition)) or Piece(
            self.map_index, self.attempt, partition, run, 0, 0, 0, lines, is_table
        )
        count = piece.blocks
        records = piece.records
        size_bytes = piece.size_bytes
        for block in blocks:
            self.put(partition, run, count, block.data)
            self._digest.update(b"%d %d %b" % (partition, run, checksum_in(block.data)))
            count += 1
            records += block.records
            size_bytes += block.size_bytes
        self._pieces[run, partition] = msgspec.structs.replace(
            piece, blocks=count, records=records, size_bytes=size_bytes
        )
