"""A `Store` in a folder that keeps many small values in few files. Each `multi_put` writes a pack.

pack     := length checksum index value ...
length   := 4 bytes, big-endian: the size of the index
checksum := 4 bytes, big-endian: CRC-32 of the index
index    := msgpack map of keys to the sizes of their values, in the order of the values
"""

import contextlib
import os
import struct
import uuid
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import NamedTuple

import msgspec

from dynamo.options import PutOptions, ReadOptions
from dynamo.store import Reading, Written
from mapreduce.runners.local.folderstore import FolderStore

_PACK = "pack-"
_HEAD = struct.Struct(">II")
_index_decoder = msgspec.msgpack.Decoder(dict[str, int])


class PackStore(FolderStore):
    """A store for pieces. `multi_put` writes all its values to one file, `put` writes one file.

    Any process can read the values of all others. For an unknown key, a process reads the indexes
    of new packs and remembers them. So a key may be written by `multi_put` only once.

    A delete is visible only in the process that makes it. When a process has deleted all keys of a
    pack, the file is removed. That frees its space and deletes the keys for all processes.

    A value that is cut off is missing, and so are all values of a pack with a corrupt index. The
    values themselves have no checksums here.
    """

    def __init__(self, folder: str | Path) -> None:
        super().__init__(folder)
        self._indexed: set[str] = set()
        """The packs whose indexes were read."""
        self._places: dict[str, _Place] = {}
        self._remaining = Counter[Path]()
        """Pack -> the number of its keys that are not deleted."""
        self._lock = Lock()

    def _read(self, key: str, options: ReadOptions) -> Reading:
        return self._read_many([key], options)[key]

    def _read_many(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Reading]:
        with self._lock:
            places = self._find(keys)
        packed = dict(_values(places))
        return {
            key: Reading((packed[key],), {}, ("folder",))
            if key in packed
            else FolderStore._read(self, key, options)
            for key in keys
        }

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        if value is None:
            with self._lock:
                if self._find([key]):
                    self._forget(key)
        return super()._write(key, value, options)

    def _write_many(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        values = [value for value in items.values() if value is not None]
        if len(values) < len(items):  # these are deletes
            return super()._write_many(items, options)
        if items:
            sizes = map(len, values)
            index = msgspec.msgpack.encode(dict(zip(items, sizes)))
            head = _HEAD.pack(len(index), zlib.crc32(index))
            self._write_file(
                self._folder / f"{_PACK}{uuid.uuid4().hex}", b"".join([head, index, *values])
            )
        return dict.fromkeys(items, Written(("folder",)))

    def _list(self, prefix: str, after: str, options: ReadOptions) -> Iterator[str]:
        with self._lock:
            self._read_indexes()
            packed = [key for key in self._places if key.startswith(prefix) and key > after]
        return iter(sorted({*packed, *super()._list(prefix, after, options)}))

    def _find(self, keys: Iterable[str]) -> dict[str, "_Place"]:
        """The places of those keys that are in packs."""
        if any(key not in self._places for key in keys):
            self._read_indexes()
        return {key: self._places[key] for key in keys if key in self._places}

    def _read_indexes(self) -> None:
        """Read the indexes of new packs."""
        names = os.listdir(self._folder) if self._folder.is_dir() else ()  # noqa: PTH208 - faster
        for name in set(names) - self._indexed:
            if name.startswith(_PACK):
                self._indexed.add(name)
                pack = self._folder / name
                places = _index(pack)
                self._places.update(places)
                self._remaining[pack] = len(places)

    def _forget(self, key: str) -> None:
        pack = self._places.pop(key).pack
        self._remaining[pack] -= 1
        if not self._remaining[pack]:
            del self._remaining[pack]
            pack.unlink(missing_ok=True)


class _Place(NamedTuple):
    """The position of a value."""

    pack: Path
    offset: int
    size_bytes: int


def _index(pack: Path) -> dict[str, _Place]:
    """The places of the values in a pack. Empty if its index is corrupt or the pack was deleted."""
    try:
        with pack.open("rb") as file:
            length, checksum = _HEAD.unpack(file.read(_HEAD.size))
            index = file.read(min(length, os.fstat(file.fileno()).st_size))
    except (FileNotFoundError, struct.error):
        return {}
    if zlib.crc32(index) != checksum:
        return {}
    places = {}
    offset = _HEAD.size + length
    for key, size_bytes in _index_decoder.decode(index).items():
        places[key] = _Place(pack, offset, size_bytes)
        offset += size_bytes
    return places


def _values(places: Mapping[str, _Place]) -> Iterator[tuple[str, bytes]]:
    """Read the values, except those that are cut off. Each pack is opened once."""
    by_pack = defaultdict[Path, list[str]](list)
    for key, place in places.items():
        by_pack[place.pack].append(key)
    for pack, keys in by_pack.items():
        with contextlib.suppress(FileNotFoundError), pack.open("rb", buffering=0) as file:
            for key in keys:
                _, offset, size_bytes = places[key]
                value = os.pread(file.fileno(), size_bytes, offset)
                if len(value) == size_bytes:
                    yield key, value
