"""Tests that `FileReader` and `FileWriter` behave like Python's file objects."""

import gzip
import io
import random
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from dynamo import files
from dynamo.errors import DynamoError, QuorumFailed
from dynamo.files.streams import FileReader, FileWriter
from dynamo.store import MemoryStore, Reading

TEXT = "".join(f"line {number} {'x' * (number % 30)}\n" for number in range(400)).encode()


class RecordingStore(MemoryStore):
    """A store that records which chunks are read, and fails writes while `fails` is true."""

    def __init__(self) -> None:
        super().__init__()
        self.chunks_read: list[str] = []
        self.fails = False

    def multi_get(self, keys: Iterable[str], **options: Any) -> dict[str, Reading]:
        keys = list(keys)
        self.chunks_read += keys
        return super().multi_get(keys, **options)

    def multi_put(self, items: Any, **options: Any) -> Any:
        if self.fails:
            raise QuorumFailed("put", "chunk", 2, ["n1"], ["n2"], 1.0)
        return super().multi_put(items, **options)


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> RecordingStore:
    """Return a store whose files have chunks of up to 100 bytes and extents of up to 400."""
    monkeypatch.setattr("dynamo.files.writing.CHUNK_BYTES", 100)
    monkeypatch.setattr("dynamo.files.writing.EXTENT_BYTES", 400)
    return RecordingStore()


def stored(store: RecordingStore, data: bytes = TEXT) -> files.Manifest:
    return files.write(store, "/text", io.BytesIO(data))


@contextmanager
def failing_read(store: RecordingStore) -> Iterator[None]:
    """Make the store's reads fail, and expect the block to raise that error."""

    def fail(*arguments: Any, **options: Any) -> None:
        raise QuorumFailed("get", "chunk", 2, ["n1"], ["n2"], 1.0)

    with pytest.MonkeyPatch.context() as patch, pytest.raises(DynamoError):
        patch.setattr(store, "multi_get", fail)
        yield


def contents(store: RecordingStore) -> bytes:
    return b"".join(files.read(store, "/text"))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_file_reader_matches_bytesio_for_random_reads_and_seeks(
    store: RecordingStore, seed: int
) -> None:
    chance = random.Random(seed)
    with FileReader(store, stored(store)) as ours:
        theirs = io.BytesIO(TEXT)
        for _ in range(60):
            name, argument = chance.choice(
                [("read", chance.randrange(900)), ("read1", 50), ("readline", -1), ("read", -1)]
                + [("seek", chance.randrange(len(TEXT) + 200))] * 3
            )
            results = [getattr(file, name)(argument) for file in (ours, theirs)]
            # `read1` may return fewer bytes, but returns none only at the end of the file.
            if name == "read1":
                assert results[1].startswith(results[0]) and bool(results[0]) == bool(results[1])
                theirs.seek(ours.tell())
            else:
                assert results[0] == results[1]
            assert ours.tell() == theirs.tell()


def test_a_range_is_read_without_the_rest_of_the_file(
    store: RecordingStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dynamo.files.streams.BUFFER_BYTES", 10)
    with FileReader(store, stored(store)) as file:
        file.seek(-20, io.SEEK_END)
        assert file.read(5) == TEXT[-20:-15]
        assert len(store.chunks_read) == 1
        file.seek(0)
        assert file.read(1000) == TEXT[:1000]
        assert len(store.chunks_read) < 25  # The file has more than a hundred chunks.


@pytest.mark.slow
def test_file_is_published_on_close_but_not_after_an_exception(store: RecordingStore) -> None:
    with FileWriter(store, "/text") as file:
        file.write(TEXT)
        assert files.paths_under(store, "/") == []
    assert contents(store) == TEXT
    chunks = list(store.list("file:"))

    with pytest.raises(ZeroDivisionError), FileWriter(store, "/text") as file:
        file.write(b"other" * 100)
        raise ZeroDivisionError
    # TextIOWrapper and GzipFile do not pass the exception on to the file that they wrap.
    with pytest.raises(ZeroDivisionError):
        text = io.TextIOWrapper(gzip.GzipFile(fileobj=FileWriter(store, "/text"), mode="wb"))
        with text:
            text.write("other")
            raise ZeroDivisionError
    assert contents(store) == TEXT
    assert list(store.list("file:")) == chunks


def test_file_written_in_an_exception_handler_is_published(store: RecordingStore) -> None:
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        with FileWriter(store, "/text") as file:
            file.write(b"report")
    assert contents(store) == b"report"


def test_file_is_not_published_after_a_failed_write(store: RecordingStore) -> None:
    stored(store)
    file = FileWriter(store, "/text")
    store.fails = True
    with pytest.raises(DynamoError):
        for _ in range(1000):
            file.write(b"other" * 100)
    store.fails = False
    file.close()
    with pytest.raises(ValueError, match="closed"):
        file.write(b"more")
    assert contents(store) == TEXT


@pytest.mark.parametrize(
    "read",
    [
        pytest.param(lambda file: file.read(), id="all"),
        pytest.param(lambda file: file.read(500), id="some"),
        pytest.param(lambda file: (file.readinto(buffer := bytearray(500)), buffer), id="into"),
        pytest.param(lambda file: file.readlines(), id="lines"),
    ],
)
def test_failed_read_can_be_repeated(store: RecordingStore, read: Any) -> None:
    data = TEXT.replace(b"\n", b" ", 50)
    with FileReader(store, stored(store, data)) as file:
        file.read(3)
        with failing_read(store):
            read(file)
        assert read(file) == read(io.BytesIO(data[3:]))


def test_iteration_continues_after_a_failure_between_lines(store: RecordingStore) -> None:
    with FileReader(store, stored(store)) as file:
        lines = [next(file)]
        with failing_read(store):
            lines.extend(file)
        assert [*lines, *file] == TEXT.splitlines(keepends=True)


@pytest.mark.parametrize("is_text", [False, True])
def test_read_failure_within_a_line_requires_a_seek(store: RecordingStore, is_text: bool) -> None:
    reader = FileReader(store, stored(store, b"x" * 999))
    with io.TextIOWrapper(reader, "ascii") if is_text else reader as file:
        file.read(3)
        with failing_read(store):
            file.readline()
        for read in file.read, file.readlines, file.readline:
            with pytest.raises(OSError, match="failed within a line"):
                read()
        file.seek(0)
        assert len(file.readline()) == 999
