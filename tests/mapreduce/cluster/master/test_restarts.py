"""A leader starts a half-done run of another release again.

`test_interruptions.py` upgrades at every point of a run, and checks the output.
"""

import io
import threading

import pytest

from dynamo import files, release
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import restarts
from mapreduce.data.inputs.url_variables import UrlVariables
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord
from mapreduce.runners.cluster.polling import check_run
from tests.mapreduce.cluster.master.interruptions import FillableStore, Worker
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    TaskServer,
    begin,
    ended,
    kept,
    parts,
    state,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

pytestmark = pytest.mark.slow


@pytest.fixture
def masters(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.01)
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.RESTART_S", 0.01)
    monkeypatch.setattr(release, "PROTOCOLS", dict(release.PROTOCOLS))
    with succession(with_input_files(FillableStore()), tmp_path) as masters:
        yield masters


def half_done(masters) -> JobRecord:
    """Start a job, and finish one of its two tasks."""
    worker = TaskServer()
    term, _ = begin(masters, worker)
    worker.report(term, ended(masters.store, worker.running[0], b"old"))
    kept(term, worker)
    return term.requests.record("wc")


def upgrade(masters):
    masters.terms[-1].dispatcher.stop()
    release.PROTOCOLS["worker"] += 1
    return masters.lead()


def restarted(term) -> JobRecord:
    yield_until(term.dispatcher.tracker.runs, "the new run")
    return term.requests.record("wc")


def finish(term, store, worker) -> None:
    def step():
        worker.report(term, *(ended(store, attempt, b"new") for attempt in worker.running))
        return state(term).ended

    yield_until(step, "the end of the job")


def stored_end(store) -> JobRecord:
    yield_until(lambda: records.read(store, "wc").state.ended, "the final record")
    return records.read(store, "wc")


def test_paused_job_starts_again_and_stays_paused(masters):
    old = half_done(masters)
    masters.terms[-1].requests.pause_job("wc")
    restarted(upgrade(masters))
    masters.terms[-1].dispatcher.stop()
    term = masters.lead()

    record = term.requests.record("wc")
    assert record.paused and record.restarted_runs == (old.run,) and not record.map.done
    worker = TaskServer()
    assert not worker.report(term).run and not worker.report(term).run
    assert list(masters.store.list(store_keys.run_keys(old.run))) == []
    term.requests.resume_job("wc")
    finish(term, masters.store, worker)
    assert parts(masters.store) == [b"new", b"new"]


def test_program_that_waits_for_the_old_run_follows_two_restarts(masters):
    old = half_done(masters)
    restarted(upgrade(masters))
    term = upgrade(masters)
    record = restarted(term)

    assert "has started again" in record.notes[0].text
    check_run(record, old.run)
    term.requests.interrupt_run("wc", old.run)
    assert stored_end(masters.store).state is JobState.KILLED


def test_job_fails_with_the_cause_if_its_input_is_gone(masters):
    half_done(masters)
    for path in files.paths_under(masters.store, "/books"):
        files.remove(masters.store, path)
    upgrade(masters)

    record = stored_end(masters.store)
    assert record.state is JobState.FAILED
    assert "could not start again after an upgrade" in record.error and "/books" in record.error


def test_kill_of_a_restart_that_waits_for_a_full_store_is_final(masters):
    half_done(masters)
    masters.store.is_full = True
    term = upgrade(masters)
    yield_until(lambda: "is full" in term.requests.record("wc").commit_waits_for, "the reason")

    term.requests.kill_job("wc")
    yield_until(lambda: state(term) is JobState.KILLED, "the end of the job")
    term.dispatcher.stop()
    term.dispatcher.threads._pool.join()
    masters.store.is_full = False
    masters.lead()
    assert stored_end(masters.store).state is JobState.KILLED


@pytest.mark.parametrize(
    "options", [{}, {"append": True}, {"overwrite": True}, {"output": "keys:n:"}]
)
def test_output_is_kept_and_not_written_twice_if_the_masters_have_lost_their_decision(
    masters, options, monkeypatch
):
    store = masters.store
    term = masters.lead()
    worker = Worker(store)
    worker.step(term)
    monkeypatch.setattr(term.dispatcher, "save_end", lambda record, write: None)
    monkeypatch.setattr(term.dispatcher, "settle", lambda run, unneeded: None)
    term.requests.submit_job(job_spec(params={"text": "old"}, **options), SOURCE)
    yield_until(lambda: worker.step(term) or state(term).ended, "the commit")
    written = parts(store)
    term.dispatcher.decisions.forget(lambda run: True)

    upgrade(masters)

    assert ("has already changed" if options else "/out/wc") in stored_end(store).error
    assert parts(store) == written


def test_kill_during_a_restart_survives_the_leader(masters, monkeypatch):
    half_done(masters)
    plan = restarts.plan
    is_planning, may_plan = threading.Event(), threading.Event()

    def held_plan(*arguments):
        is_planning.set()
        may_plan.wait(DEADLINE_S)
        return plan(*arguments)

    monkeypatch.setattr(restarts, "plan", held_plan)
    term = upgrade(masters)
    yield_until(is_planning.is_set, "the planning")
    term.requests.kill_job("wc")
    term.dispatcher.stop()
    may_plan.set()
    term = masters.lead()
    yield_until(lambda: state(term) is not JobState.RUNNING, "the end")
    assert state(term) is JobState.KILLED


def test_new_run_lists_its_inputs_with_the_jobs_variables(masters, monkeypatch):
    files.write(masters.store, "/${SIG}/a", io.BytesIO(b"one\n"))  # only a URL is expanded
    begin(masters, TaskServer(), inputs=("/${SIG}",), env={"SIG": "red-kite-42"})
    urls = []
    plan = restarts.plan

    def plan_and_expand(*arguments):
        urls.append(UrlVariables().expanded("http://localhost/a?sig=${SIG}"))
        return plan(*arguments)

    monkeypatch.setattr(restarts, "plan", plan_and_expand)
    restarted(upgrade(masters))
    assert urls == ["http://localhost/a?sig=red-kite-42"]
