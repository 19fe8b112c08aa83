"""Tests that files are read back unchanged, and that readers never see a mix of two versions."""

import io
import random
import tracemalloc
import zlib
from collections.abc import Iterable, Mapping

import msgspec
import pytest

from dynamo import files
from dynamo.errors import CorruptData, FileMissing, RequestError, Unreachable
from dynamo.files import CHUNK_BYTES, EXTENT_BYTES, WINDOW_CHUNKS, WINDOWS, Manifest, smallfiles
from dynamo.files.catalog import leases, naming
from dynamo.files.manifest import SMALL_BYTES
from dynamo.store import MemoryStore, Reading, Written
from tests.dynamo.file_system.file_systems import collected

PATH = "/books/emma.txt"
TEXT = b"text\n" * SMALL_BYTES
"""File contents that are too large to be stored inline in a manifest."""


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


def stored(store: MemoryStore, data: bytes, path: str = PATH) -> Manifest:
    return files.write(store, path, io.BytesIO(data))


def contents(store: MemoryStore, path: str = PATH) -> bytes:
    return b"".join(files.read(store, path))


def chunk_keys(store: MemoryStore) -> list[str]:
    return list(store.list("file:"))


def lines(size_bytes: int, seed: int = 1) -> bytes:
    """Return `size_bytes` of random lines, each up to 20,000 bytes long.

    The last line may lack a newline.
    """
    generator, parts, left = random.Random(seed), [], size_bytes
    while left > 0:
        line = generator.randbytes(generator.randrange(20_000)).replace(b"\n", b" ") + b"\n"
        parts.append(line[:left])
        left -= len(line)
    return b"".join(parts)


# File contents -----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"one line\n",
        b"no newline",
        b"\n" * 10,
        bytes(CHUNK_BYTES),
        bytes(CHUNK_BYTES - 1) + b"\n",
        bytes(CHUNK_BYTES + 1),
        b"\n" + bytes(3 * CHUNK_BYTES),
        lines(EXTENT_BYTES + 5),
        lines(2 * EXTENT_BYTES + 12_345),
        bytes(EXTENT_BYTES) + b"tail",
    ],
    ids=lambda data: f"{len(data)} bytes",
)
def test_file_is_read_back_unchanged(store: MemoryStore, data: bytes) -> None:
    manifest = stored(store, data)
    assert contents(store) == data
    assert manifest.size_bytes == len(data)
    assert files.stat(store, PATH) == manifest
    assert sorted(manifest.chunk_keys) == chunk_keys(store)


def test_small_file_is_stored_in_a_single_key(store: MemoryStore) -> None:
    for size_bytes in (0, 1, SMALL_BYTES, SMALL_BYTES + 1):
        told: list[int] = []
        files.write(store, PATH, io.BytesIO(b"x" * size_bytes), progress=told.append)
        assert len(list(collected(store).list(""))) == (2 if size_bytes > SMALL_BYTES else 1)
        assert sum(told) == size_bytes
        assert contents(store) == b"x" * size_bytes


def test_a_manifest_of_an_earlier_version_is_read(store: MemoryStore) -> None:
    """In the old format, a chunk record had two fields and the data was never inline."""
    store.put("file:{4f2a:00000}:00000", b"text")
    extent = ["4f2a:00000", 0, 4, True, [[4, zlib.crc32(b"text")]]]
    store.put(PATH, msgspec.msgpack.encode([4, 0.0, [extent]]))
    assert contents(store) == b"text"
    files.remove(store, PATH, purge=True)
    assert list(store.list("")) == []


@pytest.mark.slow
def test_chunking_does_not_depend_on_write_sizes(store: MemoryStore) -> None:
    data = lines(3 * CHUNK_BYTES)
    with files.Writer(store) as writer:
        for start in range(0, len(data), 77_777):
            writer.write(data[start : start + 77_777])
    files.publish(store, PATH, writer.manifest)
    assert contents(store) == data
    assert writer.manifest.extents[0].chunks == stored(store, data).extents[0].chunks


