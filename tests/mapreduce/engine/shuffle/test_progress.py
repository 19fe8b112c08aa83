"""The progress of a reduce task moves with the records that it reads and reduces."""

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
    """The arguments of a reduce over the pairs of two equal map tasks."""
    blocks = pair_shuffle.Blocks()
    pieces = [piece for index in (0, 1) for piece in blocks.collect(index, 1, pairs)]
    return {"pieces": pieces, "fetch": blocks.fetch}


@pytest.mark.parametrize("memory_bytes", [1 << 20, 0], ids=["in memory", "spilled"])
def test_it_follows_reading_a_little_and_reducing_most(memory_bytes: int, tmp_path: Path) -> None:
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


def test_it_moves_within_the_values_of_a_key(tmp_path: Path) -> None:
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


def test_by_map_each_task_is_its_share(tmp_path: Path) -> None:
    progress = ReduceProgress(2 * RECORDS)
    pairs = [(number, None) for number in range(RECORDS)]
    at = []
    for _, values in group_by_map(**stored(pairs), scratch=tmp_path, progress=progress):
        list(values)
        at.append(progress.fraction())
    assert at == pytest.approx([0.5, 1], abs=0.01)


def test_lines_count_too(tmp_path: Path) -> None:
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
