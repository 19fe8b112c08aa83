"""Server logs are stored per run, limited in size, read in time order and deleted with the run."""

import pytest

from dynamo.errors import Unreachable
from dynamo.store import MemoryStore
from mapreduce.cluster import records, serverlog
from mapreduce.cluster.serverlog import Line, ServerLog
from mapreduce.engine.plan import store_keys


class Clock:
    """A clock that advances by one second each time it is read."""

    now = 0.0

    def __call__(self) -> float:
        self.now += 1.0
        return self.now


def store_with(*jobs: str) -> MemoryStore:
    """Return a store that contains a record for each of `jobs`."""
    store = MemoryStore()
    for job in jobs:
        store.put(store_keys.status(job), b"record")
    return store


def test_log_lines_of_all_servers_are_read_in_time_order() -> None:
    store, clock = store_with("wc"), Clock()
    master, worker = ServerLog("master-m1", "07", clock), ServerLog("worker-w1", "9f", clock)
    for number in range(3):
        master.log("wc-1.1", f"master {number}")
        worker.log("wc-1.2.sample", f"worker {number}")
        serverlog.save(store, {**master.take(), **worker.take()})
    assert serverlog.read(store, "wc-1") == [
        Line(1.0, "master-m1", "master 0"),
        Line(2.0, "worker-w1", "worker 0"),
        Line(3.0, "master-m1", "master 1"),
        Line(4.0, "worker-w1", "worker 1"),
        Line(5.0, "master-m1", "master 2"),
        Line(6.0, "worker-w1", "worker 2"),
    ]


def test_server_log_separates_runs_and_keeps_each_message_on_one_line() -> None:
    store, log = store_with("a"), ServerLog("master-m1", "07", Clock())
    log.log("a-1.1", "two\nlines \N{SNOWMAN}")
    log.log("a-10.1", "another run")
    assert len(log.take("a-1")) == 1
    serverlog.save(store, log.take())
    assert [line.text for line in serverlog.read(store, "a-10")] == ["another run"]
    assert serverlog.read(store, "a-1") == []
    for text in ("two\nlines \N{SNOWMAN}", "what others\x85take for lines"):
        log.log("a-1.1", text)
    serverlog.save(store, log.take())
    assert [line.text for line in serverlog.read(store, "a-1")] == [
        "two lines \N{SNOWMAN}",
        "what others\x85take for lines",
    ]


def test_server_log_of_a_run_is_limited_in_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serverlog, "LIMIT_CHARACTERS", 100)
    log = ServerLog("master-m1", "07", Clock())
    for _ in range(50):
        log.log("a-1.1", "x" * 1000)
        log.log("b-1.1", "short")
    (first, other) = log.take().values()
    assert first.decode().splitlines()[-1].endswith("further lines are dropped")
    assert max(len(first), len(other)) < 300 + serverlog.LINE_CHARACTERS


def test_server_log_drops_the_lines_of_a_closed_run() -> None:
    log = ServerLog("master-m1", "07", Clock())
    log.log("a-1.1", "waits")
    log.close("a-1")
    log.log("a-1.1", "too late")
    assert log.take() == {}


def test_saving_server_logs_ignores_an_unreachable_store() -> None:
    class UnreachableStore(MemoryStore):
        def multi_put(self, items, **options):
            raise Unreachable("no node answers")

    log = ServerLog("master-m1", "07", Clock())
    log.log("a-1.1", "lost")
    serverlog.save(UnreachableStore(), log.take())


def test_server_logs_are_deleted_with_their_run() -> None:
    store, log = store_with("a"), ServerLog("worker-w1", "9f", Clock())
    for phase in ("a-1.1", "a-1.2.sample", "a-10.1"):
        log.log(phase, "said")
    serverlog.save(store, log.take())
    records.forget_run(store, "a-1")
    assert serverlog.read(store, "a-1") == []
    assert len(serverlog.read(store, "a-10")) == 1


def test_logs_that_are_stored_after_the_removal_of_their_job_are_deleted() -> None:
    store, log = store_with("kept"), ServerLog("master-m1", "07", Clock())
    log.log("gone-1a2b.1", "a line of a master that was paused")
    log.log("kept-1a2b.1", "a line")
    attempt = "job:gone-1a2b.1:log:map-00003.1"
    serverlog.save(store, {**log.take(), attempt: b"printed"})
    assert [line.text for line in serverlog.read(store, "kept-1a2b")] == ["a line"]
    assert list(store.list("job:gone")) == []
