"""A compact index of one map attempt's pieces: 12 bytes per piece, or 13 with a salt.

The master keeps an index for every map task of a step, and a terabyte has millions of pieces.
So the fields that an attempt's pieces share are stored once, and the rest are packed as rows:

    row := partition blocks records size_bytes    little-endian, unsigned; 2, 2, 4 and 4 bytes, or
                                                  8 bytes each in a run that needs it
"""

import itertools
import struct
import sys
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Self

import msgspec

from mapreduce.engine.shuffle.pieces import LineForm, Piece

_NARROW = struct.Struct("<HHII")
_WIDE = struct.Struct("<QQQQ")
_row_of = attrgetter("partition", "blocks", "records", "size_bytes")


class SortedRun(msgspec.Struct, frozen=True, array_like=True):
    """The pieces of one sorted run, packed as one row per non-empty partition, in order.

    `run`, `lines` and `is_table` have the same meaning as in `Piece`.
    """

    run: int
    rows: bytes
    is_wide: bool = False
    lines: LineForm | None = None
    is_table: bool = False
    attached: tuple[tuple[bytes, ...], ...] = ()
    """`Piece.attached` (inline blocks) for each row. Empty if all blocks are in the store."""
    salts: bytes = b""
    """`Piece.salt` for each row, one byte each. Empty if all salts are 0."""

    def __post_init__(self) -> None:
        lengths = {len(self.attached), len(self.salts)}
        if len(self.rows) % self._row.size or not lengths <= {0, len(self)}:
            raise ValueError("the rows of a sorted run are incomplete")

    @classmethod
    def of(cls, pieces: Sequence[Piece]) -> Self:
        try:
            rows = b"".join(_NARROW.pack(*_row_of(piece)) for piece in pieces)
            is_wide = False
        except struct.error:
            rows = b"".join(_WIDE.pack(*_row_of(piece)) for piece in pieces)
            is_wide = True
        first = pieces[0]
        attached = tuple(piece.attached for piece in pieces)
        salts = bytes(piece.salt for piece in pieces)
        return cls(
            first.run,
            rows,
            is_wide,
            first.lines,
            first.is_table,
            attached if any(attached) else (),
            salts if any(salts) else b"",
        )

    def __len__(self) -> int:
        return len(self.rows) // self._row.size

    def row(self, index: int) -> tuple[int, int, int, int]:
        return self._row.unpack_from(self.rows, index * self._row.size)

    def find(self, partition: int) -> int | None:
        """Return the index of a partition's row, or None if the partition received no pairs."""
        count = len(self)
        # No earlier partition is empty, so the row index equals the partition.
        if partition < count and self.row(partition)[0] == partition:
            return partition
        index = bisect_left(range(count), partition, key=lambda index: self.row(index)[0])
        return index if index < count and self.row(index)[0] == partition else None

    @property
    def _row(self) -> struct.Struct:
        return _WIDE if self.is_wide else _NARROW


class MapOutput(msgspec.Struct, frozen=True, omit_defaults=True):
    """The pieces of one map attempt in compact form.

    Iteration yields `Piece` objects by run and partition. The fields other than `runs` are
    the `Piece` fields that all pieces share.

    >>> pieces = [Piece(7, 1, partition, 0, 1, 20, 300) for partition in (0, 5)]
    >>> output = MapOutput.of(pieces)
    >>> list(output) == pieces, list(output.of_partition(5)) == pieces[1:], len(output.runs[0].rows)
    (True, True, 24)
    """

    map_index: int = 0
    attempt: int = 0
    runs: tuple[SortedRun, ...] = ()
    column_types: str = ""
    origin: str = ""
    checksum: int = 0

    def __post_init__(self) -> None:
        # Intern the string because most map tasks report the same column types, and for 1,000
        # columns it is larger than all rows together.
        msgspec.structs.force_setattr(self, "column_types", sys.intern(self.column_types))

    @classmethod
    def of(cls, pieces: Iterable[Piece]) -> Self:
        """Pack pieces, which must all come from the same attempt."""
        in_order = sorted(pieces, key=attrgetter("run", "partition"))
        if not in_order:
            return cls()
        by_run = itertools.groupby(in_order, attrgetter("run", "lines", "is_table"))
        try:
            runs = tuple(SortedRun.of(list(group)) for _, group in by_run)
        except struct.error:
            raise ValueError("a piece has a negative number") from None
        first = in_order[0]
        return cls(
            first.map_index, first.attempt, runs, first.column_types, first.origin, first.checksum
        )

    def __len__(self) -> int:
        return sum(map(len, self.runs))

    def __iter__(self) -> Iterator[Piece]:
        return (self._piece(run, index) for run in self.runs for index in range(len(run)))

    def of_partition(self, partition: int) -> Iterator[Piece]:
        for run in self.runs:
            if (index := run.find(partition)) is not None:
                yield self._piece(run, index)

    def _piece(self, run: SortedRun, index: int) -> Piece:
        partition, blocks, records, size_bytes = run.row(index)
        return Piece(
            self.map_index,
            self.attempt,
            partition,
            run.run,
            blocks,
            records,
            size_bytes,
            run.lines,
            run.is_table,
            run.attached[index] if run.attached else (),
            self.column_types,
            self.origin,
            run.salts[index] if run.salts else 0,
            self.checksum,
        )


def for_reducer(outputs: Iterable[MapOutput], partition: int) -> tuple[Piece, ...]:
    """Return the pieces to send to a partition's reduce task, ordered by map task.

    Each distinct `column_types` string is included only once. The task needs the column types
    even of maps that have no pairs for it, such as the other side of a join, so empty pieces
    are added to carry them.
    """
    pieces = []
    sent_types = set[str]()
    for output in sorted(outputs, key=attrgetter("map_index")):
        for piece in output.of_partition(partition):
            if not piece.column_types or piece.column_types not in sent_types:
                sent_types.add(piece.column_types)
                pieces.append(piece)
            elif piece.records:  # drop a piece that has no pairs and no new column types
                pieces.append(msgspec.structs.replace(piece, column_types=""))
        if (types := output.column_types) and types not in sent_types:
            sent_types.add(types)
            place = output.map_index, output.attempt, partition
            pieces.append(Piece(*place, 0, 0, 0, 0, column_types=types, origin=output.origin))
    return tuple(pieces)
