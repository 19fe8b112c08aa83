"""Tests of how jobs share slots (`mapreduce.engine.scheduling.fairness`)."""

from collections import Counter

from mapreduce.engine.scheduling.events import (
    AttemptSucceeded,
    JobKilled,
    JobPaused,
    JobStarted,
    Tick,
)
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    runs,
    started,
    with_workers,
)


def slots_by_job(s: QuietScheduler, *jobs: str) -> dict[str, int]:
    return {job: len(s.running(job)) for job in jobs}


def finish_oldest(s: QuietScheduler, job: str, times: int) -> None:
    """Finish the oldest running attempt of `job`, `times` times in a row."""
    for _ in range(times):
        oldest = s.running(job)[0]
        s.handle(AttemptSucceeded(oldest.attempt, oldest.worker), 1.0)


class TestFairness:
    def test_jobs_take_turns_on_a_single_slot(self):
        s = with_workers("w1")
        s.handle(started(3, job="a"), 0.0)
        s.handle(started(3, job="b"), 0.0)
        attempt, order = map_attempt(0, job="a"), []
        for _ in range(4):
            [(_, attempt)] = runs(s.handle(AttemptSucceeded(attempt, "w1"), 1.0))
            order.append(attempt.task.job)
        assert order == ["b", "a", "b", "a"]

    def test_short_job_does_not_wait_for_a_long_job_to_finish(self):
        s = with_workers("w1", slots=4)
        s.handle(started(100, job="long"), 0.0)
        s.handle(started(2, job="short"), 0.0)
        finish_oldest(s, "long", 2)
        assert slots_by_job(s, "long", "short") == {"long": 2, "short": 2}

    def test_jobs_receive_slots_in_proportion_to_priority(self):
        s = with_workers("w1", slots=6)
        s.handle(started(100, job="a"), 0.0)
        s.handle(started(100, job="b", priority=2.0), 0.0)
        finish_oldest(s, "a", 4)
        assert slots_by_job(s, "a", "b") == {"a": 2, "b": 4}
        finish_oldest(s, "b", 10)
        assert slots_by_job(s, "a", "b") == {"a": 2, "b": 4}

    def test_slots_beyond_max_running_go_to_other_jobs(self):
        s = with_workers("w1", slots=4)
        first = runs(s.handle(started(10, job="a", max_running=1), 0.0))
        assert len(first) == 1
        assert len(runs(s.handle(started(10, job="b"), 0.0))) == 3
        finish_oldest(s, "a", 3)
        assert slots_by_job(s, "a", "b") == {"a": 1, "b": 3}

    def test_job_group_receives_as_many_slots_as_a_single_job(self):
        s = with_workers("w1", slots=4)
        s.handle(started(100, job="a.1", group="a"), 0.0)
        s.handle(started(100, job="a.2", group="a"), 0.0)
        s.handle(started(100, job="b"), 0.0)
        finish_oldest(s, "a.1", 4)
        assert slots_by_job(s, "a.1", "a.2", "b") == {"a.1": 1, "a.2": 1, "b": 2}

    def test_job_group_keeps_its_share_when_members_end_and_join(self):
        s = with_workers("w1", slots=4)
        s.handle(started(2, job="a.1", group="a"), 0.0)
        s.handle(started(100, job="a.2", group="a"), 0.0)
        s.handle(started(100, job="b"), 0.0)
        s.handle(JobKilled("a.1"), 0.0)
        s.handle(started(100, job="a.3", group="a"), 0.0)
        finish_oldest(s, "b", 4)
        assert slots_by_job(s, "a.2", "a.3", "b") == {"a.2": 2, "a.3": 0, "b": 2}

    def test_max_running_applies_to_a_whole_job_group(self):
        s = with_workers("w1", slots=4)
        assert len(runs(s.handle(started(2, job="a.1", group="a", max_running=3), 0.0))) == 2
        assert len(runs(s.handle(started(9, job="a.2", group="a", max_running=3), 0.0))) == 1
        assert len(runs(s.handle(JobKilled("a.1"), 0.0))) == 2

    def test_a_paused_job_takes_no_slot(self):
        s = with_workers("w1", slots=2)
        s.handle(started(10, job="a"), 0.0)
        s.handle(started(10, job="b"), 0.0)
        s.handle(JobPaused("a"), 0.0)
        finish_oldest(s, "a", 1)
        finish_oldest(s, "a", 1)
        assert slots_by_job(s, "a", "b") == {"a": 0, "b": 2}

    def test_job_waiting_for_a_data_local_worker_does_not_block_other_jobs(self):
        s = with_workers("w1", "w2")
        s.handle(JobStarted("near", (("n1",), ("n1",)), ()), 0.0)
        assert runs(s.handle(started(job="any"), 0.1)) == [("w2", map_attempt(0, job="any"))]

    def test_jobs_of_the_same_weight_take_the_same_number_of_turns(self):
        s = with_workers("w1")
        for job in "abc":
            s.handle(started(10, job=job), 0.0)
        turns = Counter()
        for _ in range(9):
            [job] = [job for job in "abc" if s.running(job)]
            turns[job] += 1
            finish_oldest(s, job, 1)
        assert turns == {"a": 3, "b": 3, "c": 3}

    def test_job_with_priority_zero_still_runs(self):
        s = with_workers("w1")
        assert len(runs(s.handle(started(priority=0.0), 0.0))) == 1
        assert s.handle(Tick(), 1.0) == []
