"""A simulated disk with corrupt blocks, which fail reads as they do in a real storage engine."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from dynamo.disk.contract import RECORD_KEYS, MemoryDisk
from dynamo.errors import CorruptData


class BadBlocks:
    """A node's view of `disk`, in which ranges of keys can become corrupt.

    Reading a key of a corrupt block fails until the key is written again. A scan that reaches the
    block's range always fails, because an engine never removes the block. Checkers read `disk`.
    """

    def __init__(self, disk: MemoryDisk) -> None:
        self._disk = disk
        self.ranges: list[tuple[bytes, bytes]] = []
        """The first and the last key of each corrupt block."""
        self._lost: dict[bytes, bytes | None] = {}
        """The values in the corrupt blocks. A value that is written later is another object."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._disk, name)

    def corrupt(self, keys: Sequence[bytes]) -> None:
        """Corrupt a block that consists of these adjacent keys."""
        self.ranges.append((keys[0], keys[-1]))
        for key in keys:
            if key.startswith(RECORD_KEYS) and not self._is_lost(key):
                self._disk.flip_bit(key, 0)  # so that checkers see the loss too
            self._lost[key] = self._disk.get(key)

    def hides(self, key: bytes) -> bool:
        """Return whether scans are unable to reach `key`."""
        return any(first <= key <= last for first, last in self.ranges)

    def get(self, key: bytes) -> bytes | None:
        if self._is_lost(key):
            raise CorruptData("block checksum mismatch")
        return self._disk.get(key)

    def outline(self, key: bytes) -> bytes | None:
        return self.get(key) and self._disk.outline(key)

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self._until_block(self._disk.scan(start, stop), start, stop)

    def outlines(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self._until_block(self._disk.outlines(start, stop), start, stop)

    def _is_lost(self, key: bytes) -> bool:
        return key in self._lost and self._lost[key] is self._disk.get(key)

    def _until_block(
        self, items: Iterable[tuple[bytes, bytes]], start: bytes, stop: bytes
    ) -> Iterator[tuple[bytes, bytes]]:
        end = min([stop, *(first for first, last in self.ranges if start <= last)])
        yield from (item for item in items if item[0] < end)
        if end < stop:
            raise CorruptData(f"block checksum mismatch in the block that begins at {end!r}")
