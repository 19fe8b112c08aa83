"""A new master takes over a running job. The tests use an in-memory store and no network."""

import functools
import json
from collections.abc import Iterator

import gevent
import msgspec
import pytest

from dynamo import files
from dynamo.store import Dropped
from mapreduce.cluster import records
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.leadership import Term
from mapreduce.cluster.master.stored import journal
from mapreduce.cluster.messages import ReportReply
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.runs import journal_entries
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.errors import NotLeader, TermOver
from mapreduce.features.outcomes import FullResult, Outcome, Skipped
from tests.mapreduce.cluster.master.succession import (
    POLICY,
    SOURCE,
    GatedStore,
    Succession,
    TaskServer,
    begin,
    ended,
    kept,
    output,
    part,
    parts,
    state,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, FOREVER_S, stall, yield_until


@pytest.fixture
def store() -> Iterator[GatedStore]:
    store = with_input_files(GatedStore())
    yield store
    store.open()


@pytest.fixture(autouse=True)
def short_holds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the time for which the master holds a worker's report when it has no tasks."""
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)


@pytest.fixture(autouse=True)
def parts_with_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Store even small parts in chunks, so that the tests can detect an attempt's leftovers."""
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", -1)


@pytest.fixture
def masters(store, tmp_path) -> Iterator[Succession]:
    with succession(store, tmp_path) as masters:
        yield masters


@pytest.mark.slow
def test_takeover_reruns_only_unfinished_tasks(masters, store):
    worker = TaskServer(slots=1)
    first, orders = begin(masters, worker)
    [done] = orders.run
    [waiting] = worker.report(first, ended(store, done.attempt, b"first\n")).run
    kept(first, worker)
    second = masters.lead()
    restarted = TaskServer(slots=1)  # the restarted worker has lost its running attempts
    [again] = restarted.report(second).run
    assert again.attempt.task == waiting.attempt.task
    assert again.attempt.number > waiting.attempt.number
    restarted.report(second, ended(store, again.attempt, b"second\n"))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"first\n", b"second\n"]
    record = second.requests.record("wc")
    assert (record.takeovers, record.term) == (1, second.dispatcher.term)
    assert record.counters["lines"] == 2


@pytest.mark.slow
def test_running_attempts_continue_under_the_new_master(masters, store):
    worker = TaskServer()
    _, orders = begin(masters, worker)
    second = masters.lead()
    assert worker.report(second) == ReportReply(
        term=second.dispatcher.term, journaled=worker.number
    )
    worker.report(second, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"be\t1\n"] * 2


@pytest.mark.slow
def test_task_result_is_not_acknowledged_before_it_is_journaled(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    store.closed_for = store_keys.journal(orders.run[0].attempt.task.job)
    before = worker.number
    told = [ended(store, order.attempt) for order in orders.run]
    assert worker.report(first, told[0]).journaled == before
    yield_until(lambda: store.waiting, "the journal's first key")
    second = masters.lead()
    worker.report(second, *told)  # the worker resends its unacknowledged results
    store.open()
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"be\t1\n"] * 2