@pytest.mark.slow
def test_chunks_and_extents_end_after_newlines(store: MemoryStore) -> None:
    data = lines(2 * EXTENT_BYTES)
    manifest = stored(store, data)
    assert len(manifest.extents) == 3
    for extent in manifest.extents:
        assert extent.size_bytes == sum(chunk.size_bytes for chunk in extent.chunks)
        assert extent.size_bytes <= EXTENT_BYTES
        assert extent.ends_record
        assert extent.offset == 0 or data[extent.offset - 1 : extent.offset] == b"\n"
        assert all(chunk.size_bytes <= CHUNK_BYTES for chunk in extent.chunks)
    for key in manifest.chunk_keys[:-1]:
        value = store.get(key).value
        assert value is not None
        assert value.endswith(b"\n")
    first, second, third = manifest.extents
    assert (first.offset, second.offset) == (0, first.size_bytes)
    assert third.offset == first.size_bytes + second.size_bytes == len(data) - third.size_bytes


@pytest.mark.slow
def test_extent_that_ends_mid_record_is_flagged(store: MemoryStore) -> None:
    manifest = stored(store, bytes(EXTENT_BYTES + CHUNK_BYTES))
    assert [extent.ends_record for extent in manifest.extents] == [False, True]


@pytest.mark.slow
def test_chunks_share_a_routing_key_only_within_an_extent(
    store: MemoryStore,
) -> None:
    manifest = stored(store, lines(EXTENT_BYTES + CHUNK_BYTES))
    first, second = manifest.extents
    assert first.route != second.route
    assert first.chunk_key(0) == f"file:{{{first.route}}}:00000"
    assert all(f"{{{first.route}}}" in key for key in first.chunk_keys)


@pytest.mark.slow
def test_any_byte_range_of_a_file_can_be_read(store: MemoryStore) -> None:
    data = lines(EXTENT_BYTES + 3 * CHUNK_BYTES)
    manifest = stored(store, data)
    edge = manifest.extents[1].offset
    chunk = manifest.extents[0].chunks[0].size_bytes
    for start, stop in [
        (0, 1),
        (0, len(data)),
        (5, 5),
        (chunk - 1, chunk + 1),
        (chunk, 2 * chunk),
        (edge - 1, edge + 1),
        (edge, len(data) + 99),
        (len(data) - 1, len(data)),
        (len(data), len(data) + 1),
    ]:
        found = b"".join(files.read_range(store, manifest, start, stop))
        assert found == data[start:stop], (start, stop)


# Memory and progress -----------------------------------------------------------------------------


class ForgettingStore(MemoryStore):
    """A store that discards chunks and records the size of the largest `multi_put`."""

    largest_call = 0

    def multi_put(self, items: Mapping[str, bytes], **options: object) -> dict[str, Written]:
        self.largest_call = max(self.largest_call, sum(map(len, items.values())))
        return {key: Written(("memory",)) for key in items}


class Zeros(io.RawIOBase):
    """A stream of `size_bytes` zero bytes, generated on demand."""

    def __init__(self, size_bytes: int) -> None:
        self.left = size_bytes

    def read(self, size: int = -1) -> bytes:
        taken = min(size, self.left)
        self.left -= taken
        return bytes(taken)


@pytest.mark.slow
def test_a_file_is_stored_in_constant_memory() -> None:
    store = ForgettingStore()
    tracemalloc.start()
    try:
        manifest = files.write(store, PATH, Zeros(20 * WINDOW_CHUNKS * CHUNK_BYTES))  # type: ignore[arg-type]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert manifest.size_bytes == 20 * WINDOW_CHUNKS * CHUNK_BYTES
    assert store.largest_call <= WINDOW_CHUNKS * CHUNK_BYTES
    assert peak < (WINDOW_CHUNKS * (WINDOWS + 1) + 5) * CHUNK_BYTES


class CountingStore(MemoryStore):
    """A store that records the largest number of keys in one `multi_get`."""

    largest_call = 0

    def multi_get(self, keys: Iterable[str], **options: object) -> dict[str, Reading]:
        keys = list(keys)
        self.largest_call = max(self.largest_call, len(keys))
        return super().multi_get(keys)


@pytest.mark.slow
def test_file_is_read_in_bounded_batches_of_chunks() -> None:
    store = CountingStore()
    stored(store, lines(2 * EXTENT_BYTES))
    assert sum(map(len, files.read(store, PATH))) == 2 * EXTENT_BYTES
    assert store.largest_call == WINDOW_CHUNKS


