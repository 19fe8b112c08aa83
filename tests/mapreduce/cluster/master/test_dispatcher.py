"""The master's dispatcher, tested without a network and with a store that can block or fail."""

import io
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import gevent
import msgspec
import pytest

from dynamo import files
from dynamo.cli.views.job_view import state_text
from dynamo.config import MasterConfig
from dynamo.errors import DynamoError, QuorumFailed
from dynamo.net.transport.access import connection
from dynamo.store import MemoryStore
from mapreduce.cluster.master.leadership import Leadership, Term
from mapreduce.cluster.master.stored.journal import Journal
from mapreduce.cluster.master.threads import Threads
from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.data.outputs.url import UrlOutput
from mapreduce.engine.scheduling.events import AttemptId, FailureCounted, JobState, TaskId, Tick
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult, Outcome
from mapreduce.runners.cluster.handle import JobHandle
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

SOURCE = b"class MyMapper: ...\nclass MyReducer: ..."
SPEC = job_spec(reducers=0)


class BlockingStore(MemoryStore):
    """A store whose `locate` waits for `may_go_on`, and that can refuse puts under a prefix."""

    def __init__(self) -> None:
        super().__init__()
        self.may_go_on = threading.Event()
        self.may_go_on.set()
        self.refused = ""

    def locate(self, key, **options):
        assert self.may_go_on.wait(DEADLINE_S)
        return super().locate(key, **options)

    def _write(self, key, value, options):
        if value is not None and self.refused and key.startswith(self.refused):
            raise QuorumFailed("put", key, 2, [], ["n1", "n2", "n3"], 1.0)
        return super()._write(key, value, options)


@pytest.fixture
def store():
    store = BlockingStore()
    files.write(store, "/books/a", io.BytesIO(b"to be\n"))
    return store


@pytest.fixture
def term(store, tmp_path):
    leadership = Leadership("m1", [MasterConfig("m1", "127.0.0.1:1", "", tmp_path)], store)
    leadership.start()
    yield_until(lambda: leadership.leader_info.term, "its term")
    leadership.term.requests.new_job(SPEC, SOURCE)
    yield leadership.term
    leadership.stop()


def report(term: Term, number: int, *finished: Outcome, worker: str = "w1") -> ReportReply:
    return term.reports.report(
        Report(worker=worker, node="", slots=1, session="s", number=number, finished=finished)
    )


