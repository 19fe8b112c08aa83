"""A `Store` in a folder that keeps all blocks of a map attempt in one file, its pack.

    pack   := record ... newest ... count
    record := previous run block size checksum value
    newest := for each partition the position of its last record
    count  := the number of partitions

The records of a partition form a chain: `previous` is the position of the one before. Positions
count from 1, and 0 is none. They have 8 bytes, the other numbers 4, little-endian. `checksum` is
the CRC-32 of the numbers before it and of the partition; a block has a checksum of its own.

So a key leads to its value without an index of all keys, and a reduce task reads nothing about the
pieces of other partitions.
"""

import contextlib
import hashlib
import itertools
import os
import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO, NamedTuple

from dynamo.options import PutOptions, ReadOptions
from dynamo.store import Reading, Written
from mapreduce.engine.plan.store_keys import BlockName, block_name
from mapreduce.runners.local.folderstore import FolderStore

_HEAD = struct.Struct("<QIIII")
_POSITION = struct.Struct("<Q")
_COUNT = struct.Struct("<I")
_HERE = ("folder",)

_Places = dict[tuple[int, int], tuple[int, int]]
"""The index of one partition in a pack file, which maps (run, block) to (size, offset)."""


class _Chain(NamedTuple):
    pack: tuple[int, ...]
    """The pack file's inode, size and modification time when its index was read."""
    partition: int
    places: _Places


class PackStore(FolderStore):
    """A store for shuffle data that packs all blocks of a map attempt into one file.

    One process writes an attempt's blocks, after which any process can read them. Listings
    omit blocks, and deleting one block deletes its whole pack. Blocks that are truncated or
    unreachable in a damaged pack are reported as missing. Other keys get one file each.
    """

    def __init__(self, folder: str | Path) -> None:
        super().__init__(folder)
        self._chain = _Chain((), 0, {})
        """The last partition index read, cached because a large piece is read in many calls."""

    def _read(self, key: str, options: ReadOptions) -> Reading:
        return self._read_many([key], options)[key]

    def _read_many(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Reading]:
        readings = dict.fromkeys(keys, Reading((), {}, _HERE))
        others, packs = self._by_pack(keys)
        for key in others:
            readings[key] = super()._read(key, options)
        for pack, names in packs.items():
            with contextlib.suppress(FileNotFoundError), pack.open("rb", buffering=0) as file:
                for key, name in names.items():
                    if (value := self._value(file, name)) is not None:
                        readings[key] = Reading((value,), {}, _HERE)
        return readings

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        return self._write_many({key: value}, options)[key]

    def _write_many(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        others, packs = self._by_pack(items)
        for key in others:
            super()._write(key, items[key], options)
        for pack, names in packs.items():
            blocks = {name: data for key, name in names.items() if (data := items[key]) is not None}
            if blocks:
                _append(pack, blocks)
            else:
                pack.unlink(missing_ok=True)
        return dict.fromkeys(items, Written(_HERE))

    def _by_pack(self, keys: Iterable[str]) -> tuple[list[str], dict[Path, dict[str, BlockName]]]:
        """Return the keys that name no block, and the block keys grouped by pack file."""
        others = []
        attempts = dict[str, dict[str, BlockName]]()
        for key in keys:
            if name := block_name(key):
                attempts.setdefault(name.origin, {})[key] = name
            else:
                others.append(key)
        return others, {self._pack(origin): names for origin, names in attempts.items()}

    def _pack(self, origin: str) -> Path:
        return self._folder / f"pack-{hashlib.sha256(origin.encode()).hexdigest()[:32]}"

    def _value(self, file: BinaryIO, name: BlockName) -> bytes | None:
        status = os.fstat(file.fileno())
        chain = self._chain
        pack = status.st_ino, status.st_size, status.st_mtime_ns
        if (pack, name.partition) != (chain.pack, chain.partition):
            places = dict(reversed(list(_records(file, status.st_size, name.partition))))
            chain = self._chain = _Chain(pack, name.partition, places)
        if (place := chain.places.get((name.run, name.block))) is None:
            return None
        value = os.pread(file.fileno(), *place)
        return value if len(value) == place[0] else None


def _append(pack: Path, blocks: Mapping[BlockName, bytes]) -> None:
    """Append blocks to a pack, overwriting its trailing table and then writing a new table."""
    pack.parent.mkdir(parents=True, exist_ok=True)
    with os.fdopen(os.open(pack, os.O_RDWR | os.O_CREAT, 0o666), "r+b") as file:
        start, count = _table(file, os.fstat(file.fileno()).st_size)
        table = os.pread(file.fileno(), count * _POSITION.size, start)
        newest = [position for (position,) in _POSITION.iter_unpack(table)]
        newest += itertools.repeat(0, max(name.partition for name in blocks) + 1 - count)
        file.seek(start)
        for name, value in blocks.items():
            numbers = newest[name.partition], name.run, name.block, len(value)
            file.writelines((_HEAD.pack(*numbers, _checksum(numbers, name.partition)), value))
            newest[name.partition] = start + 1
            start += _HEAD.size + len(value)
        file.write(struct.pack(f"<{len(newest)}QI", *newest, len(newest)))


def _table(file: BinaryIO, size_bytes: int) -> tuple[int, int]:
    """Return the offset of the pack's table and its partition count, which is 0 if absent."""
    if size_bytes >= _COUNT.size:
        [count] = _COUNT.unpack(os.pread(file.fileno(), _COUNT.size, size_bytes - _COUNT.size))
        if (start := size_bytes - _COUNT.size - count * _POSITION.size) >= 0:
            return start, count
    return size_bytes, 0


def _records(
    file: BinaryIO, size_bytes: int, partition: int
) -> Iterator[tuple[tuple[int, int], tuple[int, int]]]:
    """Yield `((run, block), (size, offset))` for a partition's blocks, newest first.

    Stop at the first damaged record.
    """
    end, count = _table(file, size_bytes)
    if partition >= count:
        return
    entry = os.pread(file.fileno(), _POSITION.size, end + partition * _POSITION.size)
    [position] = _POSITION.unpack(entry)
    while 0 <= (start := position - 1) <= end - _HEAD.size:
        *numbers, checksum = _HEAD.unpack(os.pread(file.fileno(), _HEAD.size, start))
        if checksum != _checksum(numbers, partition):
            return
        position, run, block, value_bytes = numbers
        yield (run, block), (value_bytes, start + _HEAD.size)
        end = start


def _checksum(numbers: Sequence[int], partition: int) -> int:
    return zlib.crc32(_HEAD.pack(*numbers, partition))
