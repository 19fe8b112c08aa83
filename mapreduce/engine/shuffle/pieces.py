"""Pieces: the sorted output of map tasks, which reduce tasks fetch from the store."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

MEMORY_BYTES = 256 << 20
"""The default limit of the memory that one task uses for pairs."""
PIECE_COPIES = 2
"""The number of copies of a piece. Two survive the loss of a host, and a map can run again."""
PIECE_TTL_S = 7 * 24 * 3600.0
"""The time after which pieces expire if their job has not deleted them.

If a job takes longer, the map tasks whose pieces have expired run again.
"""
KEPT_PIECE_TTL_S = 90 * 24 * 3600.0
"""The time after which pieces kept for reuse expire. Most are deleted earlier."""


class LineForm(msgspec.Struct, frozen=True, array_like=True):
    """A line format in which the key is the first `fields` fields, split at `separator`."""

    separator: bytes = b"\t"
    fields: int = 1


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """One partition's share of a sorted run that a map attempt wrote.

    The data is stored as `blocks` values in the store, or inline in `attached` if that is
    set. `records` is the number of pairs, and `size_bytes` their size before compression. If
    `lines` is set, the piece contains lines of that format, sorted by the bytes of their
    keys. If `is_table` is set, its blocks are tables.

    A piece is sorted by key, with two exceptions. The plain Python buffer writes several
    sorted sections if almost all keys are distinct, and the tables of a `Dataset` may be
    unsorted.
    """

    map_index: int
    attempt: int
    partition: int
    run: int
    blocks: int
    records: int
    size_bytes: int
    lines: LineForm | None = None
    is_table: bool = False
    attached: tuple[bytes, ...] = ()
    column_types: str = ""
    """The encoded `columns.known_types.ColumnTypes` of the mapper's tables or rows.

    A reduce task receives each distinct string only once (see `map_output.for_reducer`).
    """
    origin: str = ""
    """The attempt that stored the piece, if it is from the reuse cache (`store_keys.origin`)."""
    salt: int = 0
    """A number in the blocks' store keys that steers their placement (`store_keys.reducer_key`)."""
    checksum: int = 0
    """A checksum of the map attempt's whole output, which all its pieces share."""


Put = Callable[[int, int, int, bytes], None]
"""Stores one block: put(partition, run, block number, data)."""
BlockId = tuple[Piece, int]
"""A piece and the number of one of its blocks."""
Fetch = Callable[[Sequence[BlockId]], Sequence[bytes | None]]
"""A function that reads blocks by their IDs, and returns None for each missing block."""
Group = tuple[Any, Iterator[Any]]
"""A key and its values."""


def checksum_of(pieces: Iterable[Piece]) -> int:
    """Return the checksum of the pieces that a map task has written, or a reduce task has read.

    If all reduce tasks have read the output of the same map attempts, their checksums add up to
    the sum of the checksums of those attempts. Otherwise rows may be lost or doubled, because
    attempts may differ in their keys, as with UUIDs.
    """
    return sum(piece.checksum for piece in pieces if piece.records)


def with_updates(known: Iterable[Piece], new: Iterable[Piece]) -> tuple[Piece, ...]:
    """Merge `new` pieces into `known`, replacing pieces from other attempts of the same maps.

    >>> a, b, again = (Piece(map_index=m, attempt=n, partition=0, run=0, blocks=1, records=1,
    ...     size_bytes=1) for m, n in ((0, 1), (1, 1), (0, 2)))
    >>> with_updates([a], [b, again]) == (b, again)
    True
    """
    attempts = {piece.map_index: piece.attempt for piece in new}
    merged = {
        (piece.map_index, piece.run): piece
        for piece in (*known, *new)
        if piece.attempt == attempts.get(piece.map_index, piece.attempt)
    }
    return tuple(merged.values())
