"""A master with many stored jobs loads them in batches, and lists them in pages."""

import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import gevent
import pytest
from msgspec.structs import replace

from dynamo.config import MasterConfig
from dynamo.errors import Unreachable
from dynamo.net.transport.rpc import Server
from dynamo.store import MemoryStore
from mapreduce.cluster import records, unnamed
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.launch.start_deadline import StartDeadline
from mapreduce.cluster.master import job_table
from mapreduce.cluster.master.calls import queries
from mapreduce.cluster.master.job_table import JobQuery, JobTable
from mapreduce.cluster.master.leadership import Leadership
from mapreduce.cluster.master.server import CALL_LIMIT_BYTES, MasterService
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError
from tests.mapreduce.cluster.master.succession import succession
from tests.mapreduce.features.report.records import record
from tests.support.waiting import DEADLINE_S, wait_until, yield_until

NAMES = [f"job{number}" for number in range(10)]


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(job_table, "MAX_PAGE_JOBS", 3)
    monkeypatch.setattr(records, "LOAD_BATCH_KEYS", 4)


def with_jobs(store, state="succeeded"):
    for name in NAMES:
        records.save_first(store, replace(record(state), name=name, run=f"{name}-1"))
    return store


def random_record(dice):
    name = f"{dice.choice(['pipeline', 'report'])}-{dice.randrange(40):08x}"
    return replace(
        record(dice.choice(list(JobState)), labels=dice.choice([{}, {"team": "a"}, {"team": "b"}])),
        name=name,
        output=unnamed.folder_of(name),
        created_at=float(dice.randrange(20)),
        paused=dice.random() < 0.2,
    )


@pytest.mark.parametrize("oldest_first", [False, True])
@pytest.mark.parametrize(
    ("query", "is_listed"),
    [
        (JobQuery(), lambda job: True),
        (JobQuery(name="rep*"), lambda job: job.name.startswith("rep")),
        (JobQuery(states={JobState.NEW}), lambda job: job.state == "new"),
        (JobQuery(paused=True), lambda job: job.paused),
        (JobQuery(labels=[("team", None)]), lambda job: job.labels),
        (JobQuery(labels=[("team", "a")]), lambda job: job.labels == {"team": "a"}),
        (JobQuery(hide_actions=True), lambda job: not unnamed.is_hidden(job)),
    ],
)
def test_paged_job_listing_matches_a_filtered_and_sorted_dict(query, is_listed, oldest_first):
    dice = random.Random(1)
    table = JobTable()
    reference = {}
    for _ in range(300):
        job = random_record(dice)
        table[job.name] = reference[job.name] = job
        if dice.random() < 0.2:
            del table[job.name], reference[job.name]
    expected = list(filter(is_listed, reference.values()))
    expected.sort(key=lambda job: (job.created_at, job.name), reverse=not oldest_first)
    query = replace(query, oldest_first=oldest_first)
    pages = [table.page(query)]
    while pages[-1].after:
        pages.append(table.page(replace(query, after=pages[-1].after)))
    assert [job for page in pages for job in page.jobs] == expected
    assert pages[0].counts.listed == len(expected)
    assert max(len(page.jobs) for page in pages) == 3


def test_loading_jobs_skips_logs_and_user_keys(monkeypatch):
    store = with_jobs(MemoryStore())
    store.multi_put({f"job:job0-1.1:log:map-{index:05d}.1": b"hello" for index in range(100)})
    store.multi_put(dict.fromkeys(["job:", "job:job1", f"job:{'x' * 1019}:"], b"mine"))
    listed = []

    def list_and_record(*arguments, **options):
        listed.extend(MemoryStore.list(store, *arguments, **options))
        return iter(listed)

    monkeypatch.setattr(store, "list", list_and_record)
    assert list(records.load(store)) == NAMES
    assert len(listed) < 20


def test_await_job_holds_its_answer_for_a_job_that_has_not_started(tmp_path, monkeypatch):
    monkeypatch.setattr(queries, "HOLD_S", DEADLINE_S)
    with succession(with_jobs(MemoryStore(), "new"), tmp_path) as masters:
        term = masters.lead()
        call = gevent.spawn(term.requests.await_job, "job0", DEADLINE_S)
        yield_until(lambda: call.dead or term.dispatcher.run_ended.linkcount(), "the call to run")
        assert not call.dead
        call.kill()


class HeldStore(MemoryStore):
    """A store in which the last job can't be read until `released` is set."""

    def __init__(self):
        super().__init__()
        self.released = threading.Event()

    def _read(self, key, options):
        if key == f"job:{NAMES[-1]}:status":
            assert self.released.wait(DEADLINE_S)
        return super()._read(key, options)


