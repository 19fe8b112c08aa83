"""Tests of retries and worker exclusion (`mapreduce.engine.scheduling.retry`)."""

import pytest
from msgspec.structs import replace

from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptId,
    AttemptSucceeded,
    JobState,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Policy
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    reduce_attempt,
    runs,
    started,
    with_workers,
)

IMMEDIATE_RETRY = Policy(backoff_s=0.0, other_worker_wait_s=0.0)


def fail(s: QuietScheduler, attempt: AttemptId, worker: str, now: float = 1.0) -> list:
    return s.handle(AttemptFailed(attempt, worker, "boom"), now)


class TestBackOff:
    @pytest.mark.parametrize(("failures", "rest_s"), [(2, 1.0), (3, 2.0), (4, 4.0), (7, 30.0)])
    def test_retry_delay_doubles_with_each_failure_up_to_a_maximum(self, failures, rest_s):
        s = with_workers("w1")
        s.handle(started(max_attempts=10), 0.0)
        now = 0.0
        for _ in range(failures):
            now += 100.0
            s.handle(Tick(), now - 50.0)
            s.handle(WorkerReported("w1", "n1", 1), now - 50.0)
            s.handle(WorkerReported("w1", "n1", 1, tuple(a.attempt for a in s.running("job"))), now)
            actions = fail(s, s.running("job")[0].attempt, "w1", now)
        assert actions == []
        assert s.handle(WorkerReported("w1", "n1", 1), now + rest_s - 0.1) == []
        assert len(runs(s.handle(Tick(), now + rest_s))) == 1

    def test_task_is_retried_immediately_after_its_first_failure(self):
        s = with_workers("w1")
        s.handle(started(), 0.0)
        assert runs(fail(s, map_attempt(0), "w1")) == [("w1", map_attempt(0, 2))]

    def test_other_tasks_use_the_slot_during_a_retry_delay(self):
        s = with_workers("w1", policy=Policy(set_aside_after=99))
        s.handle(started(2), 0.0)
        fail(s, map_attempt(0), "w1")
        assert runs(fail(s, map_attempt(0, 2), "w1")) == [("w1", map_attempt(1))]

    def test_a_retry_goes_before_tasks_that_have_waited_longer(self):
        s = with_workers("w1", "w2", policy=IMMEDIATE_RETRY)
        s.handle(started(50), 0.0)
        assert runs(fail(s, map_attempt(0), "w1")) == [("w1", map_attempt(2))]
        assert runs(fail(s, map_attempt(1), "w2")) == [("w2", map_attempt(0, 2))]
        assert runs(fail(s, map_attempt(0, 2), "w2")) == [("w2", map_attempt(0, 3))]


class TestWorkerExclusion:
    def with_three_failures(self, *workers: str, on: str = "w1") -> QuietScheduler:
        """Return a scheduler in which three tasks of a large job have failed on worker `on`."""
        s = with_workers(*workers, policy=IMMEDIATE_RETRY)
        s.handle(started(100), 0.0)
        for _ in range(3):
            [attempt] = [a.attempt for a in s.running("job") if a.worker == on]
            actions = fail(s, attempt, on)
        self.last = actions
        return s

    def test_worker_is_excluded_from_a_job_after_three_tasks_fail(self):
        s = self.with_three_failures("w1", "w2", "w3")
        assert runs(self.last) == []
        assert s.status("job").set_aside == ("w1",)
        assert "w1" not in {a.worker for a in s.running("job")}

    def test_excluded_worker_still_runs_other_jobs(self):
        s = self.with_three_failures("w1", "w2", "w3")
        assert runs(s.handle(started(job="other"), 2.0)) == [("w1", map_attempt(0, job="other"))]

    def test_worker_is_not_excluded_after_two_failures(self):
        s = with_workers("w1", "w2", policy=IMMEDIATE_RETRY)
        s.handle(started(3), 0.0)
        assert runs(fail(s, map_attempt(0), "w1")) == [("w1", map_attempt(2))]
        fail(s, map_attempt(2), "w1")
        assert s.status("job").set_aside == ()

    def test_at_most_half_of_the_workers_are_excluded(self):
        s = self.with_three_failures("w1", "w2")
        for _ in range(3):
            [attempt] = [a.attempt for a in s.running("job") if a.worker == "w2"]
            fail(s, attempt, "w2")
        assert s.status("job").set_aside == ("w1",)

    def test_sole_worker_is_never_excluded(self):
        s = self.with_three_failures("w1")
        assert len(runs(self.last)) == 1
        assert s.status("job").set_aside == ()

    def test_job_that_fails_on_every_worker_ends_at_max_attempts(self):
        s = with_workers("w1", "w2", "w3", policy=IMMEDIATE_RETRY)
        s.handle(started(20, max_attempts=2), 0.0)
        while s.status("job").state is JobState.RUNNING:
            worst = s.running("job")[0]
            fail(s, worst.attempt, worst.worker)
        assert s.status("job").state is JobState.FAILED

    def test_excluded_worker_is_used_again_when_all_other_workers_are_lost(self):
        s = self.with_three_failures("w1", "w2", "w3")
        s.handle(WorkerLost("w2"), 2.0)
        assert s.status("job").set_aside == ("w1",)
        assert [w for w, _ in runs(s.handle(WorkerLost("w3"), 2.5))] == ["w1"]
        assert s.status("job").set_aside == ()

    def test_worker_that_rejoins_is_no_longer_excluded(self):
        s = self.with_three_failures("w1", "w2", "w3")
        s.handle(WorkerLost("w1"), 2.0)
        assert len(runs(s.handle(WorkerReported("w1", "n1", 1), 3.0))) == 1


