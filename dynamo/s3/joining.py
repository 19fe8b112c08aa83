"""Makes one file from ranges of others, out of their own extents.

A manifest can name only whole extents. Clients copy a large file in ranges that cut through them,
so neighbouring pieces of an extent are united first. Only what is still cut then is stored again.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import msgspec

from dynamo import files
from dynamo.files.manifest import Extent, Manifest, of_extents
from dynamo.store import Store


class Piece(NamedTuple):
    """The bytes from `start` up to `stop` of an extent, whose offset is 0."""

    extent: Extent
    digests: bytes
    start: int
    stop: int

    @property
    def is_whole(self) -> bool:
        return self.stop - self.start == self.extent.size_bytes

    @property
    def covering(self) -> Manifest:
        """The file that consists of the whole extent."""
        return of_extents([self.extent], self.digests)


def pieces_of(store: Store, file: Manifest, start: int, stop: int) -> Iterator[Piece]:
    for extent, digests in files.extents_between(store, file, start, stop):
        low = max(start - extent.offset, 0)
        high = min(stop - extent.offset, extent.size_bytes)
        if low < high:
            alone = msgspec.structs.replace(extent, offset=0, ends_record=False)
            yield Piece(alone, digests, low, high)


def as_files(
    pieces: Iterable[Piece], store_again: Callable[[Piece], Manifest]
) -> Iterator[Manifest]:
    """Files whose concatenation consists of exactly these pieces."""
    return (one.covering if one.is_whole else store_again(one) for one in _united(pieces))


def _united(pieces: Iterable[Piece]) -> Iterator[Piece]:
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
