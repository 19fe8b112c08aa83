"""Reads single chunks, and checks them against their manifest."""

from collections.abc import Mapping
from typing import NamedTuple

from dynamo.crc import crc32
from dynamo.errors import CorruptData
from dynamo.files.manifest import Chunk, Manifest, decompress_chunk, digest_of
from dynamo.store import Reading, Store


class Expected(NamedTuple):
    """A chunk's key, with the size and checksums that its manifest records."""

    key: str
    chunk: Chunk
    digest: bytes | None

    def matches(self, stored: bytes) -> bool:
        try:
            checked(self.key, self.chunk, Reading((stored,), {}), self.digest)
        except CorruptData:
            return False
        return True


def expected_of(manifest: Manifest) -> list[Expected]:
    """Return the chunks that a manifest lists directly, in order, without following its index."""
    keyed = (pair for extent in manifest.extents for pair in extent.keyed_chunks)
    return [Expected(key, chunk, manifest._digest(i)) for i, (key, chunk) in enumerate(keyed)]


def read_chunks(store: Store, chunks: Mapping[str, Chunk]) -> dict[str, Reading]:
    """Read chunks, and return their readings by key.

    Chunks never change, so one replica is enough. A quorum is asked only for the chunks that
    this replica lacks. The chunks of small files are taken from their manifests.
    """
    readings = store.multi_get([key for key, chunk in chunks.items() if not chunk.stored], r=1)
    if missing := [key for key, reading in readings.items() if not reading.values]:
        readings.update(store.multi_get(missing))
    readings.update((key, Reading((c.stored,), {})) for key, c in chunks.items() if c.stored)
    return readings


def checked(key: str, chunk: Chunk, reading: Reading, digest: bytes | None = None) -> bytes:
    """Decompress and verify a chunk that was read, and return its bytes.

    The chunk is checked against `digest`, or against its CRC-32 if there is no digest. Raises
    `CorruptData` if the chunk is missing or fails the check.
    """
    data = reading.value
    if data is None:
        raise CorruptData(
            f"chunk {key} is missing on {', '.join(reading.nodes)}: the file was replaced or "
            "deleted while it was read, or its replicas are lost; read it again"
        )
    data = decompress_chunk(data, chunk.size_bytes)
    is_intact = crc32(data) == chunk.crc32 if digest is None else digest_of(data) == digest
    if not is_intact:
        raise CorruptData(f"chunk {key} from {', '.join(reading.nodes)} fails its checksum")
    return data