def test_job_status_keeps_the_first_error():
    s = with_workers("w1", "w2")
    s.handle(started(2), 0.0)
    s.handle(AttemptFailed(map_attempt(1), "w2", "Traceback: the user's"), 1.0)
    s.handle(AttemptFailed(map_attempt(0), "w1", "another"), 1.0)
    assert s.status("job").first_error == "map-00001 on w2: Traceback: the user's"


def test_a_task_that_succeeds_after_failures_is_done():
    s = with_workers("w1")
    s.handle(started(), 0.0)
    fail(s, map_attempt(0), "w1")
    s.handle(AttemptSucceeded(map_attempt(0, 2), "w1", "m0"), 2.0)
    assert s.map_results("job") == ["m0"]


class TestLastAttempt:
    def with_one_attempt_left(self) -> QuietScheduler:
        """Return a scheduler in which map 0 has failed three times on w1, while w2 is busy."""
        s = with_workers("w1", "w2", policy=replace(IMMEDIATE_RETRY, worker_timeout_s=1e6))
        s.handle(started(2), 0.0)
        for number in (1, 2):
            assert runs(fail(s, map_attempt(0, number), "w1")) == [
                ("w1", map_attempt(0, number + 1))
            ]
        assert fail(s, map_attempt(0, 3), "w1") == []
        return s

    def test_last_attempt_waits_for_a_worker_where_the_task_has_not_failed(self):
        s = self.with_one_attempt_left()
        assert runs(s.handle(Tick(), 7.0)) == []
        done = s.handle(AttemptSucceeded(map_attempt(1), "w2"), 600.0)
        assert runs(done) == [("w2", map_attempt(0, 4))]

    def test_last_attempt_does_not_wait_for_a_lost_worker(self):
        s = self.with_one_attempt_left()
        assert runs(s.handle(WorkerLost("w2"), 2.0)) == [("w1", map_attempt(0, 4))]

    def test_last_attempt_stops_waiting_for_another_worker_after_a_timeout(self):
        s = self.with_one_attempt_left()
        later = 1.0 + Policy().last_attempt_wait_s
        assert runs(s.handle(Tick(), later)) == [("w1", map_attempt(0, 4))]

    def test_early_reduce_yields_its_slot_to_the_last_attempt_of_a_map(self):
        s = with_workers("w1", "w2")
        s.handle(started(2, 1, max_attempts=2, slow_start=0.5), 0.0)
        assert runs(s.handle(AttemptSucceeded(map_attempt(1), "w2"), 0.5)) == [
            ("w2", reduce_attempt(0))
        ]
        assert runs(fail(s, map_attempt(0), "w1"))[0] == ("w2", map_attempt(0, 2))
