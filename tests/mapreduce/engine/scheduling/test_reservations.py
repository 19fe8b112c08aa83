"""Tests that tasks requesting CPUs, memory or GPUs are placed correctly and never starve."""

import pytest
from msgspec.structs import replace

from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptSucceeded,
    JobPaused,
    KillAttempt,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.engine.scheduling.scheduler import Policy
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    reduce_attempt,
    runs,
    started,
)

GIB = 1 << 30
NO_TIMEOUTS = Policy(worker_timeout_s=1e9, order_timeout_s=1e9)


def cluster(slots: int = 4, prefetch: int = 0, **capacities: Capacity) -> QuietScheduler:
    scheduler = QuietScheduler(NO_TIMEOUTS)
    for name, capacity in capacities.items():
        scheduler.handle(WorkerReported(name, "", slots, prefetch=prefetch, capacity=capacity), 0.0)
    return scheduler


def job_requesting(
    job: str = "job", maps: int = 10, reduces: int = 0, slow_start=1.0, **request: int
):
    return replace(started(maps, reduces, job, slow_start=slow_start), request=Resources(**request))


def finish(scheduler: QuietScheduler, run, now: float = 1.0):
    worker, attempt = run
    return runs(scheduler.handle(AttemptSucceeded(attempt, worker), now))


def jobs_of(started_runs) -> list[str]:
    return [attempt.task.job for _, attempt in started_runs]


@pytest.mark.parametrize(
    ("request_", "at_once"),
    [
        ({"cpus": 1}, 4),
        ({"cpus": 4}, 2),
        ({"cpus": 5}, 1),
        ({"memory_bytes": 5 * GIB}, 3),
        ({"gpus": 1}, 2),
        ({"gpus": 1, "memory_bytes": 9 * GIB}, 1),
    ],
)
def test_scarcest_resource_limits_assigned_tasks_despite_prefetching(request_, at_once):
    scheduler = cluster(prefetch=9, w1=Capacity(8, 16 * GIB, 2))
    first = runs(scheduler.handle(job_requesting(**request_), 0.0))
    assert len(first) == at_once
    assert len(finish(scheduler, first[0])) == 1


