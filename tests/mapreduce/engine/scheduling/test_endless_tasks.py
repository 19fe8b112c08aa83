"""A task that never ends holds up no other work, and is not expected to end soon."""

import math

import pytest
from msgspec.structs import replace

from mapreduce.engine.scheduling.events import WorkerLost, WorkerReported
from mapreduce.engine.scheduling.resources import Resources
from tests.mapreduce.engine.scheduling.helpers import map_attempt, started
from tests.mapreduce.engine.scheduling.model_cluster import ModelCluster


@pytest.mark.parametrize(("hands_back", "restart_at"), [(True, 0), (False, 0), (True, 30)])
def test_restarted_worker_runs_the_backup_of_an_endless_task(hands_back, restart_at):
    """The restart ends either the task's first attempt or its first backup."""

    def duration_s(run):
        return math.inf if run.attempt in (map_attempt(0, 1), map_attempt(0, 2)) else 2

    cluster = ModelCluster(duration_s, w1=1, w2=1)
    cluster.handle(started(2))
    cluster.advance(restart_at)
    *_, worker = (run.worker for run in cluster.runs if run.attempt.task.index == 0)
    cluster.handle(WorkerLost(worker, hands_back=hands_back))
    cluster.advance(3)
    cluster.handle(WorkerReported(worker, "", 1))
    cluster.advance(30)
    assert cluster.state() == "succeeded"
    assert (cluster.runs[-1].worker, cluster.runs[-1].backup) == (worker, True)


@pytest.mark.slow
@pytest.mark.parametrize("small_s", [10, 400])
def test_slot_reservation_moves_away_from_a_worker_with_endless_tasks(small_s):
    def duration_s(run):
        task = run.attempt.task
        return {"endless": math.inf, "small": small_s + task.index % 7, "large": 1}[task.job]

    cluster = ModelCluster(duration_s, w1=4, w2=4, w3=4)
    cluster.handle(started(2, job="endless"))
    cluster.handle(started(2000, job="small"))
    cluster.handle(replace(started(job="large"), request=Resources(cpus=4)))
    cluster.advance(200 + 6 * small_s)
    assert (cluster.state("large"), cluster.state("small")) == ("succeeded", "running")


@pytest.mark.parametrize("user", ["", "bob"])
def test_waiting_reduces_give_all_their_slots_to_another_job(user):
    cluster = ModelCluster(lambda run: 1 if run.attempt == map_attempt(0) else math.inf, w1=6)
    cluster.handle(started(2, 5, slow_start=0.05))
    cluster.advance(2)
    assert cluster.scheduler.status("job").reduce.running == 5
    cluster.handle(replace(started(50, job="other"), person=user))
    assert cluster.scheduler.status("other").map.running == 5


def test_time_estimate_is_withdrawn_while_progress_stalls():
    cluster = ModelCluster(lambda run: math.inf, w1=1)
    cluster.handle(started())

    def seconds_left_after(seconds, progress):
        attempt = map_attempt(0)
        cluster.advance(seconds)
        cluster.handle(WorkerReported("w1", "", 1, (attempt,), progress=((attempt, progress),)))
        return cluster.scheduler.status("job").map.seconds_left

    assert seconds_left_after(1, 0.25) == pytest.approx(3)
    assert seconds_left_after(19, 0.25) is None
    assert seconds_left_after(40, 0.5) == pytest.approx(60)
    assert seconds_left_after(60, 0.5) == pytest.approx(120)  # This task advances once a minute.
    assert seconds_left_after(600, 0.5) is None
