"""The file format of a master's Raft log, and how a corrupt file is read.

    file   := "RAFTLOG1" | record ... | zeros: reserved space
    record := head | body | "\\n"
    head   := length of body, 4 bytes | CRC-32 of body, 4 bytes | CRC-32 of these 8 bytes
    body   := msgpack: `Format`, `Appended`, `Kept` or `Vote`; replaying them gives the current log

pysyncobj writes a snapshot next to it, `raft.dump`: the state after the log's first entries.

Data that fails its checksum is corrupt. It is moved aside, and the other masters replace it.
Intact data that can't be decoded is from a later release. It raises `UnknownFormat`, and the
files are left unchanged.
"""

import gzip
import pickle
import struct
import time
import zlib
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from dynamo.errors import CorruptData
from dynamo.system import lookup

MAGIC = b"RAFTLOG1"
"""The first bytes of a log file. They must never change, or other releases see it as corrupt."""
FORMAT = 5
"""The format version of a master's folder.

Raise it when the previous release would misread a record, a command of `Replicated`, the
snapshot or a decision. The numbering started from the format version of nodes' folders.
"""
_HEAD = struct.Struct(">III")
HEAD_BYTES = _HEAD.size

RaftEntry = tuple[bytes, int, int]
"""A log entry in pysyncobj's representation: (command, index, term)."""


class UnknownFormat(Exception):
    """A master's data is intact, but this release does not understand it."""


class Format(
    msgspec.Struct,
    frozen=True,
    array_like=True,
    tag="this folder needs a newer release of dynamo-mapreduce than 0.1.0",
):
    """A record with the folder's format version, which precedes all records in that format.

    A reader that does not know this record exits with an error that quotes the tag. That is why
    the tag is a message for the user.
    """

    number: int


class Appended(msgspec.Struct, frozen=True, array_like=True, tag="entry"):
    """A record that appends one entry to the Raft log."""

    index: int
    term: int
    command: bytes


class Kept(msgspec.Struct, frozen=True, array_like=True, tag="kept"):
    """A record that truncates the Raft log to `entries[first:stop]`."""

    first: int
    stop: int


class Vote(msgspec.Struct, frozen=True, array_like=True, tag="vote"):
    """A record of the current Raft term, and of the candidate that this master voted for in it."""

    term: int = 0
    candidate: str | None = None
    joined: int = 0
    """The term with which this master rejoined after losing its log, or 0 if it never lost it."""


class Contents(NamedTuple):
    """The result of reading a log file, up to the first damaged record."""

    entries: list[RaftEntry]
    vote: Vote = Vote()
    end: int = 0
    """The file offset at which to append the next record, or 0 if a new file must be written."""
    damage: str = ""
    """A description of the file's corruption, or "" if the log is intact."""
    format: int = 0
    """The log's format version, or 0 if the log has no `Format` record."""


Change = Format | Appended | Kept | Vote
_decoder = msgspec.msgpack.Decoder(Change)


def record(change: Change) -> bytes:
    body = msgspec.msgpack.encode(change)
    sums = struct.pack(">II", len(body), zlib.crc32(body))
    return b"%b%b%b\n" % (sums, zlib.crc32(sums).to_bytes(4, "big"), body)


def read(data: bytes) -> Contents:
    """Replay the records of a log file, up to the first corrupt record.

    An incomplete last record is not damage, because it was never acknowledged. Raise
    `UnknownFormat` if a later release wrote the file.
    """
    if not data.startswith(MAGIC):
        return Contents([], damage="it is not a Raft log" if data else "it is empty")
    entries: list[RaftEntry] = []
    vote = Vote()
    number = 0
    offset = len(MAGIC)
    while True:
        head = data[offset : offset + HEAD_BYTES]
        end = offset + HEAD_BYTES
        if len(head) < HEAD_BYTES or zlib.crc32(head[:8]) != _HEAD.unpack(head)[2]:
            break
        length, checksum, _ = _HEAD.unpack(head)
        body = data[end : end + length]
        end = end + length + 1
        if zlib.crc32(body) != checksum or data[end - 1 : end] != b"\n":
            break
        match _decoded(body):
            case Format(number) if number > FORMAT:
                raise UnknownFormat(
                    f"it has format {number}, and this release reads up to {FORMAT}"
                )
            case Appended(index, term, command):
                entries.append((command, index, term))
            case Kept(first, stop):
                entries = entries[first:stop]
            case Vote() as vote:
                pass
        offset = end
    # An interrupted write leaves only zeros, from the record's final newline onwards.
    is_corrupt = data[end - 1 :].strip(b"\0")
    damage = f"wrong data at byte {offset:,}" if is_corrupt else ""
    return Contents(entries, vote, offset, damage, number)


