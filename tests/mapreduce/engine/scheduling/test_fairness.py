"""Tests of how jobs share slots (`mapreduce.engine.scheduling.fairness`)."""

from itertools import groupby

import pytest
from msgspec.structs import replace

from mapreduce.engine.scheduling.events import (
    AttemptSucceeded,
    JobKilled,
    JobPaused,
    JobStarted,
    Tick,
    WorkerReported,
)
from mapreduce.engine.scheduling.policy import Policy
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


def order_of_tasks(
    jobs: str, users: str, task_s: float, prefetch: int = 0, urgent: str = ""
) -> str:
    """Run jobs of 30 tasks on one slot, and return the job of each task, as one letter."""
    s = with_workers(policy=Policy(worker_timeout_s=1e9))
    s.handle(WorkerReported("w1", "n1", 1, prefetch=prefetch), 0.0)
    attempts = []
    for job, user in zip(jobs, users):
        event = started(30, job=job, priority=10.0 if job == urgent else 1.0)
        attempts += runs(s.handle(replace(event, person=user), 0.0))
    for number, (worker, attempt) in enumerate(attempts, start=1):
        attempts += runs(s.handle(AttemptSucceeded(attempt, worker), number * task_s))
    return "".join(attempt.task.job for _, attempt in attempts)


class TestFairness:
    @pytest.mark.parametrize("users", ["xxx", "xyz"])
    def test_new_jobs_run_one_task_and_then_take_turns_of_ten(self, users):
        order = order_of_tasks("abc", users, task_s=1.0)
        assert sorted(order[:3]) == ["a", "b", "c"]
        assert order[3:].startswith(2 * "".join(10 * job for job in order[:3]))

    def test_jobs_with_long_tasks_take_turns_after_each_task(self):
        assert order_of_tasks("abc", "xxx", task_s=600.0).startswith("acbacbacb")

    def test_jobs_that_await_their_turn_queue_no_tasks_at_a_busy_worker(self):
        order = order_of_tasks("abcdef", "xxxxxx", task_s=0.001, prefetch=4)
        assert len(list(groupby(order))) < len(order) / 5

    def test_job_with_a_higher_priority_queues_tasks_without_awaiting_a_turn(self):
        order = order_of_tasks("abcdef", "xxxxxx", task_s=0.001, prefetch=4, urgent="f")
        assert order[:60].count("f") == 30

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

    def test_job_with_priority_zero_still_runs(self):
        s = with_workers("w1")
        assert len(runs(s.handle(started(priority=0.0), 0.0))) == 1
        assert s.handle(Tick(), 1.0) == []
