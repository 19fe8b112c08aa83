"""Tests of the status of running jobs (`mapreduce.engine.scheduling.status`)."""

import pytest

from mapreduce.engine.scheduling import stages
from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptSucceeded,
    AttemptWon,
    JobKilled,
    JobPaused,
    JobStarted,
    Locality,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Policy
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    reduce_attempt,
    started,
    with_workers,
)

NO_TIMEOUTS = Policy(worker_timeout_s=1e9, order_timeout_s=1e9)


def waits(s: QuietScheduler) -> dict[str, int]:
    return s.status("job").map.waits


def test_latest_tasks_lists_running_and_most_recently_finished_tasks(monkeypatch):
    monkeypatch.setattr(stages, "LATEST", 2)
    s = with_workers("w1", slots=4)
    s.handle(started(5), 0.0)
    for index in range(3):
        s.handle(AttemptSucceeded(map_attempt(index), "w1"), 1.0)
    tasks = s.latest_tasks("job")
    assert [(task.id.index, task.state) for task in tasks] == [
        (1, "done"),
        (2, "done"),
        (3, "running"),
        (4, "running"),
    ]
    assert tasks[0].attempts[0].ended_at == 1.0


class TestWhyTasksWait:
    def test_status_reports_waiting_for_a_slot_or_for_maps(self):
        s = with_workers("w1")
        s.handle(started(3, 2), 0.0)
        assert waits(s) == {"for a free slot": 2}
        assert s.status("job").reduce.waits == {"for 3 maps": 2}

    def test_status_reports_that_no_worker_is_available(self):
        s = with_workers()
        s.handle(started(2), 0.0)
        assert waits(s) == {"no worker is alive": 2}
        s.handle(WorkerReported("w1", "n1", 1, draining=True), 0.0)
        assert waits(s) == {"all workers are drained or unfit": 2}

    def test_status_reports_that_job_is_paused_or_at_max_running(self):
        s = with_workers("w1", slots=4)
        s.handle(started(3, max_running=1), 0.0)
        assert waits(s) == {"the job may run 1 tasks at once": 2}
        s.handle(JobPaused("job"), 0.0)
        assert waits(s) == {"the job is paused": 2}
        assert s.status("job").paused

    def test_status_reports_waiting_for_a_retry(self):
        s = with_workers("w1")
        s.handle(started(2), 0.0)
        s.handle(AttemptFailed(map_attempt(0), "w1", "boom"), 1.0)
        s.handle(AttemptSucceeded(map_attempt(1), "w1"), 1.0)
        s.handle(AttemptFailed(map_attempt(0, 2), "w1", "boom"), 1.0)
        assert waits(s) == {"for another try after it failed": 1}

    def test_status_reports_waiting_for_a_data_local_worker(self):
        s = with_workers("w1", "w2")
        s.handle(JobStarted("job", (("n1",), ("n1",)), ()), 0.0)
        assert waits(s) == {"for a worker near its data, or another than it failed on": 1}

    def test_status_reports_waiting_for_workers_after_a_leader_change(self):
        s = with_workers("w1")
        s.handle(JobStarted("job", ((),), (), resumed=True, first_attempt=101), 0.0)
        assert waits(s) == {"for workers to tell what they still run": 1}

    def test_killed_job_has_no_wait_reasons_or_time_estimate(self):
        s = with_workers("w1")
        s.handle(started(3), 0.0)
        s.handle(JobKilled("job"), 1.0)
        assert waits(s) == {}
        assert s.status("job").map.seconds_left is None


