"""A running job's status always shows current progress, but its counter totals are cached."""

from types import SimpleNamespace
from typing import Any

import pytest

from mapreduce.cluster import records
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.calls import queries
from mapreduce.cluster.master.calls.client_service import ClientService
from mapreduce.data.inputs import Split
from mapreduce.engine.runs.lifecycle import Begin
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import TaskLayout
from mapreduce.engine.runs.tracker import RunEvent, Tracker
from mapreduce.engine.scheduling.events import (
    AttemptId,
    AttemptSucceeded,
    TaskId,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.features.outcomes import FullResult
from tests.mapreduce.specs import job_spec

SUMMING_S = 0.03
"""The simulated time that it takes to add up a job's counters."""


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a client service with a job of three tasks. Its `win` method finishes a task."""
    clock = SimpleNamespace(now=100.0, worked_s=0.0, time=lambda: 0.0)
    clock.monotonic, clock.thread_time = lambda: clock.now, lambda: clock.worked_s
    monkeypatch.setattr(queries, "time", clock)
    summed = live_record.summed

    def slowly(*args: Any) -> dict[str, Any]:
        clock.worked_s += SUMMING_S
        return summed(*args)

    monkeypatch.setattr(live_record, "summed", slowly)
    scheduler = Scheduler()
    run, tracker = Run("wc-1", job_spec("wc"), scheduler, "store", "/_runs"), Tracker(scheduler)
    run.last.layout = TaskLayout([Split(())] * 3)
    tracker.handle(RunEvent(run, Begin()), now=clock.now)
    scheduler.handle(WorkerReported("w1", "n1", 3), now=clock.now)
    dispatcher = SimpleNamespace(
        store=None,
        term=1,
        records={"wc": records.started(records.new(run.spec), "wc-1")},
        reserved=set(),
        threads=SimpleNamespace(call=None),
        find=lambda name: None,
        tracker=tracker,
        scheduler=scheduler,
        notes={},
    )

    def win(number: int) -> None:
        attempt = AttemptId(TaskId(run.last.name, "map", number), 1)
        result = FullResult(counters={"lines": 10})
        scheduler.handle(AttemptSucceeded(attempt, "w1", result), now=clock.now)

    service: Any = ClientService(dispatcher)  # type: ignore[arg-type]
    service.clock, service.win, service.records = clock, win, dispatcher.records
    return service


def maps_and_lines(service: Any) -> tuple[int, int]:
    """Return the number of finished maps and the "lines" counter from the job's status."""
    record = service.job_status("wc")
    return record.map.done, record.counters.get("lines", 0)


def test_job_status_caches_counter_totals_briefly(service: Any) -> None:
    service.win(0)
    assert maps_and_lines(service) == (1, 10)
    service.win(1)
    service.clock.now += 0.9 * SUMMING_S / queries.SUMS_SHARE
    assert maps_and_lines(service) == (2, 10)
    assert service.clock.worked_s == SUMMING_S
    service.clock.now += 0.2 * SUMMING_S / queries.SUMS_SHARE
    assert maps_and_lines(service) == (2, 20)


def test_reply_to_a_users_change_bypasses_the_cached_counter_totals(service: Any) -> None:
    service.win(0)
    assert maps_and_lines(service) == (1, 10)
    service.win(1)
    assert service.record("wc").counters["lines"] == 20
    service.records["wc"] = ended = records.unrecoverable(service.records["wc"], "")
    assert service.job_status("wc") is ended
