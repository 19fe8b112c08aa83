"""The files of a backup, in version 2 of the format; docs/reference/backup-format.md describes it.

    backups/NUMBER.json     a `Backup`; it is written last
    segments/NAME           the `SavedKey` of each key in a range, with the contents of small files
    extents/NAME            the chunks of one extent of a larger file, or a section of its index

The NAME of an object follows from what the store says about its contents, without any chunk being
read. A backup writes only objects that are missing. That makes it incremental, and lets it continue
after an interruption.
"""

import hashlib
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

import msgspec
import zstandard

from dynamo.errors import UNDECODABLE, CorruptData, RequestError
from dynamo.files.manifest import Extent, Manifest
from dynamo.files.paths import is_path

VERSION = 2
"""Version 1 is the same, without files that have an index."""
BACKUPS = "backups"
SEGMENTS = "segments"
EXTENTS = "extents"
CHECKSUM_BYTES = 32

INLINE_BYTES = 256 << 10
"""The chunks of a file up to this size are in its segment."""
SEGMENT_KEYS = 512
SEGMENT_BYTES = 2 << 20
SEGMENT_EXTENT_BYTES = 64 << 20
"""The mean size of a segment: in keys, in its own bytes, or in those of its files' extents."""
LONGEST_SEGMENT = 8
"""In multiples of the mean."""


class Value(msgspec.Struct, frozen=True, array_like=True, gc=False):
    data: bytes
    expires_at: float = 0.0
    """Seconds since 1970; 0 for never."""


