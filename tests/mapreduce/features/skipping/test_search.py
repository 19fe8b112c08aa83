"""Skipping finds the bad records, however they fail, and skips no other records."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Job, Mapper, Reducer
from mapreduce.data.formats import Batch
from mapreduce.engine.plan.specs import ReduceTask
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.errors import JobFailed
from mapreduce.features.outcomes import FullResult, Outcome, Skipped
from mapreduce.features.skipping.record_ranges import SomeRecords
from mapreduce.features.skipping.search import search, skip_bad_records
from mapreduce.features.skipping.selection import SelectedTask

ATTEMPT = AttemptId(TaskId("job.1", "map", 0), 3)
TASK = ReduceTask(attempt=ATTEMPT)


def run_search(
    count: int, fails: Callable[[range], bool], most: int = 1000
) -> tuple[list[int], int]:
    """Return the bad records that the search finds, and the number of ranges that it tries."""
    halving = search(count, most)
    tried = 0
    try:
        wanted = next(halving)
        while True:
            tried += 1
            wanted = halving.send(not fails(range(*wanted)))
    except StopIteration as end:
        return end.value, tried


@given(st.integers(1, 300), st.sets(st.integers(0, 299), max_size=8))
def test_all_bad_records_are_found_and_no_others(count: int, bad: set[int]) -> None:
    bad = {number for number in bad if number < count}
    what, tried = run_search(count, lambda tried: not bad.isdisjoint(tried))
    assert what == sorted(bad)
    assert tried <= 1 + len(bad) * 2 * count.bit_length()


def test_records_that_fail_only_together_are_not_skipped() -> None:
    assert run_search(64, lambda tried: 3 in tried and 60 in tried)[0] == []


def test_search_stops_once_bad_records_exceed_the_limit() -> None:
    what, tried = run_search(1 << 20, lambda tried: len(tried) > 0, most=2)
    assert len(what) == 3
    assert tried < 100


class FakeTask:
    """A fake task that fails on the records in `bad`, and logs each call in `tried`."""

    def __init__(self, count: int, bad: dict[int, str]) -> None:
        self.count, self.bad = count, bad
        self.tried: list[SelectedTask] = []

    def __call__(self, order: SelectedTask) -> Outcome:
        self.tried.append(order)
        wanted = range(*order.probe) if order.probe else range(self.count)
        for number in wanted:
            if number in self.bad and number not in order.without:
                return Outcome(attempt=order.attempt, error=self.bad[number])
        skipped = tuple(Skipped(number=n) for n in order.without)
        result = FullResult(records=self.count, skipped=skipped)
        return Outcome(attempt=order.attempt, result=result)


def test_search_ends_by_running_the_task_without_the_bad_records() -> None:
    done = FakeTask(
        100, {7: "Traceback (most recent call last):\n  File\nValueError: 7", 50: "killed"}
    )
    outcome = skip_bad_records(TASK, 2, done)
    assert done.tried[-1] == SelectedTask(attempt=ATTEMPT, task=TASK, without=(7, 50))
    assert outcome.result is not None
    assert [(s.number, s.error) for s in outcome.result.skipped] == [
        (7, "ValueError: 7"),
        (50, "killed"),
    ]


def test_more_bad_records_than_may_be_skipped_fail_the_task() -> None:
    outcome = skip_bad_records(TASK, 1, FakeTask(100, {7: "seven", 50: "fifty"}))
    assert outcome.result is None
    assert "more bad records than the 1" in outcome.error
    assert "fifty" in outcome.error


def test_task_that_fails_in_setup_is_not_searched_for_bad_records() -> None:
    tried = []

    def fails(order: SelectedTask) -> Outcome:
        tried.append(order.probe)
        return Outcome(attempt=order.attempt, error="in setup")

    assert skip_bad_records(TASK, 10, fails).error == "in setup"
    assert tried == [(0, 0)]


@pytest.mark.parametrize("sizes", [[10], [4, 6], [1] * 10, [0, 10, 0]])
@pytest.mark.parametrize(
    ("probe", "without", "chosen"),
    [
        (None, (), range(10)),
        (None, (0, 5, 9), [1, 2, 3, 4, 6, 7, 8]),
        ((3, 7), (), [3, 4, 5, 6]),
        ((0, 0), (), []),
        ((9, 10), (), [9]),
    ],
)
def test_records_selected_for_a_retry_keep_their_keys(sizes, probe, without, chosen) -> None:
    selection = SomeRecords(SelectedTask(attempt=ATTEMPT, task=TASK, probe=probe, without=without))
    seen, first = [], 0
    for size in sizes:
        numbers = range(first, first + size)
        batch = Batch([str(n) for n in numbers], lambda numbers=numbers: iter(numbers))
        first += size
        if not selection.is_done:
            seen += [pair for part in selection.select_records(batch, "/in") for pair in part.pairs]
    assert seen == [(n, str(n)) for n in chosen]
    assert [(s.number, s.input, s.position) for s in selection.skipped] == [
        (n, "/in", str(n)) for n in without
    ]


class Fragile(Mapper):
    def map(self, key, value):
        import os

        if value == "raise":
            raise ValueError("what is this?")
        if value == "crash":
            os._exit(5)
        yield value, key


class Poisoned(Reducer):
    def reduce(self, key, values):
        if key == "poison":
            raise KeyError(key)
        yield key, sum(values)


def fragile(folder: Path, skip: int) -> Job:
    lines = ["a", "raise", "b", "poison", "crash", "a", "c"]
    (folder / "in").write_text("".join(line + "\n" for line in lines))
    return Job("fragile", mapper=Fragile, reducer=Poisoned, skip_bad_records=skip, max_attempts=2)


@pytest.mark.slow
def test_job_skips_records_that_raise_or_crash_in_map_or_reduce(tmp_path: Path) -> None:
    result = fragile(tmp_path, 2).run(tmp_path / "in", output=tmp_path / "out", processes=1)
    assert sorted(result) == [("a", "23"), ("b", "8"), ("c", "25")]
    path = str(tmp_path / "in")
    told = json.loads((tmp_path / "out" / "_SUCCESS").read_text())
    assert told["counters"]["skipped_records"] == 3
    crash = told["skipped"][1].pop("error")
    assert "exit code 5" in crash
    assert told["skipped"] == [
        {"step": 1, "input": path, "position": "2", "error": "ValueError: what is this?"},
        {"step": 1, "input": path, "position": "17"},
        {"step": 1, "input": "", "position": "'poison'", "error": "KeyError: 'poison'"},
    ]


class Numbers(Mapper):
    def map_table(self, table):
        numbers = table["line"].cast("int64")
        return table.select([0]).append_column("number", numbers)


@pytest.mark.slow
def test_map_table_skips_only_the_bad_row(tmp_path: Path) -> None:
    (tmp_path / "in").write_text("1\n22\nx\n4\n5\n")
    job = Job("numbers", mapper=Numbers, skip_bad_records=1, max_attempts=2)
    result = job.run(tmp_path / "in", processes=1)
    assert list(result) == [(0, 1), (2, 22), (7, 4), (9, 5)]
    [skipped] = result.summary["skipped"]
    assert skipped["position"] == "5" and "x" in skipped["error"]


@pytest.mark.slow
def test_job_fails_if_bad_records_exceed_the_limit(tmp_path: Path) -> None:
    with pytest.raises(JobFailed, match="more bad records than the 1"):
        fragile(tmp_path, 1).run(tmp_path / "in", processes=1)
