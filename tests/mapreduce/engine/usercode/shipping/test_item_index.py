"""Tests that a task's process fetches only the blocks of `Items` that its tasks read."""

import io
import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo import files
from dynamo.files import writing
from mapreduce import Cluster, Items, Job
from mapreduce.cluster import side_file_uploads
from mapreduce.data.inputs import Slice, numbers
from mapreduce.engine.usercode.shipping import item_index, modules, sidefiles
from mapreduce.engine.usercode.shipping.items import ReadItems, side_files
from mapreduce.engine.usercode.shipping.staged_items import StagedItems
from mapreduce.errors import JobError
from tests.mapreduce.counting_store import CountingStore
from tests.mapreduce.specs import job_spec
from tests.support.volumes import Volume, mounted

CHUNK_BYTES = 16 << 10
WHOLE_BYTES = 16 * CHUNK_BYTES


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writing, "CHUNK_BYTES", CHUNK_BYTES)
    monkeypatch.setattr(item_index, "WHOLE_BYTES", WHOLE_BYTES)


def random_rows(count: int, size_bytes: int) -> list[bytes]:
    generator = random.Random(1)
    return [generator.randbytes(size_bytes) for _ in range(count)]


class Sent:
    """`Items` that were uploaded to a store, and one process that reads them."""

    def __init__(self, items: Items, folder: Path, *, has_index: bool = True) -> None:
        self.items = items
        self.store = CountingStore()
        spec = modules.zipped(job_spec(files=tuple(side_files([items]))), folder)
        if has_index:
            spec = item_index.with_indexes(spec, folder)
        self.spec = side_file_uploads.uploaded(spec, self.store)
        self.whole_bytes = [self._cost(side.path) for side in self.spec.files]
        self.store.fetched_bytes = 0
        self.side_files = sidefiles.SideFiles(self.spec, "run", "store", self.store, folder)

    def _cost(self, path: str) -> int:
        self.store.fetched_bytes = 0
        b"".join(files.read(self.store, path))
        return self.store.fetched_bytes

    def block(self, number: int) -> list[bytes]:
        items = self.items
        start = number * items.per_task
        stop = min(start + items.per_task, items.count)
        part = Slice(numbers.path_of(items, 1), start, stop, version=items._digest, source="range")
        [batch] = ReadItems(self.side_files).read(part, None)
        return [item for _, item in batch.pairs]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("blocks", [10, 100])
@pytest.mark.parametrize("is_staged", [False, True])
def test_bytes_fetched_for_a_block_do_not_grow_with_the_input(tmp_path, blocks, is_staged) -> None:
    rows = random_rows(blocks * 40 - 3, 1000)
    sent = Sent(StagedItems(iter(rows), 40) if is_staged else Items(rows, 40), tmp_path)
    for number in (5, 0, blocks - 1):
        sent.store.fetched_bytes = 0
        assert sent.block(number) == rows[number * 40 :][:40]
        assert 37_000 < sent.store.fetched_bytes < 41_000 + 3 * CHUNK_BYTES


@pytest.mark.long
def test_many_small_blocks_in_any_order_fetch_the_file_once(tmp_path: Path) -> None:
    rows = random_rows(10_000, 100)
    sent = Sent(Items(rows, 1), tmp_path)
    for number in random.Random(2).sample(range(10_000), 10_000):
        assert sent.block(number) == [rows[number]]
    assert len(sent.whole_bytes) == 2
    assert sent.store.fetched_bytes <= sum(sent.whole_bytes)


def test_reading_the_whole_file_between_blocks_fetches_nothing_twice(tmp_path: Path) -> None:
    rows = random_rows(400, 1000)
    sent = Sent(Items(rows, 40), tmp_path)
    assert sent.block(3) == rows[120:160]
    assert sent.side_files.find(sent.spec.files[0].name).read_bytes() == sent.items._content
    assert sent.block(7) == rows[280:320]
    assert sent.store.fetched_bytes == sum(sent.whole_bytes)
    sent.side_files.forget()
    assert sent.block(3) == rows[120:160]


@pytest.fixture
def volume(tmp_path: Path) -> Iterator[Volume]:
    yield from mounted(Volume, tmp_path / "volume")


@pytest.mark.slow
@pytest.mark.parametrize("reads_whole_file", [False, True])
def test_copy_that_fills_the_disk_frees_it_again(volume: Volume, reads_whole_file: bool) -> None:
    rows = random_rows(400, 1000)
    sent = Sent(Items(rows, 40), volume.folder)
    volume.fill(but_bytes=10 * CHUNK_BYTES)
    assert sent.block(0) == rows[:40]
    with pytest.raises(OSError, match="No space left"):
        if reads_whole_file:
            sent.side_files.find(sent.spec.files[0].name)
        else:
            for number in range(10):
                sent.block(number)
    assert shutil.disk_usage(volume.folder).free > 9 * CHUNK_BYTES
    assert sent.block(9) + sent.block(0) == rows[360:] + rows[:40]


@pytest.mark.parametrize(("count", "has_index"), [(200, True), (400, False)])
def test_small_file_and_file_of_a_stored_job_are_fetched_whole(tmp_path, count, has_index) -> None:
    rows = random_rows(count, 1000)
    sent = Sent(Items(rows, 40), tmp_path, has_index=has_index)
    assert sent.block(1) == rows[40:80]
    assert [sent.store.fetched_bytes] == sent.whole_bytes


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("change", ["other items", "truncated", "other items and their index"])
def test_replaced_items_are_refused(tmp_path: Path, change: str) -> None:
    rows = random_rows(400, 1000)
    sent = Sent(Items(rows, 40), tmp_path)
    other = Sent(Items(rows[::-1], 40), tmp_path)
    contents = [b"".join(files.read(other.store, side.path)) for side in other.spec.files]
    if change == "truncated":
        contents[0] = sent.items._content[:100_000]
    for side, content in zip(sent.spec.files, contents[: 2 if "index" in change else 1]):
        files.write(sent.store, side.path, io.BytesIO(content))
    with pytest.raises(JobError, match="not the one that was sent with the job"):
        sent.block(5)


@pytest.mark.long
def test_cluster_job_reads_items_from_a_partial_copy(common_cluster, tmp_path) -> None:
    def with_fetched_files(key, row):
        from mapreduce import context

        yield row, sorted(path.name[:8] for path in context().file("words").parent.iterdir())

    rows = random_rows(400, 1000)
    words = tmp_path / "words"
    words.write_text("")
    job = Job("rows", mapper=with_fetched_files, files=[words])
    with Cluster(common_cluster.path) as cluster:
        pairs = list(cluster.run(job, Items(rows, 100), progress=False))
    assert [row for row, _ in pairs] == rows
    assert all(".partial" in names and len(names) == 3 for _, names in pairs)


@pytest.mark.long
def test_tasks_with_unchanged_blocks_are_reused_on_a_cluster(common_cluster) -> None:
    def first_bytes(key, row):
        yield key, row[:4]

    rows = random_rows(400, 1000)
    job = Job("reused-rows", mapper=first_bytes, reuse=True)
    with Cluster(common_cluster.path) as cluster:
        cluster.run(job, Items(rows, 100), progress=False)
        rows[250] = b"edit"
        result = cluster.run(job, Items(rows, 100), progress=False)
        assert list(result) == [(key, row[:4]) for key, row in enumerate(rows)]
    assert result.summary["steps"][0]["map"]["reused"] == 3
