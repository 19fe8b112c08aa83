"""Reads the blocks of a reduce task's pieces in order, fetching many per round trip."""

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from mapreduce.engine.shuffle.blocks import CorruptBlock
from mapreduce.engine.shuffle.pieces import BlockId, Fetch, Piece
from mapreduce.errors import PieceLost

WINDOW_BLOCKS = 256
WINDOW_BYTES = 8 << 20
"""The maximum uncompressed size of the blocks that one `fetch` call requests."""

Fetched = tuple[Piece, bytes | None]
"""A piece and one of its blocks. A missing block is None."""
Content = TypeVar("Content")


def read_ahead(pieces: Iterable[Piece], fetch: Fetch) -> Iterator[Fetched]:
    """Fetch all blocks, in order of map task and run."""
    for window in windows(sorted(pieces, key=lambda piece: (piece.map_index, piece.run))):
        yield from zip((piece for piece, _ in window), fetch(window))


def windows(pieces: Iterable[Piece]) -> Iterator[list[BlockId]]:
    """Yield the block IDs of the pieces in batches, each small enough for one `fetch` call."""
    window: list[BlockId] = []
    held_bytes = 0
    for piece, index in ((p, index) for p in pieces for index in range(p.blocks)):
        block_bytes = piece.size_bytes // piece.blocks
        if window and (held_bytes + block_bytes > WINDOW_BYTES or len(window) == WINDOW_BLOCKS):
            yield window
            window = []
            held_bytes = 0
        window.append((piece, index))
        held_bytes += block_bytes
    if window:
        yield window


def decode_block(fetched: Fetched, decode: Callable[[bytes], Content]) -> Content:
    """Decode a block with `decode`. Raises `PieceLost` if it is missing or corrupt."""
    piece, data = fetched
    if data is None:
        raise PieceLost(piece.map_index, f"a block for partition {piece.partition} is missing")
    try:
        return decode(data)
    except CorruptBlock:
        raise PieceLost(
            piece.map_index, f"a block for partition {piece.partition} fails its checksum"
        ) from None
