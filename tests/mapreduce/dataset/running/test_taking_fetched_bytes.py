"""`take` fetches little of a remote zip or Parquet file, and `collect` fetches each byte once."""

import io
import random
import zipfile
from collections.abc import Callable, Iterator
from typing import Any

import fsspec
import pyarrow
import pyarrow.parquet
import pytest
from fsspec.implementations.memory import MemoryFile

from mapreduce import Dataset
from mapreduce.data.formats.parquet import reading
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.parquet.sample_files import counts
from tests.support import lengths

pytestmark = pytest.mark.slow

INLINE: Any = {"runner": "inline"}
BLOCK_BYTES = 16 << 10


class Remote:
    """An in-memory file at a URL, with a record of the size of each read."""

    def __init__(self) -> None:
        self.reads: list[int] = []
        self.url, self.size_bytes = "", 0

    def put(self, name: str, content: bytes, format: str = "auto") -> Dataset[Any]:
        self.url, self.size_bytes = f"memory:///fetched/{name}", len(content)
        fsspec.filesystem("memory").pipe_file(self.url, content)
        return Dataset.read(self.url, format=format, infer_types=False)

    def share(self) -> float:
        """Return the fraction of the file that was fetched since the last call."""
        reads, self.reads = self.reads, []
        return sum(reads) / self.size_bytes

    def share_of_pages(self) -> float:
        """Return the fetched fraction, less the 64 KiB that pyarrow reads to find the footer."""
        return self.share() - min(1, (64 << 10) / self.size_bytes)


