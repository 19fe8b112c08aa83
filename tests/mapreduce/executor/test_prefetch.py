"""Tests that a worker prefetches only short tasks, and can return them to the master."""

import pytest

from mapreduce.engine.scheduling.events import (
    AttemptId,
    AttemptReturned,
    JobStarted,
    RunAttempt,
    TaskId,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.executor.prefetch import PREFETCH_LIMIT, PrefetchWindow
from tests.mapreduce.bench import Bench
from tests.support.waiting import wait_until


def assignments(actions: list) -> list[str]:
    return [f"{a.worker}: {a.attempt}" for a in actions if isinstance(a, RunAttempt)]


def test_worker_receives_as_many_extra_tasks_as_it_asks_to_prefetch() -> None:
    scheduler = Scheduler()
    scheduler.handle(WorkerReported("w1", "", slots=1, prefetch=2), 0.0)
    actions = scheduler.handle(JobStarted("job", ((),) * 5, ()), 0.0)
    assert assignments(actions) == ["w1: map-00000.1", "w1: map-00001.1", "w1: map-00002.1"]


def test_returned_attempt_runs_elsewhere_and_is_neither_failed_nor_lost() -> None:
    scheduler = Scheduler()
    scheduler.handle(WorkerReported("w1", "", slots=1, prefetch=1), 0.0)
    scheduler.handle(JobStarted("job", ((),) * 2, (), 1), 0.0)
    scheduler.handle(WorkerReported("w2", "", slots=1), 0.1)
    running, waiting = (AttemptId(TaskId("job", "map", index), 1) for index in range(2))
    scheduler.handle(WorkerReported("w1", "", 1, (running, waiting), prefetch=0), 0.3)
    actions = scheduler.handle(AttemptReturned(waiting, "w1"), 0.3)
    assert assignments(actions) == ["w2: map-00001.2"]
    # A duplicate report of the returned attempt is ignored.
    assert scheduler.handle(AttemptReturned(waiting, "w1"), 0.4) == []
    status = scheduler.status("job").map
    assert (status.failed_attempts, status.lost_attempts) == (0, 0)


def test_single_long_task_suspends_prefetching_temporarily() -> None:
    window = PrefetchWindow()
    for _ in range(100):
        window.add(0.0001)
    assert window.size(slots=1) == PREFETCH_LIMIT
    window.add(1.0)
    assert window.size(slots=1) == 0
    for _ in range(100):
        window.add(0.0001)
    assert window.size(slots=1) == PREFETCH_LIMIT


@pytest.mark.slow
def test_task_prefetched_behind_a_long_task_is_returned(bench: Bench) -> None:
    phase, long = bench.order(f"{bench.tell('runs', '1')}\ntime.sleep(600)")
    _, waiting = bench.order("pass", index=1)
    assert bench.executor.return_prefetched() == ()
    bench.executor.start(phase, long)
    bench.executor.start(phase, waiting)
    bench.told("runs")
    recalled: list[AttemptId] = []
    wait_until(
        lambda: recalled.extend(bench.executor.return_prefetched()) or recalled, "the recall"
    )
    assert recalled == [waiting.attempt]
    assert bench.executor.running == (long.attempt,)


@pytest.mark.slow
def test_prefetching_starts_after_short_tasks_and_stops_during_a_long_task(bench: Bench) -> None:
    assert bench.executor.prefetch == 0
    for number in range(1, 60):
        bench.run("pass", number=number)
    assert bench.executor.prefetch > 0
    bench.executor.start(*bench.order("time.sleep(600)", index=1))
    wait_until(lambda: bench.executor.prefetch == 0, "the queue to end")
