"""All pieces of one map attempt, in 12 bytes each, and one more for a salt.

The master keeps these for every map task of a step: millions of pieces for a terabyte. So what the
pieces of an attempt have in common is stored once, and their numbers are rows in an array:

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
    """The pieces of one run, in order of partition. The other fields are those of `Piece`."""

    run: int
    rows: bytes
    is_wide: bool = False
    lines: LineForm | None = None
    is_table: bool = False
    attached: tuple[tuple[bytes, ...], ...] = ()
    """For each row its blocks; empty if they are stored."""
    salts: bytes = b""
    """For each row its salt; empty if all are 0."""

    def __post_init__(self) -> None:
        if len(self.rows) % self._row.size or {len(self.attached), len(self.salts)} - {
            0,
            len(self),
        }:
            raise ValueError("the rows of a sorted run are incomplete")

    @classmethod
    def of(cls, pieces: Sequence[Piece]) -> Self:
        try:
            rows = b"".join(_NARROW.pack(*_row_of(one)) for one in pieces)
            is_wide = False
        except struct.error:
            rows = b"".join(_WIDE.pack(*_row_of(one)) for one in pieces)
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
        """The index of the partition's row; None if it has got no pairs."""
        count = len(self)
        if partition < count and self.row(partition)[0] == partition:  # no earlier one is empty
            return partition
        index = bisect_left(range(count), partition, key=lambda index: self.row(index)[0])
        return index if index < count and self.row(index)[0] == partition else None

    @property
    def _row(self) -> struct.Struct:
        return _WIDE if self.is_wide else _NARROW


class MapOutput(msgspec.Struct, frozen=True, omit_defaults=True):
    """Iterates over its pieces, in order of run and partition. The fields are those of `Piece`.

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

    def __post_init__(self) -> None:
        # The types of 1,000 columns are larger than all rows, and the same for most map tasks.
        msgspec.structs.force_setattr(self, "column_types", sys.intern(self.column_types))

    @classmethod
    def of(cls, pieces: Iterable[Piece]) -> Self:
        """`pieces` are those of one attempt."""
        in_order = sorted(pieces, key=attrgetter("run", "partition"))
        if not in_order:
            return cls()
        alike = itertools.groupby(in_order, attrgetter("run", "lines", "is_table"))
        try:
            runs = tuple(SortedRun.of(list(some)) for _, some in alike)
        except struct.error:
            raise ValueError("a piece has a negative number") from None
        first = in_order[0]
        return cls(first.map_index, first.attempt, runs, first.column_types, first.origin)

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
        )


def for_reducer(outputs: Iterable[MapOutput], partition: int) -> tuple[Piece, ...]:
    """The pieces that the reduce task of a partition is sent, in order of map task. Of those with
    the same column types only the first names them. The task gets all types, also those of maps
    without a pair for it, such as the other side of a join."""
    pieces = []
    named = set[str]()
    for output in sorted(outputs, key=attrgetter("map_index")):
        for piece in output.of_partition(partition):
            if not piece.column_types or piece.column_types not in named:
                named.add(piece.column_types)
                pieces.append(piece)
            elif piece.records:  # else it has nothing but the types
                pieces.append(msgspec.structs.replace(piece, column_types=""))
        if (text := output.column_types) and text not in named:
            named.add(text)
            place = output.map_index, output.attempt, partition
            pieces.append(Piece(*place, 0, 0, 0, 0, column_types=text, origin=output.origin))
    return tuple(pieces)