def test_leader_resigns_if_the_store_refuses_its_journal(store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.RESIGN_S", 0.0)
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.RETRY_S", 0.01)
    resigned = []

    def resign():
        resigned.append(store.refused)
        store.refused = ""

    threads = Threads(1)
    journal = Journal(store, 1, threads, resign)
    store.refused = "job:"
    attempt = AttemptId(TaskId("wc-1.1", "map", 0), 1)
    journal.append(FailureCounted(attempt, "w1"))
    with gevent.Timeout(DEADLINE_S):
        journal.flush()
    journal.stop()
    assert resigned == ["job:"]


def test_worker_report_passes_host_and_progress_to_the_scheduler(term):
    report(term, 1)
    term.requests.run_job(SPEC.name)
    scheduler = term.dispatcher.scheduler
    job = term.dispatcher.tracker.runs()[0].last.name
    [running] = scheduler.running(job)
    note = AttemptProgress(attempt=running.attempt, progress=0.5)
    told = {"worker": "w1", "node": "n1", "host": "10.0.0.1", "slots": 1, "session": "s"}
    term.reports.report(Report(**told, number=2, running=(running.attempt,), progress=(note,)))
    assert [worker.host for worker in term.requests.workers()] == ["10.0.0.1"]
    # No task has finished, so the estimate can only come from the reported progress.
    assert scheduler.status(job).map.seconds_left is not None


def test_paused_master_does_not_blame_workers_for_missed_heartbeats(term, monkeypatch):
    report(term, 1)
    moved = SimpleNamespace(monotonic=lambda: time.monotonic() + 10.0, time=time.time)
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.time", moved)
    term.dispatcher.handle(Tick())
    [worker] = term.dispatcher.scheduler.scoreboard().workers
    assert (worker.name, worker.strikes) == ("w1", 0)


def test_a_worker_whose_connection_was_closed_is_lost_unless_it_reports_again(term, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.RETURN_S", 0.2)
    for worker, number in (("w1", 7), ("w2", 8)):
        connection.set(number)
        report(term, 1, worker=worker)
    for number in (7, 8):
        term.reports.connection_closed(number)
    connection.set(9)
    report(term, 2, worker="w2")
    yield_until(lambda: len(term.requests.workers()) == 1, "the loss of w1")
    board = term.requests.scoreboard()
    assert [worker.name for worker in board.workers] == ["w2"]
    assert [(worker.name, worker.state) for worker in board.gone] == [("w1", "lost")]
    report(term, 2, worker="w1")  # w1 was only slow, and now reports again
    assert len(term.requests.workers()) == 2


def test_run_job_waits_for_workers_to_find_a_new_leader(term):
    running = gevent.spawn(term.requests.run_job, SPEC.name)
    gevent.idle()
    assert not running.ready()
    report(term, 1)
    assert running.get(timeout=DEADLINE_S).state is JobState.RUNNING


def test_await_workers_waits_for_all_workers_to_find_a_new_leader(term):
    asked = gevent.spawn(term.requests.await_workers, ["w1", "w2"])
    report(term, 1)
    gevent.idle()
    assert not asked.ready()
    report(term, 1, worker="w2")
    assert [worker.name for worker in asked.get(timeout=DEADLINE_S)] == ["w1", "w2"]


def test_master_answers_calls_while_the_store_hangs(term, store):
    report(term, 1)
    store.may_go_on.clear()
    starting = gevent.spawn(term.requests.run_job, "wc")
    yield_until(lambda: term.requests.record("wc").state is JobState.RUNNING, "the start")
    with pytest.raises(JobError, match="running already"):
        term.requests.run_job("wc")
    store.may_go_on.set()
    starting.get(timeout=DEADLINE_S)
    assert len(report(term, 2).run) == 1


@pytest.mark.slow
def test_job_killed_during_planning_assigns_no_tasks(term, store):
    report(term, 1)
    store.may_go_on.clear()
    starting = gevent.spawn(term.requests.run_job, "wc")
    yield_until(lambda: term.requests.record("wc").state is JobState.RUNNING, "the start")
    term.requests.kill_job("wc")
    store.may_go_on.set()
    assert starting.get(timeout=DEADLINE_S).state is JobState.KILLED
    assert report(term, 2).run == ()


def test_planning_failure_leaves_the_job_state_unchanged(term, store):
    report(term, 1)
    files.remove(store, "/books/a")
    with pytest.raises(JobError, match="no input '/books'"):
        term.requests.run_job("wc")
    assert term.requests.record("wc").state is JobState.NEW


@pytest.mark.parametrize("output", ["/out/first", "/out/first/", "/out/first/more", "/out"])
def test_two_running_jobs_do_not_write_to_one_folder(term, store, output):
    report(term, 1)
    second, third = job_spec(name="second", output=output), job_spec(name="third", output=output)
    term.requests.new_job(second, SOURCE)
    store.may_go_on.clear()
    starting = gevent.spawn(term.requests.submit_job, job_spec(name="first"), SOURCE)
    for is_planned in (False, True):
        gevent.sleep(0)
        with pytest.raises(JobError, match="job 'first' is running and writes to '/out/first'"):
            term.requests.run_job("second")
        with pytest.raises(JobError, match="'first' is running"):
            term.requests.submit_job(third, SOURCE)
        if not is_planned:
            store.may_go_on.set()
            starting.get(timeout=DEADLINE_S)
    term.requests.kill_job("first")
    assert term.requests.run_job("second").state is JobState.RUNNING


@pytest.mark.slow
def test_commit_does_not_overwrite_another_clusters_output(term, tmp_path):
    output = UrlOutput(f"file://{tmp_path}/shared")
    report(term, 1)
    term.requests.submit_job(job_spec(name="late", output=str(output), reducers=0), SOURCE)
    [order] = report(term, 2).run
    part = output.write("part-00000", "map-0.1", [(b"ours\n", 1)])
    output.commit([output.write("part-00000", "map-0.1", [(b"theirs\n", 1)])], {"job": "theirs"})
    report(term, 3, Outcome(attempt=order.attempt, result=FullResult(parts=(part,))))
    yield_until(lambda: term.requests.record("late").state is JobState.FAILED, "the end")
    assert "exists already" in term.requests.record("late").error
    assert b"".join(output.read("part-00000")) == b"theirs\n"
    assert output.summary() == {"job": "theirs"}


@pytest.mark.slow
def test_failed_commit_fails_the_job_and_leaves_no_output(term, store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.run_driver.OUTAGE_S", 0.0)
    report(term, 1)
    term.requests.run_job("wc")
    [order] = report(term, 2).run
    part = StoreOutput(store, "/out/wc").write("part-00000", "map-0.1", [(b"be\t2\n" * 1000, 1)])
    store.refused = "/out/wc"
    report(term, 3, Outcome(attempt=order.attempt, result=FullResult(parts=(part,))))
    yield_until(lambda: term.requests.record("wc").state is JobState.FAILED, "the end")
    assert "could not be committed" in term.requests.record("wc").error
    yield_until(lambda: not any(store.list("file:")), "the part's chunk to go")
    assert files.paths_under(store, "/out/wc") == []


@pytest.mark.slow
def test_failed_attempts_to_start_leading_leak_no_threads(store, tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.leadership.RETRY_S", 0.001)
    tries = []

    def list_nothing(prefix, *_):
        tries.append(len(list(Path("/proc/self/task").iterdir())))
        raise QuorumFailed("list", prefix, 2, [], ["n1", "n2", "n3"], 1.0)

    monkeypatch.setattr(store, "_list", list_nothing)
    leadership = Leadership("m1", [MasterConfig("m1", "127.0.0.1:1", "", tmp_path)], store)
    leadership.start()
    yield_until(lambda: tries, "the first try")
    yield_until(lambda: len(tries) > 40, "more of them")
    leadership.stop()
    assert tries[-1] < tries[0] + 20


def test_master_reports_why_it_cannot_start_leading_until_it_recovers(store, tmp_path, monkeypatch):
    def list_nothing(prefix, *_):
        raise DynamoError("partition 0 is unknown")

    monkeypatch.setattr(store, "_list", list_nothing)
    leadership = Leadership("m1", [MasterConfig("m1", "127.0.0.1:1", "", tmp_path)], store)
    leadership.start()
    try:
        yield_until(lambda: leadership.trouble, "its trouble")
        assert leadership.trouble == "can't start as leader of term 1: partition 0 is unknown"
        assert leadership.can_vote
        monkeypatch.undo()
        yield_until(lambda: leadership.leader_info.term and not leadership.trouble, "its term")
    finally:
        leadership.stop()


def test_a_job_that_has_never_run_has_a_status(term):
    master = SimpleNamespace(
        job_status=lambda name: msgspec.to_builtins(term.requests.record(name))
    )
    status = JobHandle(SPEC.name, SimpleNamespace(master=master, store=None)).status()
    assert (status.state, status.started_at, status.ended_at) == (JobState.NEW, None, None)


@pytest.mark.slow
def test_the_status_says_that_a_commit_waits_for_the_lock_of_its_folder(term, tmp_path):
    def text():
        return state_text(term.requests.job_status("locked"))

    folder = FolderOutput(tmp_path / "out")
    term.requests.new_job(job_spec("locked", reducers=0, output=f"file://{folder}"), SOURCE)
    report(term, 1)
    term.requests.run_job("locked")
    [running] = term.dispatcher.scheduler.running(term.dispatcher.tracker.runs()[0].last.name)
    result = FullResult(parts=(folder.write("part-00000", "a", [(b"be\n", 1)]),))
    with folder.locked():
        gevent.spawn(report, term, 2, Outcome(attempt=running.attempt, result=result))
        yield_until(lambda: f"it waits for the lock of {folder}" in text(), "the reason")
    yield_until(lambda: text().startswith("succeeded"), "the commit")
    assert term.requests.record("locked").commit_waits_for == ""
