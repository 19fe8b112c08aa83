"""The journal of a run that has ended is not written, but no other entry is lost."""

import gevent
import pytest

from mapreduce.cluster import records
from mapreduce.cluster.master.stored import journal
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, FailureCounted, JobState, TaskId
from tests.mapreduce.cluster.master.succession import (
    GatedStore,
    TaskServer,
    begin,
    ended,
    kept,
    parts,
    state,
    succession,
    with_input_files,
)
from tests.support.waiting import DEADLINE_S, FOREVER_S, yield_until


@pytest.fixture(autouse=True)
def no_timers(monkeypatch):
    """Write the journal only when it is flushed, and never delete it."""
    monkeypatch.setattr(journal, "LINGER_S", FOREVER_S)
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.FORGET_S", FOREVER_S)


@pytest.fixture
def store():
    store = with_input_files(GatedStore())
    yield store
    store.open()


@pytest.fixture
def masters(store, tmp_path):
    with succession(store, tmp_path) as masters:
        yield masters


@pytest.fixture
def writer(store):
    threads = Threads(1)
    writer = journal.Journal(store, 1, threads)
    with gevent.Timeout(DEADLINE_S):
        yield writer
    writer.stop()
    threads.close()


def failure(subjob, number=1):
    return FailureCounted(AttemptId(TaskId(subjob, "map", 0), number), "w1")


def test_discarding_keeps_the_entries_of_other_runs(store, writer):
    for entry in failure("a-1.1"), failure("b-1.1"), failure("a-1.1", 2):
        writer.append(entry)
    writer.discard({"a-1.1"})
    assert writer.kept == 0  # otherwise a worker would forget a result that is not stored
    assert writer.flush()
    assert writer.kept == 3
    assert journal.read(store, "a-1.1") == writer.keys("a-1.1") == []
    assert journal.read(store, "b-1.1") == [failure("b-1.1")]


def test_flush_after_discarding_waits_for_the_put_in_progress(store, writer):
    store.closed_for = store_keys.journal("a-1.1")
    writer.append(failure("a-1.1"))
    first_flush = gevent.spawn(writer.flush)
    yield_until(lambda: store.waiting, "the put")
    writer.append(failure("a-1.1", 2))
    writer.discard({"a-1.1"})
    assert writer.kept == 0
    store.open()
    assert writer.flush()
    assert first_flush.get()
    assert journal.read(store, "a-1.1") == [failure("a-1.1")]
    assert writer.keys("a-1.1") == list(store.list(store_keys.journal("a-1.1")))


@pytest.mark.slow
def test_short_run_acknowledges_its_results_without_writing_a_journal(masters, store):
    worker = TaskServer()
    term, orders = begin(masters, worker)
    worker.report(term, *(ended(store, order.attempt) for order in orders.run))
    kept(term, worker)
    assert records.read(store, "wc").state is JobState.SUCCEEDED
    assert journal.read(store, orders.run[0].attempt.task.job) == []


@pytest.mark.slow
def test_successor_needs_no_journal_if_the_final_record_arrives_late(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    store.closed_for = store_keys.status("wc")
    worker.report(first, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: store.waiting, "the final record")
    assert first.dispatcher.journal.kept == 0

    second = masters.lead()  # the worker resends nothing
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    store.open()
    yield_until(lambda: records.read(store, "wc").takeovers, "the successor's final record")
    record = records.read(store, "wc")
    assert (record.state, record.counters["lines"]) == (JobState.SUCCEEDED, 2)
    assert parts(store) == [b"be\t1\n"] * 2
