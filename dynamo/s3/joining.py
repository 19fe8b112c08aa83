"""Builds one file from byte ranges of other files, sharing their stored data where possible.

A manifest can refer only to whole extents (runs of chunks), but clients copy a large file in
ranges that cut through extents. Adjacent ranges of an extent are therefore merged first. Only
the ranges that still don't cover a whole extent are stored again.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import msgspec

from dynamo import files
from dynamo.files.manifest import Extent, Manifest, of_extents
from dynamo.store import Store


class Piece(NamedTuple):
    """A byte range within one extent of a file. `start` and `stop` are relative to the extent."""

    extent: Extent
    digests: bytes
    start: int
    stop: int

    @property
    def is_whole(self) -> bool:
        return self.stop - self.start == self.extent.size_bytes

    @property
    def covering(self) -> Manifest:
        """A manifest for the whole extent that contains this range."""
        return of_extents([self.extent], self.digests)


def pieces_of(store: Store, file: Manifest, start: int, stop: int) -> Iterator[Piece]:
    """Split a byte range of `file` into one `Piece` for each extent that it overlaps."""
    for extent, digests in files.extents_between(store, file, start, stop):
        low = max(start - extent.offset, 0)
        high = min(stop - extent.offset, extent.size_bytes)
        if low < high:
            standalone = msgspec.structs.replace(extent, offset=0, ends_record=False)
            yield Piece(standalone, digests, low, high)


def as_files(
    pieces: Iterable[Piece], store_again: Callable[[Piece], Manifest]
) -> Iterator[Manifest]:
    """Return manifests whose concatenation contains exactly the bytes of `pieces`.

    `store_again` is called to copy each merged range that does not cover its whole extent.
    """
    return (
        piece.covering if piece.is_whole else store_again(piece)
        for piece in _merge_adjacent(pieces)
    )


def _merge_adjacent(pieces: Iterable[Piece]) -> Iterator[Piece]:
    """Merge consecutive pieces that are adjacent ranges of the same extent."""
    last = None
    for piece in pieces:
        if last and last[:2] == piece[:2] and last.stop == piece.start:
            last = last._replace(stop=piece.stop)
            continue
        if last:
            yield last
        last = piece
    if last:
        yield last
