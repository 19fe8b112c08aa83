"""A real worker with in-process masters whose messages are lost, delayed or duplicated."""

import io
from collections import Counter
from pathlib import Path

import gevent
import pytest

from dynamo import files
from dynamo.config import MasterConfig
from dynamo.errors import DynamoError
from mapreduce.cluster import messages
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.master.leadership import Leadership
from mapreduce.cluster.master.server import CALL_LIMIT_BYTES
from mapreduce.cluster.messages import ReportReply
from mapreduce.engine.plan import specs
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.features.outcomes import Outcome
from tests.mapreduce.cluster.serving import SingleNodeStore
from tests.mapreduce.cluster.worker.scripted_master import (
    SOURCE,
    TEXT,
    ScriptedMaster,
    served,
    working,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, FOREVER_S, yield_until

pytestmark = pytest.mark.slow


def test_worker_ignores_instructions_from_an_older_term(tmp_path):
    new, old = ScriptedMaster(ReportReply(term=5)), ScriptedMaster(ReportReply(term=4, drain=True))
    with served(new) as first, served(old) as second, working(tmp_path, first, second):
        yield_until(lambda: len(new.heard) > 2, "orders to be taken")
        new.leads = False
        yield_until(lambda: len(old.heard) > 1, "reports to the other")
        new.leads = True
        known = len(new.heard)
        yield_until(lambda: len(new.heard) > known, "reports to the first again")
        assert not any(report.draining for report in new.heard + old.heard)
        old.orders = ReportReply(term=6, drain=True)
        new.leads = False
        yield_until(lambda: old.heard[-1].draining, "a newer term to be obeyed")


def test_worker_accepts_a_reply_above_the_call_size_limit(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.worker.server.ANSWER_TIMEOUT_S", FOREVER_S)

    class Wordy(ScriptedMaster):
        def report(self, data):
            reply = super().report(data)
            return messages.encode(ReportReply(term=1)) if self.heard[-1].draining else reply

    master = Wordy(ReportReply(term=1, drain=True, ended=("x" * (2 * CALL_LIMIT_BYTES + 1),)))
    with served(master) as address, working(tmp_path, address):
        yield_until(lambda: any(one.draining for one in master.heard), "the reply to be obeyed")


class Paused(ScriptedMaster):
    """A leader that blocks on the first report with results until `resumed` is set."""

    def __init__(self, orders: ReportReply) -> None:
        super().__init__(orders)
        self.resumed = gevent.event.Event()

    def report(self, data: bytes) -> bytes:
        if self.leads and messages.decode_report(data).finished:
            self.leads = False
            self.resumed.wait(DEADLINE_S)
        return super().report(data)


def test_worker_resends_results_to_a_new_leader_while_the_old_leader_hangs(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.worker.server.ANSWER_TIMEOUT_S", FOREVER_S)
    old, new = Paused(ReportReply(term=1)), ScriptedMaster(ReportReply(term=2))
    held, later = (Outcome(attempt=AttemptId(TaskId("wc.1", "map", n), 1)) for n in (0, 1))
    with served(old) as first, served(new) as second, working(tmp_path, first, second) as worker:
        yield_until(lambda: len(old.heard) > 1, "the first term")
        worker._on_done(held)
        yield_until(lambda: not old.leads, "the pause")
        worker._on_done(later)
        yield_until(lambda: new.heard and new.heard[-1].term == 2, "a report in the new term")
        old.resumed.set()
    complete = next(report for report in new.heard if report.term == 2)
    assert held.attempt in [outcome.attempt for outcome in complete.finished]


class Lossy:
    """A master that loses and duplicates messages.

    Each task's first assignment is lost. For each result, the first report is lost, the reply to
    the second report is lost, and the third report arrives twice.

    The faults depend on the messages' content. Periodic faults could synchronise with the master's
    timeout, and then lose every new assignment of a task until the job fails.
    """

    def __init__(self, leadership: Leadership) -> None:
        self._hear = leadership.term.reports.report
        self.assignments, self.results = Counter(), Counter()
        self.doubled_reports = 0

    def report(self, data: bytes) -> bytes:
        report = messages.decode_report(data)
        turn = next_turn(self.results, report.finished)
        if turn == 1:
            raise DynamoError("lost on the way there")
        orders = self._hear(report)
        if turn == 3:
            self.doubled_reports += 1
            orders = self._hear(report)
        if next_turn(self.assignments, orders.run) == 1 or turn == 2:
            raise DynamoError("lost on the way back")
        return messages.encode(orders)


def next_turn(sent: Counter, items) -> int:
    """Count one message for each item's task, and return the lowest count, or 0 without items."""
    tasks = [item.attempt.task for item in items]
    sent.update(tasks)
    return min((sent[task] for task in tasks), default=0)


def test_lost_and_doubled_messages_change_nothing_in_the_output(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.1)
    folder = tmp_path / "store"
    folder.mkdir()
    store = SingleNodeStore(folder)
    for number in range(6):
        files.write(store, f"/books/{number}", io.BytesIO(TEXT.encode()))
    policy = Policy(order_timeout_s=0.5, backup_after_s=60.0)
    me = MasterConfig("m1", "127.0.0.1:1", "", tmp_path / "m1")
    leadership = Leadership("m1", [me], store, policy)
    leadership.start()
    try:
        yield_until(lambda: leadership.leader_info.term, "its term")
        requests = leadership.term.requests
        master = Lossy(leadership)
        with served(master) as address, working(folder, address):
            yield_until(requests.workers, "the worker")
            requests.new_job(job_spec(reducers=2, split_bytes=len(TEXT)), SOURCE)
            requests.run_job("wc")
            yield_until(lambda: requests.record("wc").state.ended, "the end")
        record = requests.record("wc")
        assert record.state is JobState.SUCCEEDED, record.error
        assert record.counters["lines"] == 6
        assert len(master.assignments) == 8
        assert min(master.assignments.values()) > 1
        assert min(master.results.values()) > 1
        assert master.doubled_reports > 0
        names = [name for name in files.paths_under(store, "/out/wc") if "part" in name]
        lines = b"".join(b"".join(files.read(store, name)) for name in names).decode().splitlines()
        found = dict(line.split("\t") for line in lines)
        assert found == {word: str(6 * count) for word, count in Counter(TEXT.split()).items()}
    finally:
        leadership.stop()


class LosesAssignments:
    """A master that loses the first reply that assigns each attempt.

    The last map task waits until a reduce task has been assigned early. That assignment keeps being
    lost until the final map output update has been sent too.
    """

    def __init__(self, leadership: Leadership, gate: Path) -> None:
        self._hear = leadership.term.reports.report
        self._gate = gate
        self._has_last_update = False
        self.sent = Counter()

    def report(self, data: bytes) -> bytes:
        reply = self._hear(messages.decode_report(data))
        self.sent.update(task.attempt for task in reply.run)
        is_early = any(map(specs.is_early, reply.run))
        if is_early:
            self._gate.touch()
        is_lost = is_early and not self._has_last_update
        self._has_last_update |= any(not one.maps_left for one in reply.map_output_updates)
        if is_lost or any(self.sent[task.attempt] == 1 for task in reply.run):
            raise DynamoError("lost on the way back")
        return messages.encode(reply)


def test_an_assignment_whose_reply_is_lost_is_sent_again(tmp_path, monkeypatch):
    # Disable the timeout, after which the worker would request the map output updates itself.
    monkeypatch.setattr("mapreduce.cluster.worker.server.ANSWER_TIMEOUT_S", FOREVER_S)
    folder, gate = tmp_path / "store", tmp_path / "gate"
    folder.mkdir()
    store = SingleNodeStore(folder)
    files.write(store, "/books/0", io.BytesIO(TEXT.encode()))
    files.write(store, "/books/1", io.BytesIO(b"last\n"))
    waits = f"while value == 'last' and not os.path.exists({str(gate)!r}): time.sleep(0.01)"
    source = b"import os, time" + SOURCE.replace(b'self.context.count("lines")', waits.encode())
    policy = Policy(order_timeout_s=FOREVER_S, worker_timeout_s=FOREVER_S, backup_after_s=FOREVER_S)
    me = MasterConfig("m1", "127.0.0.1:1", "", tmp_path / "m1")
    leadership = Leadership("m1", [me], store, policy)
    leadership.start()
    try:
        yield_until(lambda: leadership.leader_info.term, "its term")
        requests = leadership.term.requests
        master = LosesAssignments(leadership, gate)
        with served(master) as address, working(folder, address):
            yield_until(requests.workers, "the worker")
            requests.submit_job(job_spec(reducers=1, task_per_file=True, slow_start=0.5), source)
            yield_until(lambda: requests.record("wc").state.ended, "the end")
        assert requests.record("wc").state is JobState.SUCCEEDED
        assert [attempt.number for attempt in master.sent] == [1, 1, 1]
        output = b"".join(files.read(store, "/out/wc/part-00000"))
        assert output == b"be\t2\nlast\t1\nnot\t1\nor\t1\nto\t2\n"
    finally:
        leadership.stop()


def test_silent_worker_is_forgotten_unless_it_is_in_the_configuration(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.LOST_SHOWN_S", 1.0)
    me = MasterConfig("m1", "127.0.0.1:1", "", tmp_path / "m1")
    leadership = Leadership("m1", [me], SingleNodeStore(tmp_path), Policy(worker_timeout_s=0.2))
    leadership.start()
    try:
        yield_until(lambda: leadership.leader_info.term, "its term")
        term = leadership.term
        for name in ("configured", "joined"):
            fields = {"node": "", "slots": 1, "session": "s", "number": 1}
            term.reports.report(messages.Report(worker=name, has_joined=name == "joined", **fields))
        yield_until(lambda: "joined" not in term.dispatcher.mailboxes, "that one is forgotten")
        assert [worker.name for worker in term.requests.scoreboard().gone] == ["configured"]
    finally:
        leadership.stop()


def test_worker_keeps_retrying_until_a_master_starts(tmp_path, capfd):
    addresses = [f"127.0.0.1:{port}" for port in free_ports(2)]
    log: list[str] = []

    def has_tried_all() -> bool:
        log.append(capfd.readouterr().err)
        return "no master answers at" in "".join(log)

    with working(tmp_path, *addresses):
        yield_until(has_tried_all, "the worker's complaint")
        late = ScriptedMaster(ReportReply(term=1))
        with served(late, addresses[1]):
            yield_until(lambda: len(late.heard) > 2, "reports to the master that started late")
    assert capfd.readouterr().err.count(f"the master at {addresses[1]} accepts reports now") == 1


@pytest.fixture(autouse=True)
def quick_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the time for which a worker waits for a master's reply."""
    monkeypatch.setattr("mapreduce.cluster.worker.server.ANSWER_TIMEOUT_S", 0.4)
