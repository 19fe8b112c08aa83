"""Jobs that add to one table run at the same time, and each adds its rows once."""

from itertools import count

import pytest
from msgspec.structs import replace

from dynamo.store import MemoryStore
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError, OutputExists, TermOver
from tests.mapreduce.cluster.master.dying_masters import SPEC, MortalStore
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    GatedStore,
    TaskServer,
    ended,
    output,
    parts,
    succession,
    with_input_files,
)
from tests.support.waiting import yield_until

pytestmark = pytest.mark.slow


@pytest.fixture
def masters(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    with succession(MemoryStore(), tmp_path) as masters:
        yield masters


def submit(term, worker, *names):
    worker.report(term)
    for name in names:
        term.requests.submit_job(replace(SPEC, name=name, append=True), SOURCE)


def work(term, store, worker, until):
    """Finish tasks until `until()` is true. Each task writes the name of its job."""

    def step():
        done = (ended(store, one, one.task.job[:1].encode()) for one in worker.running)
        worker.report(term, *done)
        return until()

    yield_until(step, "the jobs")


def are_closed(term):
    return lambda: all(run.is_closed for run in term.dispatcher.tracker.runs())


def states(term, *names):
    return {term.requests.record(name).state for name in names}


def test_commits_to_one_table_take_turns_even_after_a_takeover(masters):
    store, worker = with_input_files(GatedStore()), TaskServer(4)
    first = masters.lead(store)
    store.closed_for = "/out/wc/part-"
    submit(first, worker, "a", "b")
    runs = first.dispatcher.tracker.runs()
    work(first, store, worker, lambda: store.waiting and any(r.commit_waits_for for r in runs))
    first.dispatcher.stop()
    second = masters.lead()
    runs = second.dispatcher.tracker.runs()
    work(second, store, worker, lambda: any(run.commit_waits_for for run in runs))
    store.open()
    work(second, store, worker, are_closed(second))
    assert states(second, "a", "b") == {JobState.SUCCEEDED}
    assert sorted(parts(store)) == [b"a", b"a", b"b", b"b"]


def test_rows_are_appended_exactly_once_wherever_the_master_dies(masters):
    for writes in count(0, 3):
        store, worker = with_input_files(MemoryStore()), TaskServer(4)
        mortal = MortalStore(store)
        first = masters.lead(mortal)
        submit(first, worker, "a", "b")
        dead = dies_after(first, mortal, writes)
        work(first, store, worker, lambda: dead or are_closed(first)())  # noqa: B023
        first.dispatcher.stop()
        second = masters.lead(store)
        work(second, store, worker, are_closed(second))
        assert states(second, "a", "b") == {JobState.SUCCEEDED}
        assert sorted(parts(store)) == [b"a", b"a", b"b", b"b"]
        second.dispatcher.stop()
        if not dead:
            break
    assert writes > 20


def dies_after(term, mortal, writes):
    """End the leader's term after `writes` writes, before the leader can react to the failure.

    Return a list that becomes non-empty when the term ends.
    """
    dead, write = [], mortal._after_write

    def after_write():
        if mortal.writes_left <= 0:
            dead.append(True)
            raise TermOver(term.dispatcher.term)
        return write()

    mortal.writes_left, mortal._after_write = writes, after_write
    return dead


def test_appended_table_is_protected_from_concurrent_overwrite_and_job_removal(masters):
    store, worker = with_input_files(MemoryStore()), TaskServer()
    term = masters.lead(store)
    submit(term, worker, "a")
    with pytest.raises(JobError, match="job 'a' is running and writes to"):
        term.requests.submit_job(replace(SPEC, overwrite=True), SOURCE)
    work(term, store, worker, are_closed(term))
    table = output(store)
    with pytest.raises(JobError, match="may have rows of other jobs"):
        term.requests.remove_job("a", True)
    with pytest.raises(OutputExists):
        term.requests.replace_job(replace(SPEC, name="a"), SOURCE)
    term.requests.remove_job("a", False)
    assert output(store) == table
