"""The manifest of a file: what the store has under the file's path. `dynamo.files` uses it.

    manifest = [size, modified_at, [extent, ...], digests, writer, etag, [[header, value], ...],
                depth]
    extent   = [route, offset, size, ends_record, [[size, crc32, stored], ...]]

It is msgpack; all from `digests` on may be missing. `stored` is empty, or missing, if the chunk has
a key of its own. With a `depth`, the chunks are not the contents but an index: see
`dynamo.files.index`.

Every user can overwrite a chunk, and keep its CRC-32. So `digests` has the SHA-256 of each chunk:
whoever has the manifest reads the bytes that it was made for, or gets an error.
"""

import hashlib
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Annotated
from uuid import uuid4

import lz4.block
import msgspec

from dynamo.crc import crc32
from dynamo.errors import UNDECODABLE, CorruptData, FileMissing
from dynamo.store import Reading

SMALL_BYTES = 4096
"""The manifest has the contents of files up to this size. It is small because all manifests of a
folder may be read together."""
DIGEST_BYTES = 32
DEEPEST = 16
"""No index has more levels. Readers descend by recursion, and any user can write a manifest."""
SEALED = "sha256-"
"""How the versions of sealed files begin, and no others."""

Headers = tuple[tuple[str, str], ...]
"""A file's content type and user metadata, as HTTP headers with names in lower case."""


def chunk_key(route: str, index: int) -> str:
    return f"file:{{{route}}}:{index:05d}"


def route_of(chunk_key: str) -> str:
    return chunk_key.removeprefix("file:{").rpartition("}")[0]


