"""A replaced job's output is kept until the new job has committed, even across takeovers."""

import pytest

from dynamo.errors import Unreachable
from dynamo.store import MemoryStore
from mapreduce.engine.scheduling.events import JobState
from tests.mapreduce.cluster.master.dying_masters import (
    SPEC,
    die_after_each_write,
    die_after_last_decisions,
    has_closed,
)
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    TaskServer,
    ended,
    output,
    parts,
    succession,
    with_input_files,
)
from tests.support.waiting import yield_until

pytestmark = pytest.mark.slow

OLD, NEW = b"old\n" * 500, b"new\n" * 500


@pytest.fixture
def masters(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    monkeypatch.setattr("mapreduce.cluster.master.stored.runs.COMMIT_TRIES", 1)
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.CLEANUP_RETRY_S", 0)
    with succession(MemoryStore(), tmp_path) as masters:
        yield masters


def work(term, store, worker, text, stop=lambda: False):
    def step():
        worker.report(term, *(ended(store, attempt, text) for attempt in worker.running))
        return stop() or has_closed(term)

    yield_until(step, "the end of the run")
    return term.requests.record("wc")


def start_replacing(term, store, worker):
    worker.report(term)
    term.requests.submit_job(SPEC, SOURCE)
    work(term, store, worker, OLD)
    term.requests.replace_job(SPEC, SOURCE)
    term.requests.run_job("wc")


def test_old_output_survives_kills_takeovers_and_repeated_replacement(masters):
    store = with_input_files(MemoryStore())
    first = masters.lead(store)
    start_replacing(first, store, TaskServer())
    first.requests.kill_job("wc")
    first.dispatcher.stop()
    second = masters.lead()
    second.requests.replace_job(SPEC, SOURCE)
    assert parts(store) == [OLD, OLD]
    second.requests.remove_job("wc", True)
    assert output(store) == {}


class RefusingStore(MemoryStore):
    """A store that refuses the next `refusals` writes of `_SUCCESS`."""

    refusals = 0

    def _write(self, key, value, options):
        if key.endswith("/_SUCCESS") and value and self.refusals:
            self.refusals -= 1
            raise Unreachable("no node answers")
        return super()._write(key, value, options)


@pytest.mark.parametrize("refusals", [1, 2, 1000])
def test_old_output_is_restored_after_a_failed_commit(masters, refusals):
    store, worker = with_input_files(RefusingStore()), TaskServer()
    term = masters.lead(store)
    start_replacing(term, store, worker)
    before, store.refusals = output(store), refusals
    assert work(term, store, worker, NEW).state is JobState.FAILED
    assert store.refusals or output(store) == before
    store.refusals = 0
    term.requests.run_job("wc")
    assert output(store) == before
    assert work(term, store, worker, NEW).state is JobState.SUCCEEDED
    assert parts(store) == [NEW, NEW]


class LostReplyStore(MemoryStore):
    """A store that writes `_SUCCESS` but loses the reply, once `silences` is set.

    The next `silences` reads of that file fail too.
    """

    silences = None
    _left = 0

    def _write(self, key, value, options):
        written = super()._write(key, value, options)
        if key.endswith("/_SUCCESS") and value and self.silences is not None:
            self._left = self.silences
            raise Unreachable("no node answers")
        return written

    def _read(self, key, options):
        if key.endswith("/_SUCCESS") and self._left:
            self._left -= 1
            raise Unreachable("no node answers")
        return super()._read(key, options)


@pytest.mark.parametrize(
    ("silences", "state", "error"),
    [
        (0, JobState.SUCCEEDED, ""),
        (1, JobState.FAILED, "its new output in /out/wc is complete"),
        (2, JobState.FAILED, "it is the new output if that file names the run"),
    ],
)
def test_job_reports_whether_its_unconfirmed_commit_took_effect(masters, silences, state, error):
    store, worker = with_input_files(LostReplyStore()), TaskServer()
    term = masters.lead(store)
    start_replacing(term, store, worker)
    store.silences = silences
    record = work(term, store, worker, NEW)
    assert record.state is state
    assert error in record.error
    assert parts(store) == [NEW, NEW]
    assert not [key for key in store.list("job:") if ".backup:" in key]


def test_next_leader_leaves_a_complete_output_wherever_the_commit_stopped(masters):
    workers = []

    def start(term, store, worker):
        start_replacing(term, store, worker)
        workers.append(worker)

    def commit(term):
        mortal = masters.store
        if mortal.writes_left % 2 == 0:  # the master gives up the commit before it dies
            term.dispatcher.election.last_decisions = ("retract:",)
        work(term, mortal.common, workers[-1], NEW, lambda: mortal.writes_left < 0)
        if mortal.writes_left < 0:
            die_after_last_decisions(term)

    states = set()
    for term, store in die_after_each_write(masters, start, commit):
        record = work(term, store, TaskServer(), NEW)
        states.add(record.state)
        is_new = b'"run"' in output(store)["/out/wc/_SUCCESS"]
        assert is_new == (record.state is JobState.SUCCEEDED or "has replaced" in record.error)
        assert parts(store) == [NEW if is_new else OLD] * 2
        assert not [key for key in store.list("job:") if ".backup:" in key]
    assert states == {JobState.SUCCEEDED, JobState.FAILED}
