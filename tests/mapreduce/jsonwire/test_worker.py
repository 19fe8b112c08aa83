"""The JSON worker's state machine: the actions with which it responds to each event."""

from copy import copy

import pytest

from mapreduce.jsonwire.actions import (
    Abandon,
    BeginHeartbeats,
    Drop,
    MasterGone,
    Perform,
    Performed,
    Report,
    Send,
    Stop,
    Undelivered,
)
from mapreduce.jsonwire.messages import (
    Heartbeat,
    NewSortJob,
    NewWorkerJob,
    Register,
    RegisterAck,
    Shutdown,
    Status,
)
from mapreduce.jsonwire.worker import Worker

HOST = "127.0.0.1"
MAP = NewWorkerJob(["in/a", "in/b"], "map.py", "var/job-0/mapper-output", worker_pid=1)
NOTHING = NewWorkerJob([], "map.py", "out", worker_pid=7)
SORT = NewSortJob(["a", "b"], "sorted", worker_pid=7)


@pytest.fixture
def worker() -> Worker:
    return Worker(pid=7, port=6001, master_port=6000, timeout_s=12.0)


def finished(**outputs: object) -> Send:
    """Return the expected status message, which has the worker's pid rather than the task's."""
    status = Status(**outputs, status="finished", worker_pid=7)  # type: ignore[arg-type]
    return Send(HOST, 6000, status, timeout_s=12.0)


def test_worker_tries_to_register_without_a_timeout(worker: Worker) -> None:
    [send] = worker.begin()
    assert send == Send(HOST, 6000, Register("localhost", 6001, 7), timeout_s=float("inf"))


def test_heartbeats_begin_with_the_first_acknowledgement(worker: Worker) -> None:
    assert worker.handle(RegisterAck(HOST, 6001, 7)) == [BeginHeartbeats()]
    assert worker.handle(RegisterAck(HOST, 6001, 7)) == []


@pytest.mark.parametrize(
    ("order", "outputs"),
    [
        (
            MAP,
            {"output_files": ["var/job-0/mapper-output/a", "var/job-0/mapper-output/b"]},
        ),
        (NOTHING, {"output_files": []}),
        (SORT, {"output_file": "sorted"}),
    ],
    ids=["map", "without a file", "sort"],
)
def test_worker_runs_a_task_and_sends_the_status_for_that_task_type(
    worker: Worker, order: NewWorkerJob | NewSortJob, outputs: dict
) -> None:
    assert worker.handle(order) == [Perform(order)]
    assert worker.handle(Performed(order)) == [finished(**outputs)]


def test_worker_runs_tasks_sequentially_and_sends_a_status_for_each(worker: Worker) -> None:
    first, second = copy(NOTHING), copy(NOTHING)
    assert worker.handle(SORT) == [Perform(SORT)]
    assert worker.handle(first) == []
    assert worker.handle(second) == []
    assert worker.handle(Performed(SORT)) == [finished(output_file="sorted"), Perform(first)]
    assert worker.handle(Performed(first)) == [finished(output_files=[]), Perform(second)]
    assert worker.handle(Performed(second)) == [finished(output_files=[])]
    assert worker.handle(SORT) == [Perform(SORT)]


def test_worker_drops_its_tasks_and_registers_again_when_the_master_is_gone(
    worker: Worker,
) -> None:
    old, new = copy(SORT), copy(SORT)
    worker.handle(RegisterAck(HOST, 6001, 7))
    worker.handle(old)
    worker.handle(MAP)
    report, *actions = worker.handle(MasterGone())
    assert isinstance(report, Report)
    assert actions == [Abandon(), Drop(HOST, 6000), *worker.begin()]
    assert worker.handle(RegisterAck(HOST, 6001, 7)) == [BeginHeartbeats()]
    assert worker.handle(Performed(old)) == []
    assert worker.handle(new) == [Perform(new)]
    assert worker.handle(Performed(old)) == [], "it ended before it could be abandoned"
    assert worker.handle(Performed(new)) == [finished(output_file="sorted")]


def test_shutdown_stops_the_worker_immediately_during_a_task(worker: Worker) -> None:
    worker.handle(SORT)
    assert worker.handle(Shutdown()) == [Stop(flush_s=0.0)]


@pytest.mark.parametrize(
    "event", [Heartbeat(7), Register(HOST, 1, 7), Undelivered(HOST, 6000, "refused")]
)
def test_worker_reports_unexpected_events(
    worker: Worker, event: Heartbeat | Register | Undelivered
) -> None:
    [report] = worker.handle(event)
    assert isinstance(report, Report)