@pytest.mark.slow
def test_progress_callback_counts_every_byte_once(store: MemoryStore) -> None:
    data = lines(2 * EXTENT_BYTES)
    up: list[int] = []
    down: list[int] = []
    files.write(store, PATH, io.BytesIO(data), progress=up.append)
    for _ in files.read(store, PATH, progress=down.append):
        pass
    assert sum(up) == sum(down) == len(data)
    assert len(up) > 2


# Replacing and removing files, and failed uploads ------------------------------------------------


@pytest.mark.slow
def test_the_chunks_of_a_replaced_file_are_collected(store: MemoryStore) -> None:
    stored(store, lines(3 * CHUNK_BYTES, seed=1))
    manifest = stored(store, TEXT)
    assert contents(store) == TEXT
    assert chunk_keys(collected(store)) == manifest.chunk_keys


def test_publishing_the_same_file_again_keeps_its_chunks(store: MemoryStore) -> None:
    manifest = stored(store, TEXT)
    files.publish(store, PATH, manifest)
    assert contents(store) == TEXT


def test_publishing_replaces_old_files_and_can_be_repeated(store: MemoryStore) -> None:
    stored(store, TEXT, "/b")
    writers = {path: files.Writer(store) for path in ("/a", "/b")}
    for path, writer in writers.items():
        writer.write(path.encode() + TEXT)
    manifests = {path: writer.close() for path, writer in writers.items()}
    for _ in range(2):  # The second pass simulates a retry after a failure.
        for path, manifest in manifests.items():
            files.publish(store, path, manifest)
        assert [contents(store, path) for path in manifests] == [b"/a" + TEXT, b"/b" + TEXT]
    assert len(chunk_keys(collected(store))) == 2


@pytest.mark.slow
def test_new_contents_are_invisible_until_the_manifest_is_published(store: MemoryStore) -> None:
    stored(store, b"old")
    with files.Writer(store) as writer:
        writer.write(lines(20 * CHUNK_BYTES))
        assert contents(store) == b"old"
    assert contents(store) == b"old"
    files.publish(store, PATH, writer.manifest)
    assert files.stat(store, PATH).size_bytes == 20 * CHUNK_BYTES


@pytest.mark.slow
def test_a_reader_of_a_replaced_file_can_finish(store: MemoryStore) -> None:
    old = lines(4 * EXTENT_BYTES, seed=1)
    stored(store, old)
    blocks = files.read(store, PATH)
    first = next(blocks)
    stored(store, lines(4 * EXTENT_BYTES, seed=2))
    assert first + b"".join(blocks) == old


@pytest.mark.slow
def test_reading_a_garbage_collected_file_fails_instead_of_mixing_versions(
    store: MemoryStore,
) -> None:
    stored(store, lines(4 * EXTENT_BYTES, seed=1))
    blocks = files.read(store, PATH)
    next(blocks)
    stored(store, lines(4 * EXTENT_BYTES, seed=2))
    collected(store)
    with pytest.raises(CorruptData, match=r"is missing on memory: .* read it again"):
        list(blocks)


@pytest.mark.slow
def test_aborted_upload_leaves_no_chunks_and_keeps_the_old_file(store: MemoryStore) -> None:
    stored(store, b"old")
    before = chunk_keys(store)
    with pytest.raises(ZeroDivisionError), files.Writer(store) as writer:
        writer.write(lines(20 * CHUNK_BYTES))
        raise ZeroDivisionError
    assert chunk_keys(store) == before
    assert contents(store) == b"old"


class FailingStore(MemoryStore):
    """A store in which `multi_put` call number `failing_call` raises `Unreachable`."""

    def __init__(self, failing_call: int) -> None:
        super().__init__()
        self.calls_left = failing_call

    def multi_put(self, items: Mapping[str, bytes], **options: object) -> dict[str, Written]:
        self.calls_left -= 1
        if self.calls_left == 0:
            raise Unreachable("no node answered")
        return super().multi_put(items)


@pytest.mark.slow
@pytest.mark.parametrize("failing_call", [1, 2, 3])
def test_store_failure_during_an_upload_leaves_no_chunks(failing_call: int) -> None:
    store = FailingStore(failing_call)
    with pytest.raises(Unreachable):
        stored(store, lines(2 * WINDOW_CHUNKS * CHUNK_BYTES + 5))
    assert chunk_keys(store) == []
    assert list(store.list("/")) == []


