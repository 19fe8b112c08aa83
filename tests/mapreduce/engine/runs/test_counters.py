"""Tests of a running job's counters, which waiting clients read twice a second."""

import random

import numpy
import pytest

from mapreduce import Dataset, context
from mapreduce.engine.runs.counters import TotalCounters
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult

TASKS = 200


class ReadCountingResult:
    """A result that counts how often its counters are read."""

    def __init__(self) -> None:
        self.reads = 0

    @property
    def counters(self) -> dict[str, int]:
        self.reads += 1
        return {"lines": 1}


def test_each_result_is_added_up_once_however_often_the_counters_are_read():
    total = TotalCounters()
    results = [ReadCountingResult() for _ in range(TASKS)]
    for done in range(TASKS + 1):
        assert total.of(results[:done]) == ({"lines": done} if done else {})
    assert {result.reads for result in results} == {1}


def test_counter_totals_follow_added_replaced_and_lost_results():
    total = TotalCounters()
    chance = random.Random(5)
    tasks: list[FullResult | None] = [None] * 20
    for _ in range(500):
        # Tasks finish in any order and may lose their output. Some tasks share a result object.
        same = chance.choice(tasks)
        new = FullResult(counters={"lines": chance.randrange(9), chance.choice("ab"): 1})
        tasks[chance.randrange(20)] = chance.choice([new, new, same, None])
        results = [result for result in tasks if result]
        names = {name for result in results for name in result.counters}
        expected = {name: sum(r.counters.get(name, 0) for r in results) for name in names}
        assert total.of(results) == expected


def counting(name, by):
    return Dataset.range(2, per_task=2).map(lambda _: context().count(name, by))


@pytest.mark.slow
@pytest.mark.parametrize("by", [numpy.uint8(200), numpy.True_, 3.0])
def test_counter_accepts_whole_numbers_of_any_numeric_type(by, tmp_path):
    result = counting(numpy.str_("mine"), by).write(
        tmp_path / "out", format="pickle", runner="inline"
    )
    assert result.counters["mine"] == 2 * int(by)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "by"), [("a", 0.5), ("a", "1"), ("a", float("nan")), (7, 1)])
def test_invalid_counter_name_or_increment_is_refused(name, by):
    with pytest.raises(JobError, match="whole numbers"):
        counting(name, by).collect(runner="inline")