def test_two_masters_in_the_same_commit_write_the_same_output(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    inputs = set(store.list("file:"))
    store.closed_for = "/out/wc/"
    worker.report(first, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: store.waiting == 1, "the first master's commit")
    second = masters.lead()
    yield_until(lambda: store.waiting == 2, "the second master's commit")
    store.open()
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    yield_until(lambda: not first.dispatcher.threads._calls, "the end of what the first one did")
    assert state(first) is JobState.RUNNING
    after = output(store)
    assert list(after.values())[1:] == [b"be\t1\n"] * 2
    summary = json.loads(after["/out/wc/_SUCCESS"])
    assert summary["counters"]["lines"] == 2
    yield_until(lambda: records.load(store)["wc"].state is JobState.SUCCEEDED, "the record")
    assert records.load(store)["wc"].term == second.dispatcher.term
    assert len(set(store.list("file:")) - inputs) == 2  # one chunk for each published part


@pytest.mark.slow
def test_deposed_master_cannot_commit_kill_or_create_jobs(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    second = masters.lead()
    winners = [ended(store, order.attempt, b"second\n") for order in orders.run]
    worker.report(second, winners[0])
    late = TaskServer()
    late.report(first, *(ended(store, order.attempt, b"first\n") for order in orders.run))
    first_flushed = gevent.spawn(first.dispatcher.journal.flush)
    first_flushed.get(timeout=DEADLINE_S)
    with pytest.raises(TermOver):
        first.requests.kill_job("wc")
    with pytest.raises(TermOver):
        first.requests.new_job(job_spec("other"), SOURCE)
    worker.report(second, winners[1])
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"second\n"] * 2
    assert first.requests.record("wc").state is not JobState.SUCCEEDED
    assert list(records.load(store)) == ["wc"]


def test_output_of_a_losing_attempt_is_kept_until_the_winner_is_journaled(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    attempt = orders.run[0].attempt
    chunks = set(store.list("file:"))
    store.closed_for = store_keys.journal(attempt.task.job)
    worker.report(first, ended(store, attempt, b"winner\n"))
    loser = ended(store, AttemptId(attempt.task, 77), b"loser\n")
    both = set(store.list("file:")) - chunks
    worker.report(first, loser)
    yield_until(lambda: store.waiting, "the journal")
    stall(0.05, gevent.sleep)  # simulate a slow store
    assert set(store.list("file:")) - chunks == both
    store.open()
    yield_until(lambda: len(set(store.list("file:")) - chunks) == 1, "the loser's chunk to go")


def test_deposed_master_deletes_no_task_output(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    chunks = set(store.list("file:"))
    attempt = orders.run[0].attempt
    second = masters.lead()
    worker.report(first, ended(store, attempt, b"first\n"))
    chosen = ended(store, AttemptId(attempt.task, attempt.number + 1), b"second\n")
    worker.report(first, chosen)  # the first master regards this attempt as the loser
    yield_until(lambda: first.dispatcher.journal.kept == 1, "the first one's journal")
    assert len(set(store.list("file:")) - chunks) == 2
    worker.report(second, chosen)
    worker.report(second, ended(store, orders.run[1].attempt, b"other\n"))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert b"".join(files.read(store, f"/out/wc/part-{attempt.task.index:05d}")) == b"second\n"


@pytest.mark.slow
def test_killed_job_stays_killed_after_a_takeover(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker)
    worker.report(first, ended(store, orders.run[0].attempt))
    kept(first, worker)
    inputs = set(store.list("file:"))
    assert first.requests.kill_job("wc").state is JobState.KILLED
    first.dispatcher.stop()  # the master has recorded the kill only in Raft
    second = masters.lead()
    yield_until(lambda: state(second) is JobState.KILLED, "the end")
    assert set(worker.report(second).kill) == {orders.run[1].attempt}
    yield_until(lambda: len(set(store.list("file:"))) < len(inputs), "the winner's chunk to go")
    assert output(store) == {}


def test_paused_job_stays_paused_after_a_takeover(masters, store):
    first, _ = begin(masters, TaskServer(slots=1))
    first.requests.pause_job("wc")
    second = masters.lead()
    restarted = TaskServer()
    assert restarted.report(second).run == ()
    second.requests.resume_job("wc")
    assert len(restarted.report(second).run) == 2


@pytest.mark.slow
def test_failed_job_stays_failed_after_a_takeover(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker, max_attempts=1)
    # Keep the first master from storing the failure in the job's record.
    store.closed_for = store_keys.status("wc")
    worker.report(first, Outcome(attempt=orders.run[0].attempt, error="Traceback: my own mistake"))
    yield_until(lambda: store.waiting, "the record")
    first.dispatcher.stop()
    store.closed_for = ""
    second = masters.lead()
    yield_until(lambda: records.load(store)["wc"].state is JobState.FAILED, "the record")
    assert "my own mistake" in second.requests.record("wc").error
    store.open()
    assert set(worker.report(second).kill) == {orders.run[1].attempt}


def test_map_with_lost_output_runs_again_after_a_takeover(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker, reducers=1, slow_start=1.0)
    maps = [order.attempt for order in orders.run]
    [reduce] = worker.report(
        first, *(Outcome(attempt=attempt, result=FullResult()) for attempt in maps)
    ).run
    kept(first, worker)
    [again] = worker.report(
        first, Outcome(attempt=reduce.attempt, error="gone", lost=(maps[0].task,))
    ).run
    assert again.attempt.task == maps[0].task
    first.dispatcher.journal.flush()
    state = journal_entries.replay(journal.read(store, reduce.attempt.task.job))
    assert [done.attempt for done in state.done] == [maps[1]]
    second = masters.lead()
    [once_more] = TaskServer().report(second).run
    assert once_more.attempt.task == maps[0].task


@pytest.mark.slow
def test_output_of_an_unreported_attempt_is_deleted_when_the_run_ends(masters, store, monkeypatch):
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.LATE_CLEANUP_S", 0.05)
    worker = TaskServer()
    term, orders = begin(masters, worker)
    chunks = set(store.list("file:"))
    unheard, other = (order.attempt for order in orders.run)
    part(store, unheard.task, b"unheard\n")
    term.requests.kill_task("wc", str(unheard.task))
    [again] = worker.report(term).run
    worker.running.remove(unheard)
    heard = [ended(store, attempt) for attempt in (again.attempt, other)]
    assert len(set(store.list("file:")) - chunks) == 3
    worker.report(term, *heard)
    yield_until(lambda: state(term) is JobState.SUCCEEDED, "the end")
    yield_until(lambda: len(set(store.list("file:")) - chunks) == len(orders.run), "it to go")
    assert parts(store) == [b"be\t1\n"] * 2

    # Another worker was paused, and has continued an attempt after the end of the run.
    yield_until(lambda: term.dispatcher.tracker.runs()[0].is_closed, "the final record")
    late = AttemptId(unheard.task, 3)
    part(store, late.task, b"late\n")
    worker.running = [late]
    assert worker.report(term).kill == (late,)
    yield_until(lambda: len(set(store.list("file:")) - chunks) == len(orders.run), "it to go too")
    assert parts(store) == [b"be\t1\n"] * 2


@pytest.mark.slow
def test_shuffle_pieces_are_deleted_again_if_a_replica_was_down(masters, store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.PENDING_DELETIONS_S", 0.02)
    replicas = ["memory", "down"]
    drop = store._drop_ephemeral

    def drop_where_up(prefix):
        is_confirmed = "down" not in replicas
        return Dropped(drop(prefix).copies, is_confirmed)

    monkeypatch.setattr(store, "_drop_ephemeral", drop_where_up)
    worker = TaskServer()
    term, orders = begin(masters, worker, reducers=1, slow_start=1.0)
    done, key = map_outcomes(orders)
    put = functools.partial(store.put, key, b"x", ephemeral=True, ttl_s=600)
    put()
    [reduce] = worker.report(term, *done).run
    worker.report(term, ended(store, reduce.attempt))
    yield_until(lambda: records.load(store)["wc"].state is JobState.SUCCEEDED, "the final record")
    assert list(store.list("piece:{")) == []
    masters.lead()
    put()  # simulate a replica that returns with its copy of the piece
    replicas.remove("down")
    yield_until(lambda: not any(store.list("piece:")), "it to go too")


@pytest.mark.slow
def test_run_without_failures_is_cleaned_up_without_listing_keys(masters, store, monkeypatch):
    # Turn off the leader's periodic key listings.
    for interval in "PENDING_DELETIONS_S", "SECOND_LOAD_S":
        monkeypatch.setattr(f"mapreduce.cluster.master.dispatcher.{interval}", FOREVER_S)
    worker = TaskServer()
    term, orders = begin(masters, worker, reducers=1, slow_start=1.0)
    done, key = map_outcomes(orders)
    store.put(key, b"x", ephemeral=True, ttl_s=600)
    [reduce] = worker.report(term, *done).run
    listed = []
    monkeypatch.setattr(store, "_list", lambda prefix, *_: listed.append(prefix) or iter(()))
    worker.report(term, ended(store, reduce.attempt))
    yield_until(lambda: not store.get(key).values, "the piece to go")
    state_key = store_keys.subjob_state(reduce.attempt.task.job, term.dispatcher.term)
    yield_until(lambda: not store.get(state_key).values, "the run's state to go")
    assert listed == []


def map_outcomes(orders: ReportReply) -> tuple[list[Outcome], str]:
    """Return outcomes for all map tasks, and the key of a block that the first task stored."""
    attempt = orders.run[0].attempt
    piece = Piece(
        map_index=attempt.task.index, attempt=attempt.number, partition=0, run=0, blocks=1,
        records=1, size_bytes=1,
    )  # fmt: skip
    pieces = [(piece,)] + [()] * (len(orders.run) - 1)
    outcomes = [
        Outcome(attempt=order.attempt, result=FullResult(pieces=stored))
        for order, stored in zip(orders.run, pieces)
    ]
    return outcomes, store_keys.block_key(attempt.task.job, piece, 0)


@pytest.mark.slow
def test_failed_attempts_are_counted_exactly_once_across_a_takeover(masters, store):
    worker = TaskServer()
    first, orders = begin(masters, worker, max_attempts=2)
    failed = Outcome(attempt=orders.run[0].attempt, error="boom")
    [again] = worker.report(first, failed).run
    kept(first, worker)
    second = masters.lead()
    worker.report(second, failed)  # the worker resends the failure, as if unacknowledged
    assert second.requests.record("wc").map.failed_attempts == 1
    assert state(second) is JobState.RUNNING
    worker.report(second, Outcome(attempt=again.attempt, error="boom"))
    yield_until(lambda: state(second) is JobState.FAILED, "the end")
    assert "failed in all 2 attempts" in second.requests.record("wc").error


@pytest.mark.slow
def test_multi_step_run_continues_in_its_current_step_after_a_takeover(masters, store):
    worker = TaskServer()
    steps = StepSpec(reducers=0), StepSpec(reducers=0)
    first, orders = begin(masters, worker, steps=steps)
    between = orders.phases[0].output
    for order in orders.run:
        result = part(store, order.attempt.task, b"", between)
        bad = Skipped(number=order.attempt.task.index, input="/books/a", error="bad")
        result = msgspec.structs.replace(result, skipped=(bad,))
        worker.report(first, Outcome(attempt=order.attempt, result=result))
    yield_until(lambda: first.requests.record("wc").step == 2, "the second step")
    second = masters.lead()
    record = second.requests.record("wc")
    assert (record.step, record.state) == (2, JobState.RUNNING)
    assert record.counters["lines"] == 2
    restarted = TaskServer()
    rest = restarted.report(second)
    assert {phase.step for phase in rest.phases} == {1}
    restarted.report(second, *(ended(store, order.attempt) for order in rest.run))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    record = second.requests.record("wc")
    assert len(record.told) == 2
    assert [skipped.step for skipped in record.skipped] == [1, 1]


@pytest.mark.slow
def test_journal_and_decisions_are_deleted_after_a_taken_over_run_ends(masters, store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.SECOND_LOAD_S", 0.1)
    worker = TaskServer()
    _, orders = begin(masters, worker)
    second = masters.lead()
    worker.report(second)
    worker.report(second, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    run = second.requests.record("wc").run

    def left() -> list[str]:
        kept = (":plan:", ".servers:")
        return [k for k in store.list(f"job:{run}") if not any(kind in k for kind in kept)]

    yield_until(lambda: not left(), "the journal to go")
    yield_until(lambda: second.dispatcher.election.decided == {}, "the decisions to be forgotten")


@pytest.mark.slow
def test_each_master_logs_its_own_part_of_a_run(masters, store):
    worker = TaskServer()
    _, orders = begin(masters, worker)
    assigned = f"assigned {orders.run[0].attempt}"
    yield_until(lambda: assigned in master_log(store, masters.terms[0]), "the log of the first")
    second = masters.lead()
    worker.report(second)
    worker.report(second, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    yield_until(lambda: "run succeeded" in master_log(store, second), "the log of the second")
    assert "started step 1: 2 map and 0 reduce tasks" in master_log(store, masters.terms[0])
    assert "took over step 1: 0 of 2 map and 0 reduce tasks done" in master_log(store, second)
    assert "run succeeded" not in master_log(store, masters.terms[0])


def master_log(store: GatedStore, term: Term) -> str:
    """Return the lines that the leader of `term` has logged about the job "wc"."""
    run = term.requests.record("wc").run
    keys = store.list(store_keys.server_log(run))
    own = [key for key in keys if f":{term.dispatcher.term:010d}:" in key]
    return "".join((store.get(key).value or b"").decode() for key in own)


def test_run_with_missing_state_fails_at_takeover_and_can_be_restarted(masters, store):
    worker = TaskServer()
    _, orders = begin(masters, worker)
    phase = orders.run[0].attempt.task.job
    store.multi_delete(store.list(store_keys.subjob_state(phase)))
    second = masters.lead()
    record = second.requests.record("wc")
    assert record.state is JobState.FAILED
    assert "`mapreduce run_job wc` starts it again" in record.error
    restarted = TaskServer()
    restarted.report(second)
    second.requests.run_job("wc")
    assert len(restarted.report(second).run) == 2


@pytest.mark.guarantee("all masters lose their disks")
def test_master_with_an_empty_disk_raises_its_term_above_the_stored_terms(store, tmp_path):
    records.create(store, job_spec(), b"", term=41)
    election = Election("m1", {"m1": ""}, tmp_path / "new")
    yield_until(lambda: election.leader_info.term, "a first term")
    dispatcher = Dispatcher(store, election, election.leader_info.term, POLICY)
    with pytest.raises(TermOver):
        dispatcher.start()
    dispatcher.stop()
    yield_until(lambda: election.leader_info.term == 42, "a term above")
    election.close()


def test_large_plans_and_journals_are_split_over_several_keys(masters, store, monkeypatch):
    monkeypatch.setattr(journal, "KEY_BYTES", 100)
    worker = TaskServer()
    first, orders = begin(masters, worker)
    phase = orders.run[0].attempt.task.job
    worker.report(first, ended(store, orders.run[0].attempt, b"first\n"))
    kept(first, worker)
    assert len(list(store.list(store_keys.plan(phase)))) == 2
    second = masters.lead()
    yield_until(lambda: second.requests.record("wc").map.done == 1, "what was done")


def test_not_leader_error_names_the_leader():
    error = NotLeader("m2", "m1", "127.0.0.1:7400")
    assert str(error) == "master m2 is not the leader; master m1 is: ask it at 127.0.0.1:7400"
    assert str(NotLeader("m2")) == "master m2 is not the leader; no master is yet"


def stored_late(masters: Succession, store: GatedStore, worker: TaskServer) -> Term:
    """Let a master store a job after its successor has loaded all jobs; return the successor."""
    first = masters.lead()
    worker.report(first)
    store.closed_for = store_keys.status("wc")
    spec = job_spec(reducers=0, split_bytes=6)
    submitted = gevent.spawn(first.requests.submit_job, spec, SOURCE)
    yield_until(lambda: store.waiting, "the job's record")
    second = masters.lead()
    assert second.requests.jobs() == []
    store.open()
    assert submitted.get().state is JobState.RUNNING
    return second


@pytest.mark.slow
def test_job_stored_after_a_takeover_is_found_on_request(masters, store):
    worker = TaskServer()
    second = stored_late(masters, store, worker)
    assert state(second) is JobState.RUNNING
    orders = worker.report(second)
    worker.report(second, *(ended(store, order.attempt) for order in orders.run))
    yield_until(lambda: state(second) is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"be\t1\n"] * 2


@pytest.mark.slow
def test_job_stored_after_a_takeover_runs_without_a_request(masters, store, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.dispatcher.SECOND_LOAD_S", 0.2)
    second = stored_late(masters, store, TaskServer())
    yield_until(second.requests.jobs, "the job")
    assert state(second) is JobState.RUNNING
