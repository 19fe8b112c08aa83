"""A permanent error fails only the affected job, and the master waits out temporary errors."""

import threading

import pytest

from dynamo.cli.views.job_view import state_text
from dynamo.errors import NotPermitted, QuorumFailed
from dynamo.store import VALUE_LIMIT_BYTES, MemoryStore
from mapreduce.cluster import records
from mapreduce.cluster.connection import PATIENCE_S
from mapreduce.cluster.master import abandoned, dispatcher, run_driver
from mapreduce.cluster.master.stored import takeover
from mapreduce.engine.scheduling.events import JobState, Tick
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    TaskServer,
    output,
    part,
    parts,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

pytestmark = pytest.mark.slow

TEXT = b"be\t1\n"


class FaultyStore(MemoryStore):
    """A store that calls `before_put` before each put, and fails while `is_down` is set."""

    is_down = False
    failed_calls = 0

    def before_put(self, key):
        pass

    def _check(self, key):
        if self.is_down:
            self.failed_calls += 1
            raise QuorumFailed("put", key, 2, [], ["n1", "n2"], 1.0)

    def _write(self, key, value, options):
        if value is not None:
            self.before_put(key)
        self._check(key)
        return super()._write(key, value, options)

    def _read(self, key, options):
        self._check(key)
        return super()._read(key, options)


@pytest.fixture
def store():
    return with_input_files(FaultyStore())