def serving(store, folder):
    master = MasterConfig("m1", f"127.0.0.1:{free_ports(1)[0]}", "", folder)
    return serving_as(master, [master], store)


@contextlib.contextmanager
def serving_as(master, masters, store):
    """Run a master in this thread's event loop, and yield its address and its `Leadership`."""
    address = master.address
    leadership = Leadership(master.name, masters, store)
    server = Server(MasterService(master.name, leadership, None), CALL_LIMIT_BYTES)
    server.listen(address)
    leadership.start()
    calls = gevent.spawn(server.run)
    try:
        yield address, leadership
    finally:
        calls.kill()
        leadership.stop()
        server.close()


def in_thread(function, **arguments):
    with ThreadPoolExecutor(1) as thread:
        call = thread.submit(function, **arguments)
        yield_until(call.done, "the call")
    return call.result()


def listed_names(connection, **query):
    return [job["name"] for job in in_thread(connection.list_jobs, **query)["jobs"]]


@pytest.mark.slow
def test_list_jobs_joins_pages_up_to_the_requested_limit(tmp_path):
    with (
        serving(with_jobs(MemoryStore()), tmp_path) as (address, _),
        contextlib.closing(Connection(address, timeout_s=DEADLINE_S)) as connection,
    ):
        assert listed_names(connection, oldest_first=True) == NAMES
        assert listed_names(connection, limit=7) == NAMES[::-1][:7]
        with pytest.raises(JobError, match="unknown field `state`"):
            listed_names(connection, state="new")


@pytest.mark.slow
def test_client_waits_beyond_its_timeout_while_the_leader_loads_jobs(tmp_path, monkeypatch):
    store = with_jobs(HeldStore())
    rounds = []

    def pause(seconds):
        rounds.append(seconds)
        if len(rounds) == 20:
            store.released.set()
            wait_until(lambda: leadership.leader_info.term, "the master to lead")

    # On this clock, each round of looking for the leader takes a tenth of the client's timeout.
    clock = SimpleNamespace(monotonic=lambda: len(rounds) * 6.0, sleep=pause)
    monkeypatch.setattr("mapreduce.cluster.connection.time", clock)
    with (
        serving(store, tmp_path) as (address, leadership),
        contextlib.closing(Connection(address, timeout_s=60.0)) as connection,
    ):
        yield_until(lambda: leadership.is_loading, "the first batch of jobs")
        assert listed_names(connection, oldest_first=True) == NAMES


@pytest.mark.slow
def test_leader_reports_that_it_is_loading_jobs_after_a_failed_start(tmp_path):
    store = with_jobs(HeldStore())

    def fail_once(key, options):
        del store._read
        raise Unreachable("no node answers")

    store._read = fail_once
    with serving(store, tmp_path) as (_, leadership):
        yield_until(lambda: leadership.is_loading, "the first batch of jobs")
        assert "no node answers" in leadership.trouble
        store.released.set()


@pytest.mark.slow
def test_standby_reports_that_the_leader_is_loading_jobs(tmp_path):
    store = with_jobs(HeldStore())
    masters = write_config(tmp_path, masters=3).masters
    with contextlib.ExitStack() as stack:
        started = dict(stack.enter_context(serving_as(m, masters, store)) for m in masters)
        yield_until(lambda: any(m.is_loading for m in started.values()), "the first batch of jobs")
        standby = next(address for address, master in started.items() if not master.is_loading)
        with contextlib.closing(Connection(standby)) as connection:
            yield_until(lambda: in_thread(connection.is_leader_loading), "the standby's answer")
        store.released.set()


@pytest.mark.slow
def test_start_deadline_is_postponed_only_while_the_leader_loads_jobs(tmp_path, monkeypatch):
    store = with_jobs(HeldStore())
    config = write_config(tmp_path, masters=1)
    now = 0.0
    clock = SimpleNamespace(monotonic=lambda: now)
    monkeypatch.setattr("mapreduce.cluster.launch.start_deadline.time", clock)
    monkeypatch.setattr("mapreduce.cluster.connection.LEADER_TIMEOUT_S", DEADLINE_S)
    deadline = StartDeadline(30.0, config)
    with serving_as(config.masters[0], config.masters, store) as (_, leadership):
        yield_until(lambda: leadership.is_loading, "the first batch of jobs")
        now = 100.0
        assert not in_thread(deadline.has_passed)
        store.released.set()
        yield_until(lambda: leadership.leader_info.term, "the master to lead")
        now = 131.0
        assert in_thread(deadline.has_passed)
