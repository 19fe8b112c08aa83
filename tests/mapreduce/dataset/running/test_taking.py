"""`take` returns a prefix of `collect`, and reads little more input than that prefix needs."""

import io
import os
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import fsspec
import pytest
from fsspec.implementations.memory import MemoryFile

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, split_sizes

pytestmark = pytest.mark.slow

INLINE: Any = {"runner": "inline"}
LINES = 10_000
Texts = Dataset[str]


def sized(batch: list[str]) -> list[tuple[str, int]]:
    return [(text, len(batch)) for text in batch]


async def sized_async(batch: list[str]) -> list[tuple[str, int]]:
    return sized(batch)


def sized_table(table: Any) -> Any:
    return table.append_column("size", [[len(table)] * len(table)])


def in_new_step(texts: Texts) -> Texts:
    """Add two operations with different resource requests, so that the second starts a new step."""
    return texts.map(str.lower, cpus=1).map(str.upper, memory=1 << 20)


def joined(texts: Texts) -> Dataset[Any]:
    pairs = texts.map(lambda text: (len(text), text), cpus=1)
    return pairs.join(Dataset.from_items([(99, "usual")])).map(str, memory=1 << 20)


def twice(texts: Texts) -> Dataset[Any]:
    shared = texts.map(str.upper)
    return shared.sample(0.5).union(shared)


PIPELINES: dict[str, Callable[[Texts], Dataset[Any]]] = {
    "steps": lambda texts: in_new_step(in_new_step(texts)),
    "filter": lambda texts: in_new_step(texts).filter(lambda text: int(text) % 7 == 0),
    "sample": lambda texts: in_new_step(texts).sample(0.3),
    "lists": lambda texts: in_new_step(texts).map_batches(sized, size=30),
    "tables": lambda texts: in_new_step(texts).map_batches(sized_table, size=30, format="arrow"),
    "async": lambda texts: in_new_step(texts).map_batches(sized_async, size=9, concurrency=1),
    "union": lambda texts: in_new_step(texts).union(Dataset.from_items(["end"])).sample(0.5),
    "file first": lambda texts: texts.sample(0.5).union(in_new_step(texts)),
    "used twice": twice,
    "large side": joined,
}


@pytest.fixture(scope="module")
def path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("take") / "lines"
    path.write_text("".join(f"{number:099}\n" for number in range(LINES)))
    return path


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", PIPELINES)
def test_take_returns_a_prefix_of_collect(name: str, path: Path, monkeypatch: Any) -> None:
    # Make the split size depend on the total size of the files, as it does for large inputs.
    monkeypatch.setattr(split_sizes, "FREE_BYTES", 0)
    dataset = PIPELINES[name](Dataset.read(path))
    every = dataset.collect(**INLINE)
    for count in 3, 1000:
        assert dataset.take(count, **INLINE) == every[:count]


@pytest.mark.parametrize("name", PIPELINES)
def test_take_reads_little_more_input_than_it_returns(name: str, path: Path) -> None:
    read = Mock(side_effect=str)
    texts = Dataset.read(path).map(read)
    assert len(PIPELINES[name](texts).take(3, **INLINE)) == 3
    assert read.call_count < 100


@pytest.mark.parametrize("name", PIPELINES)
def test_only_steps_that_sample_or_batch_use_stable_splits(name: str) -> None:
    steps = PIPELINES[name](Dataset.read("lines")).to_job().steps
    expected = name not in ("steps", "filter", "large side")
    assert any(step.stable_splits for step in steps) == expected


def test_stable_splits_keep_their_boundaries_when_input_is_truncated(tmp_path: Path) -> None:
    def starts(*part_bytes: int) -> list[str]:
        for number, size in enumerate(part_bytes):
            os.truncate(tmp_path / "parts" / str(number), size)
        given = [InputSpec(f"{tmp_path}/file"), InputSpec(f"{tmp_path}/parts")]
        splits = inputs.plan("local", given, MemoryStore(), split_bytes=None, stable_inputs=[1])
        return [split.name for split in splits]

    (tmp_path / "file").write_bytes(bytes(1 << 20))
    (tmp_path / "parts").mkdir()
    for number in range(3):
        (tmp_path / "parts" / str(number)).touch()
    every = starts(3 << 20, 10, 50 << 20)
    for sizes in (3 << 20, 10, 0), (700_000, 0, 0):
        first = starts(*sizes)
        assert first == every[: len(first)]


