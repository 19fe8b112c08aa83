"""Splits and partitions grow with a large input. The tests use sparse files."""

from itertools import pairwise
from pathlib import Path

import pytest

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, splits
from mapreduce.data.inputs.sources import Extent, InputFile
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import TaskLayout
from mapreduce.runners.local.one_worker import scheduler
from tests.mapreduce.specs import job_spec

MIB, GIB = 1 << 20, 1 << 30


def sparse(folder: Path, *sizes: int) -> str:
    folder.mkdir(exist_ok=True)
    for number, size_bytes in enumerate(sizes):
        with (folder / f"{number:04}.txt").open("wb") as file:
            file.write(b"a line\n" * 10)
            file.truncate(size_bytes)
    return str(folder)


def planned(path: str, **options: object) -> TaskLayout:
    spec = job_spec(inputs=(path,), reducer="Sum", reducers="auto", **options)
    run = Run("wc", spec, scheduler(), "local", "work")
    return effects.plan_splits(MemoryStore(), run, run.last)


@pytest.mark.parametrize(
    ("size_bytes", "maps", "reduces"),
    [(8 * GIB, 512, 128), (8 * GIB + 1, 257, 128), (10**11, 1491, 256), (10**12, 3726, 512)],
)
def test_task_size_grows_for_inputs_above_eight_gigabytes(tmp_path, size_bytes, maps, reduces):
    layout = planned(sparse(tmp_path, size_bytes))
    assert (len(layout.splits), layout.partitions) == (maps, reduces)
    slices = [part for split in layout.splits for part in split.slices]
    assert (slices[0].start, slices[-1].stop) == (0, size_bytes)
    assert all(one.stop == after.start for one, after in pairwise(slices))


@pytest.mark.slow
def test_the_files_of_a_large_input_are_combined(tmp_path):
    assert len(planned(sparse(tmp_path, *[14 * MIB] * 700)).splits) < 450


@pytest.mark.slow
@pytest.mark.parametrize("limit", [{"time_limit_s": 60}, {"memory_limit_bytes": GIB}])
def test_splits_under_a_time_or_memory_limit_grow_only_if_too_numerous(
    tmp_path, monkeypatch, limit
):
    path = sparse(tmp_path, 20 * GIB)
    layout = planned(path, **limit)
    assert (len(layout.splits), layout.partitions) == (1280, 512)
    monkeypatch.setattr(splits, "SPLITS_LIMIT", 1279)
    assert len(planned(path, **limit).splits) == 640


@pytest.mark.slow
def test_explicit_split_size_is_kept_for_a_large_input(tmp_path):
    assert len(planned(sparse(tmp_path, 20 * GIB), split_bytes=16 * MIB).splits) == 1280


@pytest.mark.slow
def test_stable_splits_grow_and_keep_their_boundaries_when_files_are_added(tmp_path):
    def borders(files: int) -> list[tuple[str, int]]:
        named = [InputSpec(sparse(tmp_path, *[4 * GIB] * files))]
        found = inputs.plan("local", named, MemoryStore(), split_bytes=None, stable_inputs=[0])
        return [(split.slices[0].path, split.slices[0].start) for split in found]

    few, many = borders(3), borders(16)
    assert many[: len(few)] == few
    assert len(many) < 64 * GIB / (32 * MIB)


def test_a_large_split_is_placed_at_the_nodes_that_have_most_of_it():
    places = ["ab", "cd", "ce", "dc"]
    extents = tuple(Extent(n * 10, n * 10 + 10, tuple(one)) for n, one in enumerate(places))
    assert InputFile("/in", "", "", extents).nodes_between(0, 40) == (("c",), 0.75)


@pytest.mark.slow
def test_take_returns_the_first_lines_of_a_two_terabyte_file(tmp_path):
    with (tmp_path / "large.txt").open("wb") as file:
        file.write(b"a line\n" * 1_000_000)
        file.truncate(2 * 10**12)
    assert Dataset.read(tmp_path / "large.txt").take(2, runner="inline") == ["a line"] * 2