def test_large_memory_request_takes_several_slots_if_memory_is_limited_per_slot():
    scheduler = cluster(w1=Capacity(4, 4 * GIB, limits_memory=True))
    assert len(runs(scheduler.handle(job_requesting(maps=1, memory_bytes=GIB * 5 // 2), 0.0))) == 1
    assert len(runs(scheduler.handle(started(9, job="small"), 0.0))) == 1


def test_task_waits_for_a_large_enough_worker_and_status_gives_the_reason():
    scheduler = cluster(w1=Capacity(4), w2=Capacity(4, gpus=1))
    assert runs(scheduler.handle(job_requesting(maps=2, gpus=1), 0.0)) == [("w2", map_attempt(0))]
    assert scheduler.status("job").map.waits == {"for 1 GPU to be free on one worker": 1}
    assert runs(scheduler.handle(WorkerLost("w2"), 1.0)) == []
    assert scheduler.status("job").map.waits == {"for a worker with 1 GPU: none has that much": 2}
    assert len(runs(scheduler.handle(started(9, job="small"), 1.0))) == 4
    joined = WorkerReported("w3", "", 2, capacity=Capacity(gpus=2))
    assert jobs_of(runs(scheduler.handle(joined, 2.0))) == ["job", "job"]


@pytest.mark.parametrize("prefetch", [0, 3])
def test_slots_are_kept_free_for_a_large_task_on_one_worker_only(prefetch):
    scheduler = cluster(prefetch=prefetch, w1=Capacity(4), w2=Capacity(4))
    running = runs(scheduler.handle(started(1000, job="small"), 0.0))
    scheduler.handle(job_requesting("large", maps=1, cpus=4), 0.0)
    refilled = []
    for run in running:
        refilled += finish(scheduler, run)
    assert [worker for worker, attempt in refilled if attempt.task.job == "large"] == ["w1"]
    assert sum(worker == "w2" for worker, _ in refilled) >= 4


def test_new_jobs_do_not_overtake_a_large_task_for_ever():
    scheduler = cluster(slots=2, w1=Capacity(2))
    [running] = runs(scheduler.handle(started(job="small0"), 0.0))
    scheduler.handle(job_requesting("large", cpus=2), 0.0)
    assert runs(scheduler.handle(started(job="small1"), 0.0)) == []
    assert jobs_of(finish(scheduler, running)) == ["large"]


def test_large_tasks_do_not_starve_small_ones():
    scheduler = cluster(w1=Capacity(4))
    [large] = runs(scheduler.handle(job_requesting("large", cpus=4), 0.0))
    scheduler.handle(started(9, job="small"), 0.0)
    assert jobs_of(finish(scheduler, large))[0] == "small"


def test_tasks_waiting_for_a_gpu_leave_no_slot_idle():
    scheduler = cluster(w1=Capacity(4, gpus=1))
    [on_gpu] = runs(scheduler.handle(job_requesting("large", gpus=1), 0.0))
    small = runs(scheduler.handle(started(9, job="small"), 0.0))
    assert len(small) == 3
    assert jobs_of(finish(scheduler, small[0])) == ["small"]
    assert jobs_of(finish(scheduler, on_gpu)) == ["large"]


def test_free_gpu_is_reserved_for_a_task_that_needs_two_gpus():
    scheduler = cluster(w1=Capacity(4, gpus=2))
    first, second = runs(scheduler.handle(job_requesting("one", gpus=1), 0.0))
    scheduler.handle(job_requesting("two", gpus=2), 0.0)
    assert finish(scheduler, first) == []
    assert jobs_of(finish(scheduler, second)) == ["two"]


def test_a_paused_job_reserves_nothing():
    scheduler = cluster(w1=Capacity(4))
    small = runs(scheduler.handle(started(9, job="small"), 0.0))
    scheduler.handle(job_requesting("large", cpus=4), 0.0)
    assert finish(scheduler, small[0]) == []
    assert jobs_of(runs(scheduler.handle(JobPaused("large"), 1.0))) == ["small"]


def test_only_worker_with_a_gpu_is_not_excluded_after_failures():
    scheduler = cluster(w1=Capacity(4), w2=Capacity(4), w3=Capacity(4, gpus=3))
    for worker, attempt in runs(scheduler.handle(job_requesting(maps=3, gpus=1), 0.0)):
        scheduler.handle(AttemptFailed(attempt, worker, "out of memory"), 1.0)
    assert len(runs(scheduler.handle(Tick(), 5.0))) == 3


def test_job_with_a_resource_request_starts_no_early_reduces():
    scheduler = cluster(w1=Capacity(4, gpus=2))
    first, second = runs(
        scheduler.handle(job_requesting(maps=2, reduces=2, slow_start=0.0, gpus=1), 0.0)
    )
    assert finish(scheduler, first) == []
    assert len(finish(scheduler, second)) == 2


def test_early_reduces_give_way_to_a_reservation_that_blocks_their_map():
    scheduler = cluster(w1=Capacity(4))
    assert len(runs(scheduler.handle(started(1, 3, slow_start=0.0), 0.0))) == 4
    actions = scheduler.handle(job_requesting("large", maps=1, cpus=4), 0.0)
    killed = {action.attempt for action in actions if isinstance(action, KillAttempt)}
    assert killed == {reduce_attempt(index) for index in range(3)}
    [large] = runs(scheduler.handle(AttemptFailed(map_attempt(0), "w1", "again"), 1.0))
    assert large == ("w1", map_attempt(0, job="large"))
    assert finish(scheduler, large)[0] == ("w1", map_attempt(0, 2))


def test_backup_needs_the_same_resources_as_the_original_attempt():
    scheduler = cluster(w1=Capacity(4, gpus=2), w2=Capacity(4))
    first, _ = runs(scheduler.handle(job_requesting(maps=2, gpus=1), 0.0))
    finish(scheduler, first)
    assert runs(scheduler.handle(Tick(), 100.0)) == []
    scheduler.handle(WorkerReported("w3", "", 4, capacity=Capacity(gpus=1)), 100.0)
    assert runs(scheduler.handle(Tick(), 100.0)) == [("w3", map_attempt(1, 2))]


def test_attempts_of_an_earlier_leader_keep_their_resources():
    scheduler = QuietScheduler(NO_TIMEOUTS)
    scheduler.handle(
        replace(job_requesting(gpus=1), resumed=True, first_attempt=9, workers=("w1",)), 0.0
    )
    report = WorkerReported("w1", "", 4, (map_attempt(0),), capacity=Capacity(gpus=2))
    assert len(runs(scheduler.handle(report, 0.0))) == 1
    assert scheduler.workers()[0].claimed == {"slots": 2, "memory_bytes": 0, "gpus": 2}