def test_take_stops_early_on_local_runner(path: Path) -> None:
    def checked(text: str) -> str:
        assert int(text) < 100
        return text

    batches = PIPELINES["lists"](Dataset.read(path).map(checked))
    assert batches.take(2, processes=2) == [(f"{number:099}", 30) for number in range(2)]


def test_take_stops_in_the_middle_of_a_split() -> None:
    numbers = Dataset.range(10**15).map(abs, cpus=1).map(float, memory=1 << 20)
    assert numbers.filter(lambda n: n > 50).take(2, **INLINE) == [51, 52]


def test_take_from_union_exhausts_first_dataset_before_second() -> None:
    first = Dataset.range(20, per_task=1).filter(lambda n: n in (0, 19)).map(str, cpus=1)
    assert first.union(Dataset.range(9)).take(3, **INLINE) == ["0", "19", 0]


def test_take_stops_early_in_operations_after_a_shuffle() -> None:
    in_reducer, in_mapper = Mock(side_effect=abs), Mock(side_effect=str)
    ordered = Dataset.range(5000).sort(reverse=True).map(in_reducer).map(in_mapper, cpus=1)
    assert ordered.take(2, **INLINE) == ["4999", "4998"]
    assert in_reducer.call_count == in_mapper.call_count == 2


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("broadcast", [False, True])
def test_take_does_not_truncate_dataset_that_a_join_also_reads(broadcast: bool) -> None:
    pairs = Dataset.range(100).map(lambda n: (n, n))
    mirrored = pairs.map(lambda pair: (99 - pair[0], None), cpus=1)
    matches = mirrored.join(pairs, broadcast=broadcast).union(pairs)
    assert matches.take(100, **INLINE) == matches.collect(**INLINE)[:100]


def test_take_with_reuse_is_correct_after_a_file_is_added(tmp_path: Path) -> None:
    def first_lines() -> list[str]:
        lines = Dataset.read(tmp_path / "in").filter(bool)
        return lines.take(1, **INLINE, reuse=True, task_per_file=True)

    (tmp_path / "in").mkdir()
    for name in "bcdefghi":
        (tmp_path / "in" / name).write_text("last\n" if name == "i" else "\n")
    assert first_lines() == ["last"]
    (tmp_path / "in" / "a").write_text("\n")
    assert first_lines() == ["last"]


def test_take_with_reuse_is_correct_after_split_boundaries_move(tmp_path: Path) -> None:
    def batches() -> Dataset[Any]:
        return Dataset.read(tmp_path / "in").map_batches(sized, size=LINES)

    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a").write_text("".join(f"{number:099}\n" for number in range(LINES)))
    before = batches().take(1, **INLINE, reuse=True)
    (tmp_path / "in" / "b").touch()
    os.truncate(tmp_path / "in" / "b", 1 << 30)
    assert batches().take(1, **INLINE, reuse=True) == batches().take(1, **INLINE) != before


def test_take_shuffles_later_part_of_union_only_if_needed() -> None:
    shuffled = Mock(side_effect=abs)
    both = Dataset.range(3, per_task=3).union(Dataset.range(50).map(shuffled).sort(reverse=True))
    assert both.take(3, **INLINE) == [0, 1, 2]
    assert not shuffled.called
    assert both.take(5, **INLINE) == [0, 1, 2, 49, 48]


def test_take_reads_only_index_and_beginning_of_remote_zip(
    monkeypatch: Any,
) -> None:
    files, read_bytes = fsspec.filesystem("memory"), []
    with files.open("/taken.zip", "wb") as file, zipfile.ZipFile(file, "w") as archive:
        for number in range(40):
            archive.writestr(f"{number:02}.txt", f"{number:01023}\n" * 1024)

    def read(file: Any, size: int = -1) -> bytes:
        data = io.BytesIO.read(file, size)
        read_bytes.append(len(data))
        return data

    monkeypatch.setattr(MemoryFile, "read", read, raising=False)
    try:
        assert Dataset.read("memory:///taken.zip").map(int).take(2, **INLINE) == [0, 0]
    finally:
        files.rm("/taken.zip")
    assert 0 < sum(read_bytes) < 20 << 20
