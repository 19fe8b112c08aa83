"""Reads single chunks, and checks them against their manifest."""

from collections.abc import Mapping
from typing import NamedTuple

from dynamo.crc import crc32
from dynamo.errors import CorruptData
from dynamo.files.manifest import Chunk, Manifest, digest_of, restored
from dynamo.store import Reading, Store


class Expected(NamedTuple):
    """What a manifest says about one chunk."""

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
    """All chunks that a manifest or a section itself names, in order."""
    keyed = (pair for extent in manifest.extents for pair in extent.keyed_chunks)
    return [Expected(key, chunk, manifest.digest(i)) for i, (key, chunk) in enumerate(keyed)]


def read_chunks(store: Store, chunks: Mapping[str, Chunk]) -> dict[str, Reading]:
    """Chunks never change, so any one replica will do; where it has none, a quorum is asked. Those
    of small files have come with their manifests."""
    readings = store.multi_get([key for key, chunk in chunks.items() if not chunk.stored], r=1)
    if missing := [key for key, reading in readings.items() if not reading.values]:
        readings.update(store.multi_get(missing))
    readings.update((key, Reading((c.stored,), {})) for key, c in chunks.items() if c.stored)
    return readings


def checked(key: str, chunk: Chunk, reading: Reading, digest: bytes | None = None) -> bytes:
    """The one value of a chunk, or the error that says why it can't be had. Without its `digest`,
    only its CRC-32 is checked."""
    data = reading.value
    if data is None:
        raise CorruptData(
            f"chunk {key} is missing on {', '.join(reading.nodes)}: the file was replaced or "
            "deleted while it was read, or its replicas are lost; read it again"
        )
    data = restored(data, chunk.size_bytes)
    is_intact = crc32(data) == chunk.crc32 if digest is None else digest_of(data) == digest
    if not is_intact:
        raise CorruptData(f"chunk {key} from {', '.join(reading.nodes)} fails its checksum")
    return data
