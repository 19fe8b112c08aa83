"""Tests that map tasks fetch few chunks beyond those of their splits."""

import io
import random

import pytest

from dynamo import files
from dynamo.files import writing
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec, Split
from mapreduce.data.inputs.recent_chunks import RecentChunks
from tests.mapreduce.counting_store import CountingStore

pytestmark = pytest.mark.slow

MIB = 1 << 20


def rows_of(store: CountingStore, split: Split, name: str) -> list:
    reader = inputs.open_reader(store)
    reader.prepare(split.slices)
    batches = (batch for part in split.slices for batch in formats.reading(name).read(part, reader))
    return [value for batch in batches for _, value in batch.pairs]


@pytest.mark.parametrize(
    ("name", "separator", "extra_chunks"),
    # A CSV reader inspects three chunks of the header, and two chunks after its slice.
    [("tsv:header=yes", "\t", 1 + 3), ("csv:header=yes:split=yes", ",", 3 + 3 * 2)],
)
def test_splits_fetch_the_header_once_and_little_after_their_end(
    name, separator, extra_chunks
) -> None:
    generator = random.Random(0)
    lines = "".join(f"{n}{separator}{generator.randbytes(2000).hex()}\n" for n in range(3000))
    store = CountingStore()
    for header in ("id", "number"):  # the second file replaces the first
        files.write(store, "/in", io.BytesIO(f"{header}{separator}text\n{lines}".encode()))
        splits = inputs.plan("store", [InputSpec("/in", name)], store, split_bytes=3 * MIB)
        store.fetched_bytes = 0
        numbers = [int(row[header]) for split in splits for row in rows_of(store, split, name)]
        assert numbers == list(range(3000)) and len(splits) == 4
        assert store.fetched_bytes < len(lines) + extra_chunks * MIB + 100_000


def test_interleaved_reads_of_two_files_return_the_right_bytes(monkeypatch) -> None:
    monkeypatch.setattr(writing, "CHUNK_BYTES", 5000)
    generator = random.Random(0)
    store = CountingStore()
    contents = {path: generator.randbytes(40_000) for path in ("/a", "/b")}
    for path, content in contents.items():
        files.write(store, path, io.BytesIO(content))
    manifests = files.stat_many(store, contents)
    recent = RecentChunks(store)
    unfinished = []
    for _ in range(300):
        path = generator.choices(["/a", "/b"], [5, 1])[0]
        start = generator.randrange(42_000)
        stop = start + generator.choice([0, 1, 3000, 12_000])
        blocks = recent.read(manifests[path], start, stop)
        unfinished.append((next(blocks, b""), blocks, contents[path][start:stop]))
        if len(unfinished) > 2:
            first, blocks, expected = unfinished.pop(generator.randrange(3))
            assert first + b"".join(blocks) == expected
