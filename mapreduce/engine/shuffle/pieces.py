"""Pieces: the sorted output of map tasks, which reduce tasks fetch from the store."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

MEMORY_BYTES = 256 << 20
"""The default limit of the memory that one task uses for pairs."""
PIECE_TTL_S = 7 * 24 * 3600.0
"""Pieces expire after this time if their job has not deleted them. In a job that runs longer, maps
whose pieces have expired run again."""
KEPT_PIECE_TTL_S = 90 * 24 * 3600.0
"""The same for pieces that are kept for later runs. Most are deleted before they expire."""


class LineForm(msgspec.Struct, frozen=True, array_like=True):
    """The key of a line: its first `fields` fields, separated by `separator`."""

    separator: bytes = b"\t"
    fields: int = 1


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """One run of a map attempt for one partition, stored under `blocks` keys. It is sorted by key;
    only in parts, if plain Python wrote it and almost all keys are distinct. The tables of a
    `Dataset` need not be sorted.

    `records` counts values; `size_bytes` is the size before compression. If `lines` is set, the
    piece consists of lines of that form, sorted by the bytes of their keys. If `is_table`, its
    blocks are tables. If `attached` is set, it has the blocks, and they are not stored.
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
    """Of the mapper's tables or rows (`api.known_types`). A reduce task gets equal ones only once
    (`map_output.for_reducer`)."""
    origin: str = ""
    """For a piece from a cluster's cache, the attempt that has stored it (`store_keys.origin`)."""
    salt: int = 0
    """The salt in the keys of its blocks (`store_keys.reducer_key`)."""


Put = Callable[[int, int, int, bytes], None]
"""Stores one block: put(partition, run, block number, data)."""
BlockId = tuple[Piece, int]
"""A piece and the number of one of its blocks."""
Fetch = Callable[[Sequence[BlockId]], Sequence[bytes | None]]
"""Reads blocks. A missing block is None."""
Group = tuple[Any, Iterator[Any]]
"""A key and its values."""


def with_updates(known: Iterable[Piece], new: Iterable[Piece]) -> tuple[Piece, ...]:
    """Merge `new` pieces into the `known` ones. Of each map only the latest attempt counts.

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
