"""The files of a backup, in version 3 of the format; docs/reference/backup-format.md describes it.

    backups/NUMBER.json     a `Backup`; it is written last
    segments/NAME           the `SavedKey` of each key in a range, with the contents of small files
    extents/NAME            the chunks of one extent of a larger file, or a section of its index

Segment and extent files are called *objects*. An object's NAME is a hash of values and manifests,
so it can be computed without reading any chunk. A backup writes only the objects that are
missing, which makes it incremental and lets it resume after an interruption.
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

VERSION = 3
"""The version of the backup format. Version 1 lacks large files with an index."""
VERSION_WITHOUT_ZSTD = 2
"""The version of a backup without zstd chunks, which earlier releases can restore."""
BACKUPS = "backups"
SEGMENTS = "segments"
EXTENTS = "extents"
CHECKSUM_BYTES = 32

INLINE_BYTES = 256 << 10
"""The maximum size of a file whose chunks are saved inside its segment, not in extent files."""
SEGMENT_KEYS = 512
"""The average number of keys in a segment, if the values are small."""
SEGMENT_BYTES = 2 << 20
"""The average size of a segment that is filled by values and small files."""
SEGMENT_EXTENT_BYTES = 64 << 20
"""The average total size of the files in a segment that lists large files."""
MAX_SEGMENT_LENGTH = 8
"""The size at which a segment is always cut, as a multiple of the average size."""


class Value(msgspec.Struct, frozen=True, array_like=True, gc=False):
    data: bytes
    expires_at: float = 0.0
    """The Unix time at which the value expires, or 0 for never."""


class SavedKey(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key with its live values, the newest first. A file has one value, its manifest."""

    key: str
    values: tuple[Value, ...]
    ephemeral: bool = False
    chunks: tuple[bytes, ...] = ()
    """The stored bytes of a file's chunks, if the file is no larger than `INLINE_BYTES`."""

    @property
    def manifest(self) -> Manifest | None:
        """The decoded manifest if this key is a file, and otherwise None."""
        return manifest_of(self.key, self.values[0].data)


class Segment(msgspec.Struct, frozen=True, gc=False):
    """The metadata of a segment: a backup file with the sorted keys from `first` to `last`.

    `keys` is the number of all its keys, of which `files` are files.
    """

    name: str
    first: str
    last: str
    keys: int
    files: int
    size_bytes: int
    """The total size of the segment's values and file contents."""

    def may_have(self, prefixes: Iterable[str]) -> bool:
        """Return whether the segment's key range may contain a key with one of `prefixes`."""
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
    """Keys that the segments contain but a restore must skip, from partly published outputs."""
    incomplete: tuple[str, ...] = ()
    """The folders of job outputs that changed or were being published during the backup."""
    warnings: tuple[str, ...] = ()
    disks: tuple[str, ...] = ("",)
    """The ids of the node disks that were read. A disk that predates such ids has the id ""."""


def manifest_of(key: str, value: bytes) -> Manifest | None:
    if key.startswith("/") and is_path(key):
        with suppress(*UNDECODABLE):
            return _manifest.decode(value)
    return None


def is_inline(manifest: Manifest) -> bool:
    return manifest.size_bytes <= INLINE_BYTES and not manifest.depth


def own_extents(manifest: Manifest | None) -> list[Extent]:
    """Return the manifest's extents that a backup saves as separate files.

    The index of a large file is not followed; `inspection.saved_extents` does that.
    """
    if manifest is None or is_inline(manifest):
        return []
    return [extent for extent in manifest.extents if extent.chunk_keys]


def in_segments(entries: Iterable[SavedKey]) -> Iterator[list[SavedKey]]:
    """Cut sorted entries into segments, at content-defined boundaries.

    Whether an entry ends a segment normally depends only on its size and the hash of its key.
    So changing one key leaves the other segments unchanged, and the next backup can reuse them.
    """
    segment: list[SavedKey] = []
    length = 0.0
    for entry in entries:
        segment.append(entry)
        share = _share(entry)
        length += share
        is_boundary = zlib.crc32(entry.key.encode()) * _MIX % 2**32 < share * 2**32
        if is_boundary or length > MAX_SEGMENT_LENGTH:
            yield segment
            segment = []
            length = 0.0
    if segment:
        yield segment


def _share(entry: SavedKey) -> float:
    """Return the fraction of an average segment that an entry fills."""
    share = 1 / SEGMENT_KEYS + sum([len(value.data) for value in entry.values]) / SEGMENT_BYTES
    if manifest := entry.manifest:
        mean_bytes = SEGMENT_BYTES if is_inline(manifest) else SEGMENT_EXTENT_BYTES
        share += manifest.size_bytes / mean_bytes
    return share


# Objects -----------------------------------------------------------------------------------------


def segment_name(entries: Sequence[SavedKey]) -> str:
    """Return a segment's file name, which is a hash of its entries.

    Pass the entries without their `chunks`. Chunks never change, so the manifests identify them.
    """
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
    """Return the checksum of a backup file's name and contents.

    Including the name prevents one file from passing for another.
    """
    digest = hashlib.sha256(name.encode())
    digest.update(contents)
    return digest.digest()


def checked(name: str, stored: bytes) -> memoryview:
    """Verify the checksum at the end of a segment or extent file, and return its contents."""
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


def encode_backup(backup: Backup, version: int) -> bytes:
    text = msgspec.json.encode(backup)
    digest = checksum(backup_name(backup.number), text).hex()
    return msgspec.json.encode(_Sealed(version, digest, msgspec.Raw(text)))


def decode_backup(name: str, stored: bytes) -> Backup:
    try:
        if not 1 <= (version := msgspec.json.decode(stored, type=_Version).format) <= VERSION:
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
"""Knuth's hash multiplier, needed because the CRCs of sequentially numbered keys are uneven."""
_manifest = msgspec.msgpack.Decoder(Manifest)
_entries = msgspec.msgpack.Decoder(list[SavedKey])
_chunks = msgspec.msgpack.Decoder(list[bytes])