@pytest.fixture
def remote(monkeypatch: pytest.MonkeyPatch) -> Iterator[Remote]:
    remote = Remote()

    def read(file: Any, size: int = -1) -> bytes:
        data = io.BytesIO.read(file, size)
        remote.reads.append(len(data))
        return data

    monkeypatch.setattr(MemoryFile, "read", read, raising=False)
    # Shrink the read blocks, so that a 2 MB file behaves like a 500 MB file.
    for name in "url.RANGE", "seekable.CACHED", "archives.COPIED":
        monkeypatch.setattr(f"mapreduce.data.inputs.{name}_BYTES", BLOCK_BYTES)
    for name in "reader.BLOCK", "archives.BLOCK", "seekable.SKIP":
        monkeypatch.setattr(f"mapreduce.data.inputs.{name}_BYTES", BLOCK_BYTES // 4)
    yield remote
    fsspec.filesystem("memory").rm("/fetched", recursive=True)


# Bytes fetched from zip archives -----------------------------------------------------------------

Order = Callable[[list[Any]], list[Any]]
ORDERS: dict[str, Order] = {
    "in order": list,
    "reversed": lambda members: members[::-1],
    "shuffled": lambda members: random.Random(1).sample(members, len(members)),
    "rotated": lambda members: members[7:] + members[:7],
}


def zipped(files: dict[str, bytes], order: Order = list, method: int = zipfile.ZIP_STORED) -> bytes:
    with zipfile.ZipFile(file := io.BytesIO(), "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
        archive.filelist = order(archive.filelist)
    return file.getvalue()


def random_files(count: int, size_bytes: int) -> dict[str, bytes]:
    """Return the names and contents of `count` files with one random line each."""
    draw = random.Random(count).randbytes
    return {f"{number}.txt": draw(size_bytes // 2).hex().encode() for number in range(count)}


def lines(files: dict[str, bytes], order: Order = list) -> list[str]:
    return [content.decode() for content in order(list(files.values()))]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("order", ORDERS.values(), ids=ORDERS)
@pytest.mark.parametrize(("count", "size_bytes"), [(1000, 2000), (50, 40_000)])
def test_zip_is_fetched_without_waste_in_any_member_order(
    order: Order, count: int, size_bytes: int, remote: Remote
) -> None:
    files = random_files(count, size_bytes)
    dataset = remote.put("all.zip", zipped(files, order))
    assert dataset.take(2, **INLINE) == lines(files, order)[:2]
    assert remote.share() < 0.1
    assert dataset.collect(**INLINE) == lines(files, order)
    assert len(remote.reads) < 1.1 * remote.size_bytes / BLOCK_BYTES
    assert 1 <= remote.share() < 1.05


@pytest.mark.max_cases(slow=2)
@lengths.each(depth=[1, 2], order=ORDERS)
def test_take_fetches_little_of_uncompressed_nested_zip(
    order: Order, depth: int, remote: Remote
) -> None:
    files = random_files(500, 4000)
    content = zipped(files, order, zipfile.ZIP_DEFLATED)
    for _ in range(depth):
        content = zipped({"a.txt": b"first", "inner.zip": content, "z.txt": b"last"})
    dataset = remote.put("all.zip", content)
    every = ["first"] * depth + lines(files, order) + ["last"] * depth
    assert dataset.take(4, **INLINE) == every[:4]
    assert remote.share() < 0.2
    assert dataset.collect(**INLINE) == every
    # An inner archive that is read out of order is fetched again to verify its checksum.
    assert remote.share() < (1.1 if order is list else 2.1)


def test_many_nested_zip_archives_are_fetched_once(remote: Remote) -> None:
    parts = [random_files(count, 2000) for count in range(1, 40)]
    inner = {f"{number}.zip": zipped(files) for number, files in enumerate(parts)}
    dataset = remote.put("all.zip", zipped(inner))
    assert dataset.collect(**INLINE) == [line for files in parts for line in lines(files)]
    assert remote.share() < 1.1


def test_take_fetches_only_first_of_compressed_nested_zips(remote: Remote) -> None:
    files = random_files(100, 2000)
    inner = {f"{number}.zip": zipped(files) for number in range(10)}
    dataset = remote.put("all.zip", zipped(inner, method=zipfile.ZIP_DEFLATED))
    assert dataset.take(2, **INLINE) == lines(files)[:2]
    assert remote.share() < 0.15


@pytest.mark.parametrize(("count", "size_bytes"), [(1000, 2000), (10, 1_000_000)])
def test_search_for_csv_types_fetches_little_of_an_archive_of_text(count, size_bytes, remote):
    files = random_files(count, size_bytes)
    remote.put("all.zip", zipped(files))
    assert Dataset.read(remote.url).take(1, **INLINE) == lines(files)[:1]
    assert remote.share() < 0.2


def test_corrupt_member_of_nested_archive_is_reported(remote: Remote) -> None:
    files = random_files(50, 2000)
    content = zipped({"inner.zip": zipped(files)}).replace(files["0.txt"], b"x" * 2000)
    with pytest.raises(BadRecord, match=r"all\.zip/inner\.zip/0\.txt' can't be unpacked: Bad CRC"):
        remote.put("all.zip", content).take(1, **INLINE)


def test_corrupt_index_of_nested_archive_is_reported(remote: Remote) -> None:
    before, _, after = zipped({"inner.zip": zipped(random_files(50, 2000))}).rpartition(b"49.txt")
    with pytest.raises(BadRecord, match=r"Bad CRC-32 for file 'inner\.zip'"):
        # The corrupted name starts with a dot, so the member is skipped as hidden.
        remote.put("all.zip", before + b".9.txt" + after).collect(**INLINE)


def test_a_hidden_inner_archive_is_not_fetched(remote: Remote) -> None:
    content = zipped({".old.zip": zipped(random_files(500, 2000)), "a.txt": b"line"})
    assert remote.put("all.zip", content).collect(**INLINE) == ["line"]
    assert remote.share() < 0.1


# Bytes fetched from Parquet files ----------------------------------------------------------------

GROUPS, ROWS = 40, 50
MICROS = [number * 1000 for number in range(GROUPS * ROWS)]
"""Nanosecond timestamps that are all whole microseconds."""
INT96 = {"use_deprecated_int96_timestamps": True}


def nanos(changed: dict[int, int]) -> Any:
    return counts("timestamp[ns]", *(changed.get(at, count) for at, count in enumerate(MICROS)))


def nested(column: Any) -> Any:
    """Wrap each timestamp in a map, inside a struct that also contains a number."""
    maps = pyarrow.MapArray.from_arrays(range(len(column) + 1), ["at"] * len(column), column)
    return pyarrow.StructArray.from_arrays([pyarrow.array(MICROS), maps], ["number", "map"])


def parquet(columns: dict[str, Any], **options: Any) -> bytes:
    table, sink = pyarrow.table(columns), io.BytesIO()
    pyarrow.parquet.write_table(
        table, sink, ROWS, use_dictionary=False, compression="none", **options
    )
    return sink.getvalue()


@pytest.mark.parametrize("options", [{}, INT96])
@pytest.mark.parametrize("is_nested", [False, True])
def test_take_fetches_at_most_the_timestamps_of_later_row_groups(
    is_nested: bool, options: dict[str, Any], remote: Remote
) -> None:
    times = nanos({len(MICROS) - 2: 1})
    columns = {"time": nested(times) if is_nested else times, "text": ["x" * 200] * len(MICROS)}
    assert remote.put("a.parquet", parquet(columns, **options)).take(1, **INLINE)
    assert remote.share_of_pages() < (0.2 if options else 0.1)


@pytest.mark.parametrize("options", [{}, INT96])
def test_unselected_timestamp_column_is_not_scanned(
    options: dict[str, Any], remote: Remote
) -> None:
    content = parquet({"number": MICROS, "time": nanos({})}, **options)
    assert remote.put("a", content, "parquet:columns=number").take(1, **INLINE) == [{"number": 0}]
    assert remote.share_of_pages() < 0.1


def test_take_fetches_only_first_pages_of_large_row_group(
    remote: Remote, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reading, "BUFFER_BYTES", BLOCK_BYTES)
    monkeypatch.setattr(reading, "BATCH_ROWS", 10)
    rows, sink = (
        [{"a": text, "b": text[::-1]} for text in lines(random_files(2000, 500))],
        io.BytesIO(),
    )
    pages = {"use_dictionary": False, "data_page_size": 4096, "write_batch_size": 10}
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(rows), sink, **pages)
    dataset = remote.put("a.parquet", sink.getvalue())
    assert dataset.take(2, **INLINE) == rows[:2]
    assert remote.share_of_pages() < 0.1
    assert dataset.collect(**INLINE) == rows