class SavedKey(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key with its live values, the newest first. A file has one value, its manifest."""

    key: str
    values: tuple[Value, ...]
    ephemeral: bool = False
    chunks: tuple[bytes, ...] = ()
    """Of a file up to `INLINE_BYTES`: its `chunk_keys`, as the store has them."""

    @property
    def manifest(self) -> Manifest | None:
        """None unless this is a file."""
        return manifest_of(self.key, self.values[0].data)


class Segment(msgspec.Struct, frozen=True, gc=False):
    """What a backup says about one of its segments. `keys` counts the `files` too."""

    name: str
    first: str
    last: str
    keys: int
    files: int
    size_bytes: int
    """Of all values and files."""

    def may_have(self, prefixes: Iterable[str]) -> bool:
        """False if none of its keys can begin with one of `prefixes`."""
        return any(self.first[: len(prefix)] <= prefix <= self.last for prefix in prefixes)


class Backup(msgspec.Struct, frozen=True, kw_only=True):
    """One finished backup. Times are seconds since 1970. No key is in two segments."""

    number: int
    cluster: str
    cluster_id: str
    began_at: float
    ended_at: float
    segments: tuple[Segment, ...]
    left_out: tuple[str, ...] = ()
    """Keys of the segments that are not part of the backup."""
    incomplete: tuple[str, ...] = ()
    """The folders of outputs that it does not have whole."""
    warnings: tuple[str, ...] = ()
    disks: tuple[str, ...] = ("",)
    """The ids of the disks that were read; "" for those of a release without such ids."""


def manifest_of(key: str, value: bytes) -> Manifest | None:
    if key.startswith("/") and is_path(key):
        with suppress(*UNDECODABLE):
            return _manifest.decode(value)
    return None


def is_inline(manifest: Manifest) -> bool:
    return manifest.size_bytes <= INLINE_BYTES and not manifest.depth


def own_extents(manifest: Manifest | None) -> list[Extent]:
    """The extents in a manifest that are objects. Those in its sections are objects too."""
    if manifest is None or is_inline(manifest):
        return []
    return [extent for extent in manifest.extents if extent.chunk_keys]


def in_segments(entries: Iterable[SavedKey]) -> Iterator[list[SavedKey]]:
    """Cut sorted entries into segments. Whether one ends a segment depends on that entry alone, by
    the hash of its key, so a change leaves the other segments as they are."""
    segment: list[SavedKey] = []
    length = 0.0
    for entry in entries:
        segment.append(entry)
        share = _share(entry)
        length += share
        if (
            zlib.crc32(entry.key.encode()) * _MIX % 2**32 < share * 2**32
            or length > LONGEST_SEGMENT
        ):
            yield segment
            segment = []
            length = 0.0
    if segment:
        yield segment


def _share(entry: SavedKey) -> float:
    """The part of a mean segment that an entry takes."""
    share = 1 / SEGMENT_KEYS + sum([len(value.data) for value in entry.values]) / SEGMENT_BYTES
    if manifest := entry.manifest:
        mean_bytes = SEGMENT_BYTES if is_inline(manifest) else SEGMENT_EXTENT_BYTES
        share += manifest.size_bytes / mean_bytes
    return share


# Objects -----------------------------------------------------------------------------------------


def segment_name(entries: Sequence[SavedKey]) -> str:
    """For entries without `chunks`: these never change, so a manifest stands for them."""
    return f"{SEGMENTS}/{hashlib.sha256(msgspec.msgpack.encode(entries)).hexdigest()}"


def extent_name(extent: Extent) -> str:
    described = msgspec.msgpack.encode((extent.route, extent.chunks))
    return f"{EXTENTS}/{hashlib.sha256(described).hexdigest()}"


def encode_segment(entries: Sequence[SavedKey]) -> bytes:
    return zstandard.compress(msgspec.msgpack.encode(entries), 1)


def decode_segment(contents: memoryview) -> list[SavedKey]:
    try:
        return _entries.decode(zstandard.decompress(contents))
    except (zstandard.ZstdError, *UNDECODABLE) as error:
        raise CorruptData(f"is not a segment: {error}") from None


def encode_extent(chunks: Sequence[bytes]) -> bytes:
    return msgspec.msgpack.encode(chunks)


def decode_extent(contents: memoryview) -> list[bytes]:
    try:
        return _chunks.decode(contents)
    except UNDECODABLE as error:
        raise CorruptData(f"is not an extent: {error}") from None


def checksum(name: str, contents: bytes | memoryview) -> bytes:
    """What follows the contents in an object's file. It covers the name, so that one object can't
    pass for another."""
    digest = hashlib.sha256(name.encode())
    digest.update(contents)
    return digest.digest()


def checked(name: str, stored: bytes) -> memoryview:
    """The contents of an object's file."""
    contents = memoryview(stored)[:-CHECKSUM_BYTES]
    if checksum(name, contents) != stored[-CHECKSUM_BYTES:]:
        raise CorruptData("fails its checksum")
    return contents


# Backups -----------------------------------------------------------------------------------------


class _Version(msgspec.Struct):
    format: int


class _Sealed(_Version):
    sha256: str
    backup: msgspec.Raw


def backup_name(number: int) -> str:
    return f"{BACKUPS}/{number:06d}.json"


def encode_backup(backup: Backup) -> bytes:
    text = msgspec.json.encode(backup)
    digest = checksum(backup_name(backup.number), text).hex()
    return msgspec.json.encode(_Sealed(VERSION, digest, msgspec.Raw(text)))


def decode_backup(name: str, stored: bytes) -> Backup:
    try:
        if (version := msgspec.json.decode(stored, type=_Version).format) not in (1, VERSION):
            raise RequestError(
                f"{name} has version {version} of the format of backups, and this release reads "
                f"up to version {VERSION}; use the release that wrote it, or a later one"
            )
        sealed = msgspec.json.decode(stored, type=_Sealed)
        if checksum(name, bytes(sealed.backup)).hex() != sealed.sha256:
            raise CorruptData("fails its checksum")
        return msgspec.json.decode(sealed.backup, type=Backup)
    except UNDECODABLE as error:
        raise CorruptData(f"is not the record of a backup: {error}") from None


_MIX = 2654435761
"""Knuth's multiplier: the CRCs of numbered keys alone are not spread evenly enough."""
_manifest = msgspec.msgpack.Decoder(Manifest)
_entries = msgspec.msgpack.Decoder(list[SavedKey])
_chunks = msgspec.msgpack.Decoder(list[bytes])
