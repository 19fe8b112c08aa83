"""`max_rejects` fails a job that drops too many items, early and before it commits."""

import json
from pathlib import Path
from typing import Any

import pytest

import mapreduce
from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed
from tests.support.spark import needs_spark, stop_java

pytestmark = pytest.mark.slow


@pytest.fixture(
    scope="module",
    params=[
        "inline",
        "local",
        "cluster",
        pytest.param("spark", marks=[pytest.mark.long, needs_spark]),
    ],
)
def runner(request):
    """Yield the options that select a runner and make it run one task at a time."""
    if request.param == "cluster":
        yield {"cluster": request.getfixturevalue("common_cluster").path, "max_running": 1}
    elif request.param == "spark":
        from mapreduce.runners.spark import context

        with context.opened(context.DEFAULTS, "local[1,4]", {}):
            yield {"runner": "spark"}
        stop_java()
    else:
        yield {"processes": 1} if request.param == "local" else {"runner": "inline"}


def odd_numbers(count: int, per_task: int, calls: Path) -> Dataset[int]:
    """Return a dataset that rejects the even numbers, and adds a byte to `calls` for each call."""

    def check(number):
        with calls.open("a") as file:
            file.write(".")
        return number // (number % 2)

    return Dataset.range(count, per_task=per_task).map(check, on_error="reject")


@pytest.mark.max_cases(slow=2)
def test_max_rejects_applies_to_the_total_of_all_steps(runner, tmp_path):
    # The sort's sampling pass rejects the same items, which must not be counted twice.
    odd = odd_numbers(6, 3, tmp_path / "calls").sort(reducers=2)
    names = odd.map(lambda number: {1: "one", 3: "three"}[number], on_error="reject")
    assert names.collect(max_rejects=4, **runner) == ["one", "three"]
    with pytest.raises(JobFailed, match=r"max_rejects=3 .* ZeroDivisionError 3, KeyError 1\."):
        names.collect(max_rejects=3, **runner)


def test_task_that_exceeds_max_rejects_stops_and_is_not_retried(runner, tmp_path):
    with pytest.raises(JobFailed, match="ZeroDivisionError 3"):
        odd_numbers(100, 100, tmp_path / "calls").distinct().collect(max_rejects=2, **runner)
    assert len((tmp_path / "calls").read_text()) == 5


def test_job_stops_early_once_finished_tasks_exceed_max_rejects(runner, tmp_path):
    with pytest.raises(JobFailed, match="max_rejects=1 "):
        odd_numbers(1000, 2, tmp_path / "calls").collect(max_rejects=1, **runner)
    assert len((tmp_path / "calls").read_text()) < 1000


def test_exceeding_max_rejects_keeps_old_output(tmp_path):
    output = tmp_path / "out.jsonl"
    Dataset.range(4).write(output, runner="inline")
    odd = odd_numbers(4, 2, tmp_path / "calls")
    with pytest.raises(JobFailed, match="max_rejects=1 "):
        odd.write(output, overwrite=True, max_rejects=1, runner="inline")
    assert Dataset.read(output).collect(runner="inline") == [0, 1, 2, 3]


def test_max_rejects_error_inside_a_function_is_not_counted_as_a_reject():
    dropped = Dataset.range(4, per_task=4).filter(
        lambda number: mapreduce.context().reject(number, "unwanted"), on_error="reject"
    )
    with pytest.raises(JobFailed, match=r"reasons: unwanted 1\."):
        dropped.collect(max_rejects=0, runner="inline")


def test_rejects_before_persist_are_counted_once(tmp_path):
    odd = odd_numbers(4, 2, tmp_path / "calls").persist(runner="inline")
    both = odd.map(abs).persist().union(odd)
    assert both.count(max_rejects=2) == 4
    for dataset in odd, both:
        with pytest.raises(JobFailed, match="ZeroDivisionError 2"):
            dataset.count(max_rejects=1)


def test_skipped_records_count_towards_max_rejects():
    inverses = Dataset.range(2, per_task=2).map(lambda number: 1 / number)
    options: Any = {"skip_bad_records": 1, "max_attempts": 1, "processes": 1}
    assert inverses.collect(max_rejects=1, **options) == [1]
    with pytest.raises(JobFailed, match="skipped_records 1"):
        inverses.collect(max_rejects=0, **options)


@pytest.mark.long
def test_reuse_with_max_rejects_reruns_tasks_that_rejected_items(monkeypatch, capsys):
    def fetch(number):
        print("call", number)
        # An attribute on `json` simulates a service outage, because reuse ignores library state.
        if number == 2 and hasattr(json, "is_down"):
            raise ConnectionError
        return number

    fetched = Dataset.range(4, per_task=2).map(fetch, on_error="reject").distinct().sort()

    def items_and_calls(**options):
        items = fetched.collect(runner="inline", reuse=True, **options)
        return items, list(map(int, capsys.readouterr().out.split()[1::2]))

    with monkeypatch.context() as outage:
        outage.setattr(json, "is_down", True, raising=False)
        assert items_and_calls() == ([0, 1, 3], [0, 1, 2, 3])
    assert items_and_calls() == ([0, 1, 3], [])
    assert items_and_calls(max_rejects=5) == ([0, 1, 2, 3], [2, 3])
    assert items_and_calls(max_rejects=0) == ([0, 1, 2, 3], [])


@pytest.mark.parametrize("limit", [-1, 0.05, "3"])
def test_max_rejects_must_be_a_non_negative_integer(limit):
    with pytest.raises(JobError, match="max_rejects"):
        Dataset.range(1).collect(max_rejects=limit, runner="inline")
