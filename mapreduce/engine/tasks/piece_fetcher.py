"""Prefetches the pieces of a reduce task while maps are still running (slow start).

Fetched blocks are stored unchanged on the local disk and read from there when all maps are done.
They can't be merged earlier, because values come in the order of the map tasks. If a map runs
again, its new pieces replace the old ones. Blocks that don't fit on the disk are fetched again at
the end.
"""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, NamedTuple

from mapreduce.engine.plan.specs import MapOutputUpdate, ReduceTask
from mapreduce.engine.shuffle.blocks import is_intact
from mapreduce.engine.shuffle.piece_reader import windows
from mapreduce.engine.shuffle.pieces import BlockId, Fetch, Piece, with_updates


class FetchedPieces(NamedTuple):
    """All pieces of a partition, and how to read their blocks."""

    pieces: tuple[Piece, ...]
    fetch: Fetch


@contextlib.contextmanager
def fetched_pieces(
    task_spec: ReduceTask,
    next_update: Callable[[], MapOutputUpdate],
    fetch: Fetch,
    scratch: Path,
) -> Iterator[FetchedPieces]:
    """Prefetch pieces until all maps are done, then yield the complete list of pieces.

    `next_update` blocks until more maps have finished. The local copies are deleted at the
    end of the `with` block.
    """
    if not task_spec.maps_left:
        yield FetchedPieces(task_spec.pieces, fetch)
        return
    with tempfile.TemporaryFile(dir=scratch, prefix="arrived-") as file:
        blocks = _LocalBlocks(file, fetch)
        pieces = with_updates((), task_spec.pieces)
        blocks.fetch_pieces(task_spec.pieces)
        maps_left = task_spec.maps_left
        while maps_left:
            update = next_update()
            if update.attempt == task_spec.attempt:
                pieces = with_updates(pieces, update.pieces)
                maps_left = update.maps_left
                blocks.fetch_pieces(update.pieces)
        yield FetchedPieces(pieces, blocks.read)


class _LocalBlocks:
    """A cache of prefetched shuffle blocks in a local file."""

    def __init__(self, file: BinaryIO, fetch: Fetch) -> None:
        self._file = file
        self._fetch = fetch
        self._extents: dict[BlockId, tuple[int, int]] = {}
        """The length and file offset of each cached block."""
        self._end = 0
        self._full = False

    def fetch_pieces(self, pieces: Iterable[Piece]) -> None:
        """Fetch the blocks of these pieces into the file, unless the disk is full."""
        for window in windows(pieces):
            new = [block for block in window if block not in self._extents]
            if new and not self._full:
                self._store(zip(new, self._fetch(new)))

    def _store(self, blocks: Iterable[tuple[BlockId, bytes | None]]) -> None:
        for block, data in blocks:
            if data is not None and is_intact(data):
                self._full = not _written(self._file, data, self._end)
                if self._full:
                    return
                self._extents[block] = len(data), self._end
                self._end += len(data)

    def read(self, wanted: Sequence[BlockId]) -> list[bytes | None]:
        """Read blocks from the file, fetching any that it lacks. A lost block is None."""
        missing = [block for block in wanted if block not in self._extents]
        fetched = dict(zip(missing, self._fetch(missing) if missing else ()))
        return [
            fetched[block]
            if block in fetched
            else os.pread(self._file.fileno(), *self._extents[block])
            for block in wanted
        ]


def _written(file: BinaryIO, data: bytes, start: int) -> bool:
    """Write a block at an offset. Return False if that fails, as on a full disk."""
    try:
        return os.pwrite(file.fileno(), data, start) == len(data)
    except OSError:
        return False