def _decoded(body: bytes) -> Change:
    try:
        change: Change = _decoder.decode(body)
    except msgspec.DecodeError as error:
        raise UnknownFormat(f"its log has an unknown record ({error})") from error
    return change


def read_old(data: bytes, meta: dict[str, Any] | None) -> Contents:
    """Read a legacy journal in pysyncobj's own format.

    The journal has a 40-byte header, whose last 4 bytes give the end offset of the entries. Each
    entry is preceded and followed by its length. `meta` is the content of `raft.journal.meta`,
    or None if that file is corrupt.
    """
    entries: list[RaftEntry] = []
    offset = 40
    end = int.from_bytes(data[36:40], "little")
    while offset < end:
        length = int.from_bytes(data[offset : offset + 4], "little")
        entry_end = offset + 4 + length
        if length < 16 or data[entry_end : entry_end + 4] != data[offset : offset + 4]:
            break
        index, term = struct.unpack_from("<QQ", data, offset + 4)
        entries.append((data[offset + 20 : entry_end], index, term))
        offset = entry_end + 4
    if meta is None:
        return Contents(entries, damage="its vote in raft.journal.meta can't be read")
    vote = Vote(meta.get("currentTerm", 0), meta.get("votedForNodeId"))
    is_complete = offset == end and entries
    return Contents(entries, vote, damage="" if is_complete else f"wrong data at byte {offset:,}")


def load(folder: Path) -> Contents:
    """Read the Raft log in a master's folder. Corrupt files are renamed, never deleted.

    Raises:
        UnknownFormat: A later release wrote the log or the snapshot.
        OSError: A file can't be read.
    """
    path = folder / "raft.journal"
    dump = folder / "raft.dump"
    if lookup.exists(path):
        data = path.read_bytes()
        old = data.startswith(b"PYSYNCOBJ")
        contents = read_old(data, _old_meta(folder)) if old else read(data)
    else:
        has_damaged = any(file.match("raft.*.damaged-*") for file in lookup.entries(folder))
        lost = lookup.exists(dump) or has_damaged
        contents = Contents([], damage="it is missing" if lost else "")
    damage = f"{path} is corrupt: {contents.damage}" if contents.damage else ""
    try:
        _check_dump(dump, contents.entries)
    except CorruptData as error:
        damage = f"{dump} is corrupt: {error}"
        contents = contents._replace(entries=[])  # the entries build on the lost snapshot
        _move_aside(dump)
    if damage:
        _move_aside(path)
        return contents._replace(end=0, damage=damage)
    return contents


def first_needed(folder: Path, entries: list[RaftEntry]) -> int:
    """Return how many leading entries must be deleted to make the log fit the snapshot.

    The log must begin with the snapshot's last two entries, because pysyncobj discards a log
    that begins earlier.
    """
    dump = folder / "raft.dump"
    if not entries or not lookup.exists(dump):
        return 0
    last, before = last_two_of(dump)
    position = before[1] - entries[0][1]
    return position if position > 0 and entries[position : position + 2] == [before, last] else 0


def _check_dump(dump: Path, entries: list[RaftEntry]) -> None:
    if lookup.exists(dump):
        last_two_of(dump)
    elif entries and entries[0][1] > 1:
        raise CorruptData(f"it is missing, and the log starts at entry {entries[0][1]:,}")


def last_two_of(dump: Path) -> tuple[RaftEntry, RaftEntry]:
    """Return the last and the second-to-last log entry that a snapshot includes.

    Raise `CorruptData` if the snapshot is damaged, or `UnknownFormat` if it can't be decoded.
    """
    try:
        pickled = gzip.decompress(dump.read_bytes())  # this verifies the checksum
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise CorruptData(str(error)) from error
    if not pickled:
        raise CorruptData("it is empty")
    try:
        # The first item must hold two states: pysyncobj's own, and that of `Replicated`.
        (_, _), last, before, _ = pickle.loads(pickled)
    except Exception as error:  # unpickling can raise anything
        raise UnknownFormat(f"its snapshot has an unknown layout ({error!r})") from error
    return last, before


def _old_meta(folder: Path) -> dict[str, Any] | None:
    path = folder / "raft.journal.meta"
    if not lookup.exists(path):
        return {}
    pickled = path.read_bytes()
    try:
        return dict(pickle.loads(pickled))
    except Exception:  # unpickling corrupt bytes can raise anything
        return None


def _move_aside(path: Path) -> None:
    if lookup.exists(path):
        stamp = time.strftime("%Y%m%dT%H%M%S")
        path.replace(path.with_name(f"{path.name}.damaged-{stamp}"))
