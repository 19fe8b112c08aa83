"""Cuts off the torn end of a write-ahead log, after telling it from damage in the middle.

A power failure can leave zeros or garbage in place of the last writes, which were not synced and so
not acknowledged. The engines report that as corruption, like the loss of an older write. The
difference is whether a later write is intact.

Both engines use LevelDB's log format (doc/log_format.md in its source): blocks of 32 KiB, with
fragments that never cross the end of a block.
"""

import functools
import os
import struct
from pathlib import Path

from dynamo.disk.folder import database_files

BLOCK_BYTES = 32 << 10
_HEADER = struct.Struct("<IHB")
"""A fragment's checksum, the length of its data, and its type."""
_BEGINS_A_WRITE = (1, 2)
"""The fragment types FULL and FIRST."""
_MAX_TYPE = 4


def has_garbage_header(folder: Path) -> bool:
    """Return whether a log in `folder` has a fragment of an unknown type. This reads no checksums.

    RocksDB can loop forever on such a header instead of reporting it.
    """
    return any(_garbage_types(path.read_bytes()) for path in _logs(folder))


def erase_garbage_headers(folder: Path) -> None:
    """Set the unknown types to zero. The engines then skip those fragments as damaged."""
    for path in _logs(folder):
        with path.open("r+b") as file:
            for offset in _garbage_types(file.read()):
                file.seek(offset)
                file.write(b"\0")


def cut_torn_ends(folder: Path) -> bool:
    """Truncate the damaged logs in `folder`, and return whether there were any.

    If a log has an intact write after its damage, nothing is changed, and the result is False.
    Each log is judged alone, because an engine does not sync a log when it begins the next log.
    """
    intact_bytes = {}
    for path in _logs(folder):
        log = path.read_bytes()
        damaged_at = _intact_bytes(log)
        if _has_write_after(log, damaged_at):
            return False
        if damaged_at < len(log):
            intact_bytes[path] = damaged_at
    for path, size_bytes in intact_bytes.items():
        os.truncate(path, size_bytes)
    return bool(intact_bytes)


def _logs(folder: Path) -> list[Path]:
    return [path for path in database_files(folder) if path.suffix == ".log"]


def _garbage_types(log: bytes) -> list[int]:
    """Return the offsets of the headers' type bytes that have an unknown value."""
    found = []
    offset = 0
    while offset + _HEADER.size <= len(log):
        _, length, kind = _HEADER.unpack_from(log, offset)
        if kind > _MAX_TYPE:
            found.append(offset + _HEADER.size - 1)
        offset = _next_fragment(min(offset + _HEADER.size + length, _next_block(offset)))
    return found


def _next_block(offset: int) -> int:
    return offset - offset % BLOCK_BYTES + BLOCK_BYTES


def _next_fragment(end: int) -> int:
    """Return where the fragment after `end` begins. Padding fills a gap too small for a header."""
    left_in_block = -end % BLOCK_BYTES
    return end + left_in_block if left_in_block < _HEADER.size else end


def _intact_bytes(log: bytes) -> int:
    """Return the offset of the first damaged fragment, or the end of the log."""
    offset = 0
    while end := _fragment_end(log, offset):
        offset = _next_fragment(end)
    return offset


def _has_write_after(log: bytes, damaged_at: int) -> bool:
    # The damage may include a length, so a fragment could begin anywhere in the rest of its block.
    next_block = _next_block(damaged_at)
    offsets = [*range(damaged_at + 1, next_block)]
    for block in range(next_block, len(log), BLOCK_BYTES):
        offsets += [block, _fragment_end(log, block) or block]  # the first may end an earlier write
    return any(_begins_write(log, offset) for offset in offsets)


def _begins_write(log: bytes, offset: int) -> bool:
    header = log[offset : offset + _HEADER.size]
    return bool(header and header[-1] in _BEGINS_A_WRITE and _fragment_end(log, offset))


def _fragment_end(log: bytes, offset: int) -> int:
    """Return where the fragment at `offset` ends, or 0 if no intact fragment begins there."""
    if offset + _HEADER.size > len(log):
        return 0
    checksum, length, _ = _HEADER.unpack_from(log, offset)
    end: int = offset + _HEADER.size + length
    if end > len(log) or end > _next_block(offset):
        return 0
    type_and_data = log[offset + _HEADER.size - 1 : end]
    return end if _masked_crc32c(type_and_data) == checksum else 0


def _masked_crc32c(data: bytes) -> int:
    """Return the checksum as the engines store it. It takes about a second for 10 MiB."""
    table = _crc32c_table()
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    crc ^= 0xFFFFFFFF
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


@functools.cache
def _crc32c_table() -> list[int]:
    table = []
    for crc in range(256):
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
        table.append(crc)
    return table
