"""Files of the store as file objects, compared with Python's own."""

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
    """Knows which chunks were read, and fails the writes of chunks on request."""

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
    """Its files have chunks of at most 100 bytes, four to an extent."""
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
def test_a_reader_does_what_a_local_file_does(store: RecordingStore, seed: int) -> None:
    chance = random.Random(seed)
    with FileReader(store, stored(store)) as ours:
        theirs = io.BytesIO(TEXT)
        for _ in range(60):
            name, argument = chance.choice(
                [("read", chance.randrange(900)), ("read1", 50), ("readline", -1), ("read", -1)]
                + [("seek", chance.randrange(len(TEXT) + 200))] * 3
            )
            results = [getattr(file, name)(argument) for file in (ours, theirs)]
            if name == "read1":  # may return less, but not nothing before the end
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
        assert len(store.chunks_read) < 25  # of more than a hundred


def test_close_publishes_and_an_error_does_not(store: RecordingStore) -> None:
    with FileWriter(store, "/text") as file:
        file.write(TEXT)
        assert files.paths_under(store, "/") == []
    assert contents(store) == TEXT
    chunks = list(store.list("file:"))

    with pytest.raises(ZeroDivisionError), FileWriter(store, "/text") as file:
        file.write(b"other" * 100)
        raise ZeroDivisionError
    # These two pass no error on to the file that they wrap.
    with pytest.raises(ZeroDivisionError):
        text = io.TextIOWrapper(gzip.GzipFile(fileobj=FileWriter(store, "/text"), mode="wb"))
        with text:
            text.write("other")
            raise ZeroDivisionError
    assert contents(store) == TEXT
    assert list(store.list("file:")) == chunks


def test_a_file_that_is_written_because_of_an_error_is_published(store: RecordingStore) -> None:
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        with FileWriter(store, "/text") as file:
            file.write(b"report")
    assert contents(store) == b"report"


def test_a_file_that_lacks_a_part_is_not_published(store: RecordingStore) -> None:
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
def test_failure_within_a_line_requires_a_seek(store: RecordingStore, is_text: bool) -> None:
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
