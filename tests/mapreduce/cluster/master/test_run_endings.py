"""How runs continue and end after a takeover, on a full store, or with an unreachable output."""

import pytest
from fsspec.implementations.memory import MemoryFileSystem
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import DynamoError, Unreachable
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import saved_subjobs
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.scheduling.events import JobState, TaskId
from tests.mapreduce.cluster.master.interruptions import FillableStore, Worker
from tests.mapreduce.cluster.master.succession import (
    POLICY,
    SOURCE,
    TaskServer,
    ended,
    output,
    parts,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import FOREVER_S, yield_until

pytestmark = pytest.mark.slow

TEXT = b"long enough for a chunk\n" * 500


@pytest.fixture
def store():
    return with_input_files(FillableStore())


@pytest.fixture
def masters(store, tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.run_driver.RETRY_S", 0.01)
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.RETRY_S", 0.01)
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.LATE_CLEANUP_S", 0.0)
    set_policy(monkeypatch, full_store_wait_s=FOREVER_S)
    with succession(store, tmp_path) as masters:
        yield masters


def set_policy(monkeypatch, **fields):
    name = "tests.mapreduce.cluster.master.succession.POLICY"
    monkeypatch.setattr(name, replace(POLICY, **fields))


def start(term, worker, name="wc", **options):
    """Start a job with two map tasks, and return the id of its run."""
    worker.report(term)
    options = {"reducers": 0, "split_bytes": 6, "output": "/out/wc", **options}
    run = term.requests.submit_job(job_spec(name, **options), SOURCE).run
    worker.report(term)
    return run


def finish(term, worker, store, name="wc"):
    def step():
        worker.report(term, *(ended(store, attempt, TEXT) for attempt in worker.running))
        return term.requests.record(name).state.ended

    yield_until(step, "the end of the job")
    return term.requests.record(name)


def take_over(masters):
    masters.terms[-1].dispatcher.stop()
    return masters.lead()


def refuse_final_records(monkeypatch, term):
    """Make the leader act as if it died just before it stored the end of any run."""
    monkeypatch.setattr(term.dispatcher, "save_end", lambda *_: yield_until(bool, "its death"))


def test_no_attempt_starts_until_the_takeover_is_stored(masters, store):
    start(masters.lead(), TaskServer())
    store.is_full = True
    for _ in range(2):
        term = take_over(masters)
        worker = TaskServer()
        [run] = term.dispatcher.tracker.runs()
        yield_until(lambda run=run: "is full" in run.commit_waits_for, "the reason in the status")
        assert worker.report(term).run == ()
        assert term.requests.record("wc").map.waits == {"for the store to accept writes": 2}
    store.is_full = False
    assert finish(term, worker, store).state is JobState.SUCCEEDED


def test_run_fails_and_frees_its_space_if_its_takeover_is_never_stored(masters, store, monkeypatch):
    worker = TaskServer()
    run = start(masters.lead(), worker)
    ended(store, worker.running[0], TEXT)
    assert files.chunks_of(store, run)
    store.is_full = True
    set_policy(monkeypatch, full_store_wait_s=0.0)
    term = take_over(masters)
    yield_until(lambda: not files.chunks_of(store, run), "the deletion of the part")
    assert "is full" in term.requests.record("wc").error
    store.is_full = False
    yield_until(lambda: records.read(store, "wc").state is JobState.FAILED, "the final record")


@pytest.mark.parametrize("has_takeover", [False, True])
def test_run_fails_early_if_the_store_fills_between_steps(
    masters, store, monkeypatch, has_takeover
):
    def save_and_fill(*args, save=saved_subjobs.save_result):
        save(*args)
        store.is_full = True

    monkeypatch.setattr(saved_subjobs, "save_result", save_and_fill)
    set_policy(monkeypatch, full_store_wait_s=FOREVER_S if has_takeover else 0.0)
    term = masters.lead()
    worker = Worker(store)
    worker.step(term)
    spec = job_spec(steps=(StepSpec(reducers=1),) * 2, params={"text": "job"})
    with monkeypatch.context() as patch:
        patch.setattr("mapreduce.cluster.master.run_driver.OUTAGE_S", FOREVER_S)
        term.requests.submit_job(spec, SOURCE)
        yield_until(lambda: worker.step(term) or store.is_full, "the end of the first step")
        if has_takeover:
            set_policy(monkeypatch, full_store_wait_s=0.0)
            term = take_over(masters)
        yield_until(lambda: term.requests.record("wc").state is JobState.FAILED, "the end")
    assert "is full" in term.requests.record("wc").error


def test_job_cannot_be_restarted_or_replaced_until_its_final_record_is_stored(
    masters, store, monkeypatch
):
    set_policy(monkeypatch, full_store_wait_s=0.0)
    run = start(term := masters.lead(), TaskServer())
    store.is_full = True
    term.requests.kill_job("wc")
    with pytest.raises(DynamoError, match=r"is full.*`mapreduce rm wc`"):
        term.requests.run_job("wc")
    with pytest.raises(DynamoError, match=r"is full.*`mapreduce rm wc`"):
        term.requests.replace_job(job_spec(), SOURCE)
    store.is_full = False
    yield_until(lambda: records.read(store, "wc").state is JobState.KILLED, "the final record")
    assert term.requests.record("wc").run == run


def test_repeated_submission_is_answered_before_the_final_record_is_stored(masters, store):
    run = start(term := masters.lead(), worker := TaskServer(), submission="token")
    store.is_full = True
    term.requests.kill_job("wc")
    assert start(term, worker, submission="token") == run


def test_ended_job_releases_its_cache_before_its_final_record_is_stored(
    masters, store, monkeypatch
):
    term = masters.lead()
    refuse_final_records(monkeypatch, term)
    worker = Worker(store)
    worker.step(term)
    term.requests.submit_job(job_spec(reducers=1, reuse=True, params={"text": "job"}), SOURCE)
    yield_until(lambda: worker.step(term) or term.requests.record("wc").state.ended, "the end")
    assert [usage.in_use for usage in term.requests.cache_usage()["jobs"]] == [False]


def test_leader_does_not_resign_because_the_store_is_full(masters, store, monkeypatch, caplog):
    resignations = []
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.RESIGN_S", 0.0)
    monkeypatch.setattr(masters.election, "resign", lambda: resignations.append(True))
    start(term := masters.lead(), worker := TaskServer())
    outcome = ended(store, worker.running[0])
    store.is_full = True
    worker.report(term, outcome)
    yield_until(lambda: caplog.text.count("can't write the journal") > 1, "two refused puts")
    assert resignations == []


def test_job_whose_commit_waits_for_the_journal_can_be_killed(masters, store, monkeypatch):
    start(term := masters.lead(), worker := TaskServer())
    outcomes = [ended(store, attempt) for attempt in worker.running]
    store.is_full = True
    with monkeypatch.context() as patch:
        patch.setattr("mapreduce.cluster.master.stored.journal.DECIDED_BYTES", 0)
        patch.setattr("mapreduce.cluster.master.run_driver.OUTAGE_S", FOREVER_S)
        worker.report(term, *outcomes)
        yield_until(lambda: term.requests.record("wc").commit_waits_for, "the wait")
        term.requests.kill_job("wc")
        yield_until(lambda: term.requests.record("wc").state is JobState.KILLED, "the end")


def test_success_stays_final_if_an_interrupted_removal_has_deleted_the_run(
    masters, store, monkeypatch
):
    run = start(term := masters.lead(), worker := TaskServer())
    refuse_final_records(monkeypatch, term)
    finish(term, worker, store)
    store.is_full = True
    store.multi_delete(store.list(store_keys.run_keys(run)))
    term = take_over(masters)
    assert term.requests.record("wc").state is JobState.SUCCEEDED
    term.requests.remove_job("wc", False)
    assert records.read(store, "wc") is None
    assert parts(store) == [TEXT] * 2


def test_repeated_commit_keeps_the_chunks_that_a_table_uses(masters, store, monkeypatch):
    """A leader that finds a decided commit without a conclusion commits again."""
    run = start(term := masters.lead(), worker := TaskServer())
    refuse_final_records(monkeypatch, term)
    finish(term, worker, store)
    start(term, worker, "later", append=True)
    finish(term, worker, store, "later")
    term.dispatcher.decisions.drop([f"concluded:{run}"])
    take_over(masters)
    yield_until(lambda: records.read(store, "wc").state.ended, "the final record")
    assert parts(store) == [TEXT] * 4


def test_old_output_does_not_return_after_the_new_output_is_deleted(masters, store, monkeypatch):
    start(term := masters.lead(), worker := TaskServer(), "earlier")
    finish(term, worker, store, "earlier")
    with monkeypatch.context() as patch:
        patch.setattr("mapreduce.data.outputs.store_backup.StoreBackup.drop", lambda self: None)
        start(term, worker, overwrite=True)
        finish(term, worker, store)
        yield_until(lambda: records.read(store, "wc").state.ended, "the final record")
    store.multi_delete(output(store))
    term.requests.remove_job("wc", False)
    assert output(store) == {}


def test_final_record_is_stored_although_the_output_is_unreachable(masters, store, monkeypatch):
    def fail(*args, **kwargs):
        raise RuntimeError("could not connect")  # like botocore's errors, this is no OSError

    start(term := masters.lead(), TaskServer(), output="memory://gone/out", overwrite=True)
    monkeypatch.setattr(MemoryFileSystem, "exists", fail)
    term.requests.kill_job("wc")
    yield_until(lambda: records.read(store, "wc").state is JobState.KILLED, "the final record")
    term.requests.remove_job("wc", False)
    assert records.read(store, "wc") is None


def test_first_tasks_of_a_job_with_reuse_continue_after_a_takeover(masters, store):
    def work_until(condition):
        yield_until(lambda: worker.step(term) or condition(), "the job")

    def maps():
        return [attempt for attempt in worker.assigned if attempt.task == first_map]

    term = masters.lead()
    worker = Worker(store)
    worker.step(term)
    spec = job_spec(reducers=1, reuse=True, params={"text": "job"})
    first_map = TaskId(f"{term.requests.submit_job(spec, SOURCE).run}.1", "map", 0)
    work_until(maps)
    term = take_over(masters)
    work_until(lambda: term.requests.record("wc").state is JobState.SUCCEEDED)
    assert len(maps()) == 1


def test_pause_on_a_full_store_succeeds_and_is_stored_later(masters, store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.RESTART_S", 0.01)
    start(term := masters.lead(), TaskServer(slots=1))
    store.is_full = True
    assert term.requests.pause_job("wc").paused
    assert not term.requests.resume_job("wc").paused
    assert term.requests.pause_job("wc").paused
    assert term.requests.record("wc").map.waits
    assert TaskServer(name="w2").report(term).run == ()
    store.is_full = False
    yield_until(lambda: records.read(store, "wc").paused, "the stored pause")


def test_pause_that_reports_an_error_leaves_the_job_running(masters, store, monkeypatch):
    def time_out(*_):
        raise Unreachable("no node answers")

    start(term := masters.lead(), TaskServer(slots=1))
    monkeypatch.setattr(records, "save", time_out)
    with pytest.raises(Unreachable):
        term.requests.pause_job("wc")
    assert not term.requests.record("wc").paused
    worker = TaskServer(name="w2")
    yield_until(lambda: worker.report(term).run, "the second task")


def test_append_that_has_ended_on_a_full_store_lets_the_next_append_commit(masters, store):
    term, worker = masters.lead(), TaskServer(slots=4)
    names = "first", "second"
    for name in names:
        start(term, worker, name, append=True)
    outcomes = [ended(store, attempt, TEXT) for attempt in worker.running]
    assert len(outcomes) == 4
    store.is_full = True
    worker.report(term, *outcomes)
    for name in names:
        yield_until(lambda name=name: term.requests.record(name).state.ended, f"the end of {name}")
        assert "is full" in term.requests.record(name).error