@pytest.fixture
def masters(store, tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.stored.runs.COMMIT_TRIES", 1)
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.RETRY_S", 0.002)
    monkeypatch.setattr(run_driver, "RETRY_S", 0.002)
    with succession(store, tmp_path) as masters:
        yield masters


@pytest.fixture
def worker():
    return TaskServer(slots=100)


@pytest.fixture
def term(masters, worker):
    term = masters.lead()
    worker.report(term)
    return term


@pytest.fixture
def patiently(masters):
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(run_driver, "OUTAGE_S", DEADLINE_S)
        yield


def start(term, worker, name, **options):
    """Submit a job with two tasks, and return their attempts."""
    spec = job_spec(name, reducers=0, split_bytes=6, output=f"/out/{name}", **options)
    term.requests.submit_job(spec, SOURCE)
    return [task.attempt for task in worker.report(term).run]


def done(store, *attempts):
    return [Outcome(attempt=one, result=part(store, one.task, TEXT)) for one in attempts]


def stored_end(store, name):
    yield_until(lambda: records.read(store, name).state.ended, f"the final record of {name}")
    return records.read(store, name)


@pytest.mark.parametrize("is_last", [False, True])
def test_a_result_that_is_too_large_fails_only_its_job(term, worker, store, is_last):
    (first, second), sound = start(term, worker, "wide"), start(term, worker, "wc")
    huge = Outcome(attempt=first, result=FullResult(worker="w" * VALUE_LIMIT_BYTES))
    worker.report(term, *done(store, *sound, *[second] * is_last), huge)
    wide = stored_end(store, "wide")
    assert wide.state is JobState.FAILED
    assert "over the limit of 8,388,608" in wide.error
    assert output(store, "/out/wide") == {}
    assert stored_end(store, "wc").state is JobState.SUCCEEDED
    assert parts(store) == [TEXT, TEXT]
    yield_until(lambda: worker.report(term).journaled >= worker.number - 1, "the confirmation")


def test_refused_journal_entry_fails_only_its_job_and_names_the_cause(term, worker, store):
    def refuse(key):
        if key.startswith("job:bad-") and ":journal:" in key:
            raise NotPermitted("this key may not write there")

    store.before_put = refuse
    bad, sound = start(term, worker, "bad"), start(term, worker, "wc")
    worker.report(term, *done(store, bad[0], *sound))
    assert "this key may not write there" in stored_end(store, "bad").error
    assert stored_end(store, "wc").state is JobState.SUCCEEDED


def test_job_with_oversized_counters_fails_and_its_final_record_is_stored(term, worker, store):
    results = (
        Outcome(attempt=one, result=FullResult(counters={str(one) * (1 << 19): 1}))
        for one in start(term, worker, "wc")
    )
    worker.report(term, *results)
    record = stored_end(store, "wc")
    assert (record.state, record.counters) == (JobState.FAILED, {})
    assert "would have to replicate" in record.error
    assert "use fewer counters" in record.notes[0].text


def test_unrecoverable_run_does_not_block_the_takeover_of_other_jobs(
    masters, term, worker, store, monkeypatch
):
    def load(store, run, *decided, load=takeover.load):
        if run.spec.name == "bad":
            raise NotPermitted("this key may not read there")
        return load(store, run, *decided)

    start(term, worker, "bad")
    sound = start(term, worker, "wc")
    term.dispatcher.stop()
    monkeypatch.setattr(takeover, "load", load)
    worker.report(masters.lead(), *done(store, *sound))
    assert "this key may not read there" in stored_end(store, "bad").error
    assert stored_end(store, "wc").state is JobState.SUCCEEDED


def test_commits_that_hang_leave_threads_for_other_jobs(term, worker, store):
    released, hanging = threading.Event(), []

    def hang(key):
        if key.startswith("/out/hung"):
            hanging.append(key)
            assert released.wait(DEADLINE_S)

    store.before_put = hang
    try:
        hung = [one for number in range(10) for one in start(term, worker, f"hung{number}")]
        worker.report(term, *done(store, *hung))
        yield_until(lambda: len(hanging) == 10, "all their commits")
        worker.report(term, *done(store, *start(term, worker, "wc")))
        assert stored_end(store, "wc").state is JobState.SUCCEEDED
    finally:
        released.set()


def test_scheduler_keeps_ticking_after_an_error(term, monkeypatch):
    monkeypatch.setattr(dispatcher, "TICK_S", 0.002)
    monkeypatch.setattr(dispatcher, "RESTART_S", 0.002)
    ticks = []

    def handle(event, now):
        ticks.append(event)
        if len(ticks) == 1:
            raise OverflowError("of one job")
        return []

    monkeypatch.setattr(term.dispatcher.tracker, "handle", handle)
    yield_until(lambda: ticks.count(Tick()) > 1, "the next tick")


# Store outages -----------------------------------------------------------------------------------


def go_down_at(store, ending):
    def before_put(key):
        if key.endswith(ending):
            store.is_down, store.before_put = True, lambda key: None

    store.before_put = before_put


@pytest.mark.guarantee("a call of the master to the store fails")
@pytest.mark.usefixtures("patiently")
@pytest.mark.parametrize("key", ["/_PUBLISHING", "/part-00001", "/_SUCCESS", ":status"])
@pytest.mark.parametrize("overwrite", [False, True])
def test_a_finished_job_waits_out_an_outage(term, worker, store, key, overwrite):
    results = done(store, *start(term, worker, "wc", overwrite=overwrite))
    go_down_at(store, key)
    worker.report(term, *results)
    yield_until(lambda: store.failed_calls > 30, "more tries than a cleanup has")
    if key != ":status":
        reason = "it waits for the store: put of"
        assert reason in state_text(term.requests.job_status("wc"))
    store.is_down = False
    record = stored_end(store, "wc")
    assert (record.state, record.commit_waits_for) == (JobState.SUCCEEDED, "")
    assert parts(store) == [TEXT, TEXT]


@pytest.mark.usefixtures("patiently")
def test_job_killed_during_a_store_outage_leaves_no_output(term, worker, store):
    results = done(store, *start(term, worker, "wc"))
    go_down_at(store, "/part-00001")
    worker.report(term, *results)
    yield_until(lambda: term.requests.job_status("wc").commit_waits_for, "the wait")
    with pytest.raises(QuorumFailed):  # the master remembers the kill but can't store it
        term.requests.kill_job("wc")
    [run] = term.dispatcher.tracker.runs()
    yield_until(lambda: term.dispatcher.decisions.of(run)[1], "the commit to be given up")
    store.is_down = False
    assert stored_end(store, "wc").state is JobState.KILLED
    assert output(store) == {}


# Jobs whose client program has exited ------------------------------------------------------------


@pytest.mark.guarantee("a program exits during its action")
def test_job_is_killed_only_if_its_attached_program_stops_waiting(masters, term, worker, store):
    for name in ("gone", "waiting"):
        start(term, worker, name, is_attached=True)
    start(term, worker, "submitted")
    term.dispatcher.stop()
    term = masters.lead()
    worker.slots, worker.running = 0, []
    worker.report(term)
    silences = term.dispatcher.silences
    assert silences.add(PATIENCE_S) == []
    term.requests.await_job("waiting", 0.0)
    # A status query, such as the dashboard's, does not count as waiting for the job.
    term.requests.job_status("gone")
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(abandoned, "LIMIT_S", PATIENCE_S)
        gone = stored_end(store, "gone")
    assert gone.state is JobState.KILLED
    assert "no program has waited for its result for 11 minutes" in gone.error
    assert silences.add(abandoned.LIMIT_S + 1) == [term.requests.record("waiting").run]
    assert term.requests.record("submitted").state is JobState.RUNNING
    assert not term.requests.run_job("gone").is_attached
