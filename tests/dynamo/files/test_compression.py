"""Chunks are compressed with the codec that the store permits, and checked before they expand."""

import io
import random
import tracemalloc

import pytest
import zstandard

from dynamo import files
from dynamo.errors import CorruptData
from dynamo.fencing import FencedStore
from dynamo.files import CHUNK_BYTES, smallfiles
from dynamo.files.manifest import SAMPLE_BYTES, compress_chunk, decompress_chunk, is_zstd
from dynamo.store import MemoryStore
from tests.dynamo.backup.stores import ZstdStore

TEXT = b"".join(b"line %d of a text\n" % number for number in range(3000))
NOISE = random.Random(1).randbytes(4 * SAMPLE_BYTES)
WRITERS = {
    "alone": lambda store, data: files.write(store, "/file", io.BytesIO(data)),
    "in a batch": lambda store, data: smallfiles.write_many(store, {"/file": data})["/file"],
    "fenced": lambda store, data: files.write(FencedStore(store, int), "/file", io.BytesIO(data)),
}


def contents(store):
    return b"".join(files.read(store, "/file"))


@pytest.mark.parametrize("kind", [MemoryStore, ZstdStore])
@pytest.mark.parametrize("writer", WRITERS)
def test_text_is_compressed_with_zstd_only_after_the_switch(writer, kind):
    store = kind()
    [key] = WRITERS[writer](store, TEXT).chunk_keys
    stored = store.get(key).value
    assert len(stored) < len(TEXT) // 2
    assert is_zstd(stored, len(TEXT)) == (kind is ZstdStore)
    assert contents(store) == TEXT


def test_file_inside_its_manifest_never_uses_zstd():
    """A restore copies such a manifest unchanged, also into a cluster that has not switched."""
    [chunk] = WRITERS["alone"](ZstdStore(), TEXT[:4000]).extents[0].chunks
    assert len(chunk.stored) < 4000 and not is_zstd(chunk.stored, 4000)


def test_zstd_sees_only_a_sample_of_data_that_does_not_compress(monkeypatch):
    compress = zstandard.compress
    sizes = []
    monkeypatch.setattr(zstandard, "compress", lambda d, n: sizes.append(len(d)) or compress(d, n))
    assert compress_chunk(NOISE, zstd=True) == NOISE
    assert sizes == [len(NOISE) // 8]


def test_text_around_a_random_sample_is_still_compressed_with_lz4():
    data = TEXT + NOISE[: 2 * SAMPLE_BYTES] + TEXT
    stored = compress_chunk(data, zstd=True)
    assert len(stored) < len(data) and decompress_chunk(stored, len(data)) == data


def test_file_that_is_itself_a_zstd_frame_is_read_unchanged():
    store = ZstdStore()
    frame = zstandard.compress(NOISE)
    WRITERS["alone"](store, frame)
    assert contents(store) == frame


@pytest.mark.parametrize(
    "damage",
    [
        lambda frame: frame[:4],
        lambda frame: frame[:-5],
        lambda frame: frame[:20] + bytes(20) + frame[40:],
        lambda frame: zstandard.compress(bytes(16 << 20), 1),
        lambda frame: zstandard.ZstdCompressor(1, write_content_size=False).compress(TEXT),
    ],
    ids=["only a header", "cut short", "overwritten", "oversized", "without a size"],
)
def test_damaged_frame_is_an_error_and_allocates_little(damage):
    store = ZstdStore()
    [key] = WRITERS["alone"](store, TEXT).chunk_keys
    store.put(key, damage(store.get(key).value))
    tracemalloc.start()
    try:
        with pytest.raises(CorruptData, match="fails its checksum"):
            contents(store)
        assert tracemalloc.get_traced_memory()[1] < CHUNK_BYTES
    finally:
        tracemalloc.stop()
