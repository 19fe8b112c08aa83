"""Makes the blocks of a map task's pieces from encoded keys and values."""

import pickle
import struct
from collections.abc import Iterable, Iterator

from mapreduce.engine.shuffle.blocks import (
    BLOCK_BYTES,
    Block,
    Packed,
    PackedColumns,
    encoded_content,
)
from mapreduce.engine.shuffle.codes import decoded

CodedEntry = tuple[bytes, int, bytes]
"""A block entry: an encoded key, a value count, and that many encoded values."""
_SIZES_BYTES = 8


def packed(entries: Iterable[CodedEntry]) -> Iterator[Block]:
    """Encode a sorted run as blocks. An entry that is larger than a block gets one for itself."""
    keys = list[bytes]()
    sizes = list[int]()
    values = list[bytes]()
    size_bytes = 0
    for key, count, codes in entries:
        size_bytes += len(key) + len(codes)
        if size_bytes > BLOCK_BYTES and keys:
            yield _joined(keys, sizes, values)
            keys = []
            sizes = []
            values = []
            size_bytes = len(key) + len(codes)
        keys.append(key)
        sizes += count, len(codes)
        values.append(codes)
        size_bytes += _SIZES_BYTES
    if keys:
        yield _joined(keys, sizes, values)


def stored(columns: PackedColumns, records: int) -> Block:
    """Compress packed columns into a block for the store.

    Only a block with a single pair can be too large, which raises a `BadPair` with its key.
    """
    content = Packed(*columns)
    key = decoded(content.keys)[0] if records == 1 else None
    block = encoded_content(pickle.dumps(content, protocol=5), records, key)
    assert block is not None
    return block


def _joined(keys: list[bytes], sizes: list[int], values: list[bytes]) -> Block:
    columns = b"".join(keys), struct.pack(f"<{len(sizes)}I", *sizes), b"".join(values), b""
    return stored(columns, sum(sizes[::2]))
