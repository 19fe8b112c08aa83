"""Tests that a reduce task's progress advances as it reads and reduces records."""

from pathlib import Path
from typing import Any

import pytest

from mapreduce.engine import shuffle
from mapreduce.engine.shuffle.lines.collector import LineCollector
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.shuffle.reduce_input import group_by_map
from tests.mapreduce.engine.shuffle import line_shuffle, pair_shuffle

RECORDS = 1000


def stored(pairs: list[Any]) -> dict[str, Any]:
    """Collect `pairs` in two map tasks, and return a reduce's `pieces` and `fetch` arguments."""
    blocks = pair_shuffle.Blocks()
    pieces = [piece for index in (0, 1) for piece in blocks.collect(index, 1, pairs)]
    return {"pieces": pieces, "fetch": blocks.fetch}


@pytest.mark.parametrize("memory_bytes", [1 << 20, 0], ids=["in memory", "spilled"])
def test_reading_is_a_tenth_of_reduce_progress_and_reducing_is_the_rest(
    memory_bytes: int, tmp_path: Path
) -> None:
    progress = ReduceProgress(2 * RECORDS)
    assert progress.fraction() == 0
    groups = shuffle.grouped(
        **stored([(number, None) for number in range(RECORDS)]),
        scratch=tmp_path,
        memory_bytes=memory_bytes,
        progress=progress,
    )
    at = []
    for _, values in groups:
        at.append(progress.fraction())
        list(values)
    assert at[0] == pytest.approx(0.1, abs=0.01)
    assert at[RECORDS // 2] == pytest.approx(0.55, abs=0.01)
    assert at == sorted(at)
    assert progress.fraction() == 1


def test_reduce_progress_advances_within_the_values_of_a_key(tmp_path: Path) -> None:
    progress = ReduceProgress(2 * RECORDS)
    [(_, values)] = shuffle.grouped(
        **stored([("key", number) for number in range(RECORDS)]),
        scratch=tmp_path,
        progress=progress,
    )
    assert progress.fraction() == pytest.approx(0.1)
    for _ in range(RECORDS):
        next(values)
    assert progress.fraction() == pytest.approx(0.55)


def test_group_by_map_advances_progress_with_each_map_output(tmp_path: Path) -> None:
    progress = ReduceProgress(2 * RECORDS)
    pairs = [(number, None) for number in range(RECORDS)]
    at = []
    for _, values in group_by_map(**stored(pairs), scratch=tmp_path, progress=progress):
        list(values)
        at.append(progress.fraction())
    assert at == pytest.approx([0.5, 1], abs=0.01)


def test_reduce_progress_advances_for_shuffled_lines(tmp_path: Path) -> None:
    blocks = line_shuffle.Blocks()
    text = b"".join(b"%d\tvalue\n" % number for number in range(RECORDS))
    pieces = blocks.collect(0, 1, text, LineCollector)
    progress = ReduceProgress(RECORDS)
    groups = shuffle.grouped(pieces, blocks.fetch, scratch=tmp_path, progress=progress)
    next(groups)
    assert progress.fraction() >= 0.1
    for _, values in groups:
        list(values)
    assert progress.fraction() == 1
