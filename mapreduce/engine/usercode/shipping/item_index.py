"""The index of a large side file with `Items`, which lets a task fetch only its own block.

    index = *entry
    entry = a block's start and stop (8 bytes each, big-endian), and its SHA-256 digest

The index is a side file too. So the job's spec contains the digest of the index, and the index
contains the digests of the blocks.
"""

import hashlib
import io
import itertools
import struct
from pathlib import Path
from typing import BinaryIO, NamedTuple

import msgspec

from mapreduce.api.items import OFFSET_BYTES
from mapreduce.engine.plan.specs import ITEMS_FILE, JobSpec, SideFile

WHOLE_BYTES = 16 << 20
"""A side file up to this size has no index, and is fetched whole."""
SUFFIX = ".index"
_ENTRY = struct.Struct(">QQ32s")
_READ_BYTES = 1 << 20


class Block(NamedTuple):
    """An entry of the index."""

    start: int
    stop: int
    digest: bytes


def with_indexes(spec: JobSpec, folder: Path) -> JobSpec:
    """Write the indexes of a job's large `Items` files to `folder`, and add them to `spec`."""
    indexes = []
    for side in spec.files:
        if side.name.startswith(ITEMS_FILE) and Path(side.path).stat().st_size > WHOLE_BYTES:
            path = folder / (side.name + SUFFIX)
            with Path(side.path).open("rb") as items:
                path.write_bytes(_index_of(items))
            indexes.append(SideFile(name=path.name, path=str(path)))
    return msgspec.structs.replace(spec, files=(*spec.files, *indexes))


def _index_of(items: BinaryIO) -> bytes:
    starts = [int.from_bytes(items.read(OFFSET_BYTES))]
    while items.tell() < starts[0]:
        starts.append(int.from_bytes(items.read(OFFSET_BYTES)))
    ranges = itertools.pairwise([*starts, items.seek(0, io.SEEK_END)])
    return b"".join(_ENTRY.pack(*ends, range_digest(items, *ends)) for ends in ranges)


def find_block(index: Path, number: int) -> Block:
    with index.open("rb") as file:
        file.seek(number * _ENTRY.size)
        return Block(*_ENTRY.unpack(file.read(_ENTRY.size)))


def range_digest(file: BinaryIO, start: int, stop: int) -> bytes:
    """Return the SHA-256 digest of a range of a file, in constant memory."""
    digest = hashlib.sha256()
    file.seek(start)
    for position in range(start, stop, _READ_BYTES):
        digest.update(file.read(min(_READ_BYTES, stop - position)))
    return digest.digest()