class Chunk(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One chunk's size and CRC-32."""

    size_bytes: int
    crc32: int
    stored: bytes = b""
    """What is stored of a small file's chunk; b"" if the chunk has a key of its own."""


class Extent(msgspec.Struct, frozen=True, array_like=True):
    """A run of chunks that live on the same nodes."""

    route: str
    offset: int
    size_bytes: int
    ends_record: bool
    """True if the extent's last byte is a newline, or the file ends here."""
    chunks: tuple[Chunk, ...]

    def chunk_key(self, index: int) -> str:
        return chunk_key(self.route, index)

    @property
    def upload(self) -> str:
        return self.route.rpartition(":")[0]

    @property
    def has_keys(self) -> bool:
        """False if the manifest has its contents."""
        return any(not chunk.stored for chunk in self.chunks)

    @property
    def keyed_chunks(self) -> Iterator[tuple[str, Chunk]]:
        """All chunks, each with its key, whether the store or the manifest has it."""
        return ((self.chunk_key(index), chunk) for index, chunk in enumerate(self.chunks))

    @property
    def chunk_keys(self) -> list[str]:
        """The keys in the store."""
        return [key for key, chunk in self.keyed_chunks if not chunk.stored]


class Manifest(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The description of a file, which is stored under its path. `stat` and `write` return it."""

    size_bytes: int
    """The size of the file."""
    modified_at: float
    """When the file was written, in seconds since 1970."""
    extents: tuple[Extent, ...]
    """Internal: where the chunks are."""
    digests: bytes = b""
    """Internal: those of all chunks, concatenated. Files of older releases have none."""
    writer: str = ""
    """The name of the person who wrote the file; "" if that is not known."""
    etag: str = ""
    """Internal: what S3 clients know the contents by, if they wrote the file."""
    headers: Headers = ()
    """Internal: the HTTP headers that an S3 client stored with the file."""
    depth: Annotated[int, msgspec.Meta(ge=0, le=DEEPEST)] = 0
    """Internal: the levels of its index. Unless that is 0, the extents stand for sections of the
    index."""

    @property
    def sealed_extents(self) -> Iterator[tuple[Extent, bytes]]:
        """Internal: each extent with the digests of its chunks; these are empty if the file has
        none."""
        start = 0
        for extent in self.extents:
            stop = start + len(extent.chunks) * DIGEST_BYTES
            yield extent, self.digests[start:stop]
            start = stop

    @property
    def chunk_keys(self) -> list[str]:
        """Internal: without the keys that its sections name; `catalog.contents` has all."""
        return [key for extent in self.extents for key in extent.chunk_keys]

    @property
    def is_sealed(self) -> bool:
        """Internal: True if nobody can change the contents without changing the manifest."""
        return bool(self.digests) or not self.extents

    def digest(self, index: int) -> bytes | None:
        """Internal: that of a chunk, counted through all extents; None if the file has no
        digests."""
        start = index * DIGEST_BYTES
        return self.digests[start : start + DIGEST_BYTES] if self.digests else None

    @property
    def version(self) -> str:
        """A string that changes when the file is replaced: each upload has its own routes. If the
        manifest has the digests of the chunks, the string also identifies the contents."""
        if self.is_sealed:
            described = msgspec.msgpack.encode((self.size_bytes, self.extents, self.digests))
            described += bytes(self.depth)
            return SEALED + hashlib.sha256(described).hexdigest()[:32]
        # A merged output consists of several uploads, and may begin like the one before it.
        uploads = dict.fromkeys(extent.upload for extent in self.extents)
        if len(uploads) == 1 and not self.extents[0].route.startswith(SEALED):
            return self.extents[0].route
        return hashlib.sha256(" ".join(uploads).encode()).hexdigest()

    @property
    def entity_tag(self) -> str:
        """Internal: the ETag, without quotes. The MD5 of a file that no S3 client wrote is not
        known. Its ETag looks like that of a multipart upload, which clients don't take for an MD5.
        """
        if self.etag:
            return self.etag
        contents = self.digests if self.is_sealed else self.version.encode()
        return f"{hashlib.sha256(contents).hexdigest()[:32]}-1"


def of_extents(extents: Sequence[Extent], digests: bytes, writer: str = "") -> Manifest:
    """The manifest of a file that is written now."""
    size_bytes = sum(extent.size_bytes for extent in extents)
    return Manifest(size_bytes, time.time(), tuple(extents), digests, writer)


def digest_of(chunk: bytes) -> bytes:
    return hashlib.sha256(chunk).digest()


def of_small_file(data: bytes, writer: str = "") -> Manifest:
    """The manifest of a file that has these contents. Nothing else is stored of the file.

    >>> manifest = of_small_file(b"text")
    >>> manifest.size_bytes, manifest.chunk_keys
    (4, [])
    """
    return of_one_chunk(data, shortened(data), writer=writer)


def of_one_chunk(data: bytes, stored: bytes = b"", upload: str = "", writer: str = "") -> Manifest:
    """The manifest of a file with one chunk, or with none if it is empty. Without `stored`, the
    chunk has to be stored under its key, as part of `upload`."""
    chunk = Chunk(len(data), crc32(data), stored)
    extent = Extent(f"{upload or uuid4().hex}:00000", 0, len(data), True, (chunk,))
    return of_extents([extent], digest_of(data), writer) if data else of_extents([], b"", writer)


def shortened(data: bytes) -> bytes:
    """What is stored of a chunk: an LZ4 block if that is an eighth shorter."""
    compressed: bytes = lz4.block.compress(data, store_size=False)
    return compressed if len(compressed) <= len(data) * 7 // 8 else data


def restored(stored: bytes, size_bytes: int) -> bytes:
    """The chunk of this size, from what is stored of it. A corrupt chunk may be returned unchanged:
    its checksum is wrong, too."""
    if len(stored) < size_bytes:
        with suppress(lz4.block.LZ4BlockError):
            return bytes(lz4.block.decompress(stored, uncompressed_size=size_bytes))
    return stored


def manifests_in(path: str, reading: Reading) -> list[Manifest]:
    """The manifests that were read at `path`, the newest first; raises for a plain value."""
    try:
        return [msgspec.msgpack.decode(value, type=Manifest) for value in reading.values]
    except UNDECODABLE as error:
        raise CorruptData(
            f"{path!r} holds a plain value, not a file ({error}); read it with `dynamo get --raw`"
        ) from error


def among(values: Iterable[bytes]) -> list[Manifest]:
    """Those of `values` that are manifests."""
    manifests = []
    for value in values:
        with suppress(*UNDECODABLE):
            manifests.append(msgspec.msgpack.decode(value, type=Manifest))
    return manifests


def newest(path: str, reading: Reading) -> Manifest:
    """The newest manifest that was read at `path`. Raises `FileMissing` if there is none."""
    if not reading.values:
        raise FileMissing(path)
    return manifests_in(path, reading)[0]
