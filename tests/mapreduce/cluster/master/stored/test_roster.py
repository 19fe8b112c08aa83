"""A new leader waits for the workers that may be running attempts, not for a fixed time."""

import gevent
import pytest

from dynamo.errors import Unreachable
from mapreduce.cluster.master.stored import roster
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.policy import Policy
from tests.mapreduce.cluster.master import succession
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    GatedStore,
    TaskServer,
    ended,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import FOREVER_S, yield_until

HOLD_S = "mapreduce.cluster.master.calls.worker_service.HOLD_S"


@pytest.fixture
def masters(tmp_path, monkeypatch):
    policy = Policy(takeover_wait_s=FOREVER_S, worker_timeout_s=FOREVER_S, locality_wait_s=0.0)
    monkeypatch.setattr(succession, "POLICY", policy)
    monkeypatch.setattr(roster, "CHECK_S", FOREVER_S)
    monkeypatch.setattr(HOLD_S, 0.02)
    with succession.succession(with_input_files(GatedStore()), tmp_path) as masters:
        yield masters
        masters.store.open()


def await_names(masters, names):
    yield_until(lambda: masters.store.get(store_keys.WORKERS).value == names, names.decode())


def run_job(term):
    TaskServer(1, "early").report(term)
    term.requests.new_job(job_spec(reducers=0, split_bytes=6), SOURCE)
    term.requests.run_job("wc")


@pytest.mark.parametrize("takeovers", [1, 2])
def test_the_finished_map_of_a_late_worker_does_not_run_again(masters, takeovers):
    """The late worker joins just before the first leader is replaced."""
    early, late = TaskServer(1, "early"), TaskServer(1, "late")
    run_job(term := masters.lead())
    [lost], [finished] = early.report(term).run, late.report(term).run
    await_names(masters, b'["early","late"]')
    early.running = []
    for _ in range(takeovers):
        term = masters.lead()
        assert not early.report(term).run and not early.report(term).run
    late.report(term)
    late.report(term, ended(masters.store, finished.attempt))
    early.report(term)
    assert [attempt.task for attempt in early.running + late.running] == [lost.attempt.task]


def test_worker_name_is_stored_before_the_worker_receives_a_task(masters, monkeypatch):
    monkeypatch.setattr(HOLD_S, FOREVER_S)
    run_job(term := masters.lead())
    masters.store.closed_for = store_keys.WORKERS
    reply = gevent.spawn(TaskServer().report, term)
    yield_until(lambda: masters.store.waiting, "the put")
    assert not reply.ready()
    masters.store.open()
    assert reply.get().run


def test_a_worker_gets_its_reply_while_the_store_hangs(masters):
    run_job(term := masters.lead())
    masters.store.closed_for = store_keys.WORKERS
    assert TaskServer().report(term).run


def test_worker_roster_retries_a_failed_put_and_drops_a_lost_worker(masters, monkeypatch):
    def fail(key, value, options):
        del masters.store._write
        raise Unreachable("no node answers")

    monkeypatch.setattr(roster, "CHECK_S", 0.01)
    term = masters.lead()
    masters.store._write = fail
    TaskServer().report(term)
    await_names(masters, b'["w1"]')
    term.dispatcher.handle(events.WorkerLost("w1"))
    await_names(masters, b"[]")
