"""The rounds in which the Spark scheduler repeats a subjob, given the results of Spark's jobs."""

from concurrent.futures import Future
from operator import attrgetter
from types import SimpleNamespace

from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.features.outcomes import FullResult
from mapreduce.runners.spark.scheduler import SparkScheduler
from mapreduce.runners.spark.tasks import Ended

AGREEING = {"map": [10, 6], "reduce": [8, 8]}
MIXED = {"map": [10, 6], "reduce": [8, 9]}
"""The checksums of the tasks in one round."""


def actions_of_rounds(*rounds: dict[str, list[int]]) -> list[list[events.Action]]:
    """Return the scheduler's actions after each round of a subjob with `max_attempts=2`."""
    left = list(rounds)

    def launch(name, reused):
        future = Future()
        future.set_result([
            Ended(AttemptId(TaskId(name, kind, index), 1), FullResult(checksum=checksum), 0.0)
            for kind, checksums in left.pop(0).items()
            for index, checksum in enumerate(checksums)
        ])  # fmt: skip
        return SimpleNamespace(future=future, settle=lambda: None)

    scheduler = SparkScheduler()
    scheduler.launch = launch
    scheduler.failures = SimpleNamespace(refusal=lambda: "")
    tasks = ((), ())
    scheduler.handle(events.JobStarted("s", tasks, tasks, 2, checksum_of=attrgetter("checksum")), 0)
    return [scheduler.handle(events.Tick(), 0) for _ in rounds]


def test_round_whose_checksums_agree_is_committed():
    [actions] = actions_of_rounds(AGREEING)
    assert list(map(type, actions)) == [events.AttemptWon] * 4 + [events.CommitJob]


def test_round_whose_checksums_differ_is_discarded_and_repeated():
    first, second = actions_of_rounds(MIXED, AGREEING)
    assert list(map(type, first)) == [events.DiscardResult] * 4
    assert [won.result.checksum for won in second[:-1]] == [10, 6, 8, 8]
    assert second[-1] == events.CommitJob("s")


def test_subjob_fails_with_the_cause_after_max_attempts_rounds():
    _, [ended] = actions_of_rounds(MIXED, MIXED)
    assert ended.state is JobState.FAILED
    assert "wrote other output" in ended.error
    assert "max_attempts=2" in ended.error