class DeadStore(FailingStore):
    """A `FailingStore` in which `multi_delete` always fails, so that cleanup fails too."""

    def multi_delete(self, keys: Iterable[str], **options: object) -> dict[str, Written]:
        raise Unreachable("still no node answered")


@pytest.mark.slow
@pytest.mark.parametrize("failing_call", range(3))
def test_resumed_upload_resends_only_the_failed_chunks(
    store: MemoryStore, failing_call: int
) -> None:
    data, moved, windows = lines(10 * CHUNK_BYTES), [], []
    multi_put = store.multi_put

    def fail_once(items, **options):
        if any(key.startswith("file:") for key in items):
            windows.append(list(items))
            if len(windows) == failing_call + 1:
                raise Unreachable("the link is down")
        return multi_put(items, **options)

    store.multi_put = fail_once
    files.write(store, PATH, io.BytesIO(data), progress=moved.append, resume=lambda again: again())
    assert contents(store) == data
    assert sum(moved) == len(data)
    assert len(windows) == 4


def test_cleanup_failure_does_not_mask_the_upload_error(store: MemoryStore) -> None:
    with pytest.raises(Unreachable, match=r"^no node answered"):
        stored(DeadStore(1), TEXT)


def test_purging_a_file_removes_its_chunks(store: MemoryStore) -> None:
    stored(store, lines(3 * CHUNK_BYTES))
    files.remove(store, PATH, purge=True)
    assert list(store.list("")) == []
    with pytest.raises(FileMissing, match=r"no file '/books/emma.txt' in the store"):
        files.remove(store, PATH)


def test_newest_sibling_manifest_is_read_and_the_next_write_replaces_both(
    store: MemoryStore,
) -> None:
    stored(store, b"first" + TEXT)
    with files.Writer(store) as writer:
        writer.write(b"second" + TEXT)
    store.put(PATH, msgspec.msgpack.encode(writer.manifest), context={})
    leases.release(store, naming.leases_of(store, writer.manifest))
    assert len(store.get(PATH).values) == 2
    assert contents(store) == b"second" + TEXT
    manifest = stored(store, b"third" + TEXT)
    assert contents(store) == b"third" + TEXT
    assert chunk_keys(collected(store)) == manifest.chunk_keys


# Damage and bad input ----------------------------------------------------------------------------


