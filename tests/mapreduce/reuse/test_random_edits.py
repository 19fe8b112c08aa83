"""Random edits (`random_edits`) with the local cache. `FUZZ_EXAMPLES=200` tries more sequences."""

import functools
import os
import random
from pathlib import Path

import pytest

from tests.mapreduce.reuse.here import Here
from tests.mapreduce.reuse.random_edits import (
    CLASSES,
    OF_CLASSES,
    PIPELINE,
    VISIBLE,
    Project,
    follow,
    user_counters,
)


def evict(cache: Path, chance: random.Random) -> None:
    """Delete, cut or alter some files of the cache."""
    for path in sorted(cache.rglob("*")):
        if path.is_file() and chance.random() < 0.3:
            data = path.read_bytes()
            at = chance.randrange(len(data) or 1)
            path.unlink()
            if damaged := chance.choice([b"", data[:at], data[:at] + b"?" + data[at + 1 :]]):
                path.write_bytes(damaged)


def local_project(folder: Path, source: str, cache: Path, *flags: str) -> Project:
    return Project(folder, source, Here(*flags), functools.partial(evict, cache))


SOURCES = pytest.mark.parametrize("source", [CLASSES, PIPELINE], ids=["classes", "pipeline"])


@SOURCES
@pytest.mark.parametrize("seed", range(int(os.environ.get("FUZZ_EXAMPLES", 2))))
def test_reuse_equals_a_fresh_run_and_repeats_no_finished_work(
    tmp_path: Path, cache: Path, source: str, seed: int
) -> None:
    follow(local_project(tmp_path, source, cache, "--runner", "inline"), seed, rounds=12)


@pytest.mark.slow
@SOURCES
def test_the_same_in_task_processes(tmp_path: Path, cache: Path, source: str) -> None:
    follow(local_project(tmp_path, source, cache, "--processes", "1"), seed=1000, rounds=3)


@pytest.mark.slow
@SOURCES
def test_each_edit_changes_the_result_so_that_no_ingredient_can_be_left_out(
    tmp_path: Path, cache: Path, source: str
) -> None:
    project = local_project(tmp_path, source, cache, "--runner", "inline")
    before = project.check()
    for name in VISIBLE:
        project.edits[name] += 1
        after = project.check()
        is_same = (after.files, user_counters(after)) == (before.files, user_counters(before))
        assert not is_same or (source is PIPELINE and name in OF_CLASSES), name
        before = after