class TestRate:
    def test_task_rate_covers_only_the_last_seconds(self):
        s = with_workers("w1", policy=NO_TIMEOUTS)
        s.handle(started(40), 0.0)
        for index in range(10):
            s.handle(AttemptSucceeded(map_attempt(index), "w1"), index + 1.0)
        assert s.status("job").map.rate == pytest.approx(1.0)
        assert s.status("job").map.seconds_left == pytest.approx(30.0)
        s.handle(Tick(), 15.0)
        assert s.status("job").map.rate == pytest.approx(0.6)

    def test_time_estimate_uses_stage_average_if_no_task_finished_recently(self):
        s = with_workers("w1", policy=NO_TIMEOUTS)
        s.handle(started(3), 0.0)
        s.handle(AttemptSucceeded(map_attempt(0), "w1"), 50.0)
        s.handle(Tick(), 100.0)
        status = s.status("job").map
        assert (status.rate, status.seconds_left) == (0.0, pytest.approx(200.0))

    def test_time_estimate_ignores_tasks_finished_before_the_job_started(self):
        s = with_workers("w1", policy=NO_TIMEOUTS)
        done = tuple(AttemptWon(map_attempt(n), "w1", Locality.ANY, None) for n in range(7))
        s.handle(JobStarted("job", ((),) * 10, (), done=done), 0.0)
        s.handle(Tick(), 1.0)
        assert s.status("job").map.seconds_left is None
        s.handle(AttemptSucceeded(map_attempt(7), "w1"), 50.0)
        s.handle(Tick(), 100.0)
        assert s.status("job").map.seconds_left == pytest.approx(200.0)

    def test_time_estimate_uses_progress_before_any_task_is_done(self):
        s = with_workers("w1", policy=NO_TIMEOUTS)
        s.handle(started(1), 0.0)
        assert s.status("job").map.seconds_left is None
        progress = ((map_attempt(0), 0.25),)
        s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), progress=progress), 10.0)
        assert s.status("job").map.seconds_left == pytest.approx(30.0)
        assert s.status("job").map.underway == 0.25


def test_task_list_includes_all_attempts_of_each_task():
    s = with_workers("w1", policy=NO_TIMEOUTS)
    s.handle(started(1, 1), 0.0)
    s.handle(AttemptFailed(map_attempt(0), "w1", "boom"), 1.0)
    s.handle(AttemptSucceeded(map_attempt(0, 2), "w1"), 3.0)
    one, two = s.tasks("job")
    assert (one.id, one.state) == (map_attempt(0).task, "done")
    assert [(a.number, a.worker, a.state, a.started_at, a.ended_at) for a in one.attempts] == [
        (1, "w1", "failed", 0.0, 1.0),
        (2, "w1", "succeeded", 1.0, 3.0),
    ]
    assert (two.id, two.state, len(two.attempts)) == (reduce_attempt(0).task, "running", 1)


def test_an_attempt_whose_output_was_lost_is_called_spoiled_in_json():
    s = with_workers("w1", policy=NO_TIMEOUTS)
    s.handle(started(1, 1), 0.0)
    s.handle(AttemptSucceeded(map_attempt(0), "w1"), 1.0)
    s.handle(AttemptFailed(reduce_attempt(0), "w1", "gone", lost=(map_attempt(0).task,)), 2.0)
    assert s.tasks("job")[0].attempts[0].state == "spoiled"


def states(scheduler):
    return [(worker.name, worker.state) for worker in scheduler.scoreboard().workers]


def test_scoreboard_shows_state_and_task_counts_of_each_worker():
    s = with_workers("w1", "w2", "w3", policy=NO_TIMEOUTS)
    assert states(s) == [("w1", "idle"), ("w2", "idle"), ("w3", "idle")]
    s.handle(started(2, 1, slow_start=0.05), 0.0)
    s.handle(AttemptSucceeded(map_attempt(0), "w1"), 1.0)
    assert states(s) == [("w1", "idle"), ("w2", "mapping"), ("w3", "waiting for maps")]
    s.handle(AttemptFailed(map_attempt(1), "w2", "boom"), 1.0)
    s.handle(WorkerReported("w2", "n2", 1, (map_attempt(7),)), 1.0)
    s.handle(AttemptSucceeded(map_attempt(1, 2), "w1"), 2.0)
    assert states(s) == [("w1", "idle"), ("w2", "stopping"), ("w3", "reducing")]
    counts = [(worker.done, worker.failed) for worker in s.scoreboard().workers]
    assert counts == [(2, 0), (0, 1), (0, 0)]


def test_scoreboard_lists_departed_worker_as_stopped_until_it_rejoins():
    s = with_workers("w1", "w2", policy=Policy(worker_timeout_s=10.0))
    s.handle(Tick(), 6.0)
    assert [worker.strikes for worker in s.scoreboard().workers] == [1, 1]
    s.handle(WorkerLost("w1"), 6.0)
    board = s.scoreboard()
    assert [(worker.name, worker.state) for worker in board.gone] == [("w1", "stopped")]
    s.handle(WorkerReported("w1", "n1", 1), 7.0)
    assert s.scoreboard().gone == []
    assert states(s) == [("w1", "idle"), ("w2", "idle")]