def test_only_chunks_that_get_shorter_are_compressed(store: MemoryStore) -> None:
    text, noise = b"the same line again\n" * 1000, random.Random(1).randbytes(20_000)
    for data, most, least in (text, len(text) // 10, 1), (noise, len(noise), len(noise)):
        manifest = files.write(store, "/file", io.BytesIO(data))
        [key] = manifest.chunk_keys
        stored = store.get(key).value
        assert stored is not None and least <= len(stored) <= most
        assert b"".join(files.read(store, "/file")) == data


def test_text_that_an_earlier_version_stored_without_compression_is_read(
    store: MemoryStore,
) -> None:
    text = b"the same line again\n" * 1000
    [key] = files.write(store, "/file", io.BytesIO(text)).chunk_keys
    store.put(key, text)
    assert b"".join(files.read(store, "/file")) == text


def test_a_damaged_compressed_chunk_is_an_error(store: MemoryStore) -> None:
    [key] = files.write(store, "/file", io.BytesIO(b"line\n" * 1000)).chunk_keys
    stored = store.get(key).value or b""
    for damaged in stored[:-5], b"\xff" * len(stored), b"":
        store.put(key, damaged)
        with pytest.raises(CorruptData, match="fails its checksum"):
            b"".join(files.read(store, "/file"))


def test_error_for_a_damaged_chunk_names_the_chunk(store: MemoryStore) -> None:
    manifest = stored(store, TEXT)
    store.put(manifest.chunk_keys[0], b"tex!\n" * SMALL_BYTES)
    with pytest.raises(CorruptData, match=r"chunk file:\{.*\}:00000 from memory fails"):
        contents(store)


def test_error_for_a_missing_chunk_names_the_chunk(store: MemoryStore) -> None:
    manifest = stored(store, TEXT)
    store.delete(manifest.chunk_keys[0])
    with pytest.raises(CorruptData, match=r"chunk file:\{.*\}:00000 is missing on memory"):
        contents(store)


def test_file_operations_refuse_a_plain_value_and_leave_it_unchanged(store: MemoryStore) -> None:
    store.put(PATH, b"plain")
    for call in (
        lambda: contents(store),
        lambda: files.remove(store, PATH),
        lambda: files.publish(store, PATH, Manifest(0, 0.0, ())),
    ):
        with pytest.raises(CorruptData, match="holds a plain value, not a file"):
            call()
    assert store.get(PATH).value == b"plain"


@pytest.mark.parametrize("path", ["", "a", "/", "//a", "/a/", "/a//b", "/../a", "/a/.", "a/b"])
def test_invalid_path_is_refused_before_anything_is_stored(store: MemoryStore, path: str) -> None:
    with pytest.raises(RequestError, match="can't name a file"):
        files.write(store, path, io.BytesIO(b"text"))
    assert list(store.list("")) == []


def test_missing_file_error_has_the_path_and_a_hint(store: MemoryStore) -> None:
    for call in (
        lambda: contents(store),
        lambda: files.stat(store, PATH),
        lambda: files.stat_many(store, [PATH]),
    ):
        with pytest.raises(FileMissing) as missing:
            call()
        assert missing.value.path == PATH
        assert "`dynamo ls /`" in str(missing.value)


# Operations on many files ------------------------------------------------------------------------


def test_files_below_a_folder_are_found_in_order(store: MemoryStore) -> None:
    for path in ("/books/b", "/books/a/2", "/books/a/1", "/bookshelf", "/x"):
        stored(store, b"", path)
    assert files.paths_under(store, "/books") == ["/books/a/1", "/books/a/2", "/books/b"]
    assert files.paths_under(store, "/books/") == files.paths_under(store, "/books")
    assert files.paths_under(store, "/bookshelf") == ["/bookshelf"]
    assert files.paths_under(store, "/books/a/1") == ["/books/a/1"]
    assert len(files.paths_under(store, "/")) == 5
    assert files.paths_under(store, "/nothing") == []


def test_file_and_folder_with_the_same_name_are_both_listed(store: MemoryStore) -> None:
    stored(store, b"", "/a")
    # A concurrent writer can create this name clash.
    files.publish_new(store, {"/a/b": files.of_small_file(b"")})
    assert files.paths_under(store, "/a") == ["/a", "/a/b"]


def test_stat_many_returns_the_manifest_of_every_path(store: MemoryStore) -> None:
    paths = [f"/{number}" for number in range(10)]
    for number, path in enumerate(paths):
        stored(store, bytes(number), path)
    found = files.stat_many(store, iter(paths))
    assert {path: manifest.size_bytes for path, manifest in found.items()} == {
        path: number for number, path in enumerate(paths)
    }


@pytest.mark.slow
def test_corrupt_chunk_with_a_colliding_crc_is_detected(store: MemoryStore) -> None:
    data = bytes(EXTENT_BYTES + 2 * CHUNK_BYTES)
    parts = [files.write(store, f"/{name}", io.BytesIO(data)) for name in "ab"]
    merged = files.concatenate([files.of_small_file(b"head"), files.of_small_file(b""), *parts])
    files.publish(store, PATH, merged)
    assert contents(store) == b"head" + data + data
    # These bytes are the CRC-32 polynomial, so they do not change the checksum.
    other = bytes.fromhex("410671db01").ljust(CHUNK_BYTES, b"\0")
    assert zlib.crc32(other) == zlib.crc32(bytes(CHUNK_BYTES))
    store.put(merged.chunk_keys[-1], other)
    with pytest.raises(CorruptData, match="fails its checksum"):
        contents(store)
    with pytest.raises(CorruptData, match="fails its checksum"):
        smallfiles.read_many(store, {PATH: merged})


def test_concatenation_lacks_digests_if_any_source_lacks_them(store: MemoryStore) -> None:
    large = msgspec.structs.replace(stored(store, lines(CHUNK_BYTES)), digests=b"")
    small = files.of_small_file(b"text")
    merged = files.concatenate([small, large])
    assert [one._is_sealed for one in (small, large, merged)] == [True, False, False]


def test_file_without_digests_cannot_forge_the_version_of_a_file_with_digests() -> None:
    sealed = files.of_small_file(b"text")
    extent = msgspec.structs.replace(sealed.extents[0], route=sealed.version)
    assert Manifest(4, 0.0, (extent,)).version != sealed.version
