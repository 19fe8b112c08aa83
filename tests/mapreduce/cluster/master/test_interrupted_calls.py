"""A master dies in the middle of a user's call: under the next one the call can be made again.

A call that writes several keys is cut after each number of writes in turn.
"""

from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest

from dynamo.errors import Unreachable
from dynamo.store import MemoryStore
from mapreduce.cluster import records
from mapreduce.cluster.master.leadership import Term
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError
from tests.mapreduce.cluster.master.dying_masters import SPEC, Mortal, cut, has_closed
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    Succession,
    TaskServer,
    ended,
    output,
    parts,
    succession,
)
from tests.support.waiting import yield_until

pytestmark = pytest.mark.slow

NEW, NEW_SOURCE = msgspec.structs.replace(SPEC, params={"new": "yes"}), SOURCE + b"\nclass New: ..."


@pytest.fixture
def masters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Succession]:
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    with succession(MemoryStore(), tmp_path) as masters:
        yield masters


def submit(term: Term) -> None:
    term.requests.submit_job(SPEC, SOURCE)


def create(term: Term) -> None:
    term.requests.new_job(SPEC, SOURCE)


def run(term: Term) -> None:
    term.requests.run_job("wc")


def again(call: Callable[[Term], None], term: Term) -> None:
    """Make a call again, which the dead master may have completed."""
    try:
        call(term)
    except JobError as error:
        assert "already" in str(error)


def finish(term: Term, store: MemoryStore, worker: TaskServer) -> None:
    """Run the tasks of the job to its end."""
    worker.report(term)
    worker.report(term, *(ended(store, attempt) for attempt in worker.running))
    yield_until(lambda: term.requests.record("wc").state is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"be\t1\n"] * 2


@pytest.mark.parametrize("call", [submit, create])
def test_a_job_can_be_stored_again(masters: Succession, call: Callable[[Term], None]) -> None:
    for term, store in cut(masters, lambda *_: None, call):
        worker = TaskServer()
        worker.report(term)
        again(call, term)
        if term.requests.record("wc").state is JobState.NEW:
            run(term)
        finish(term, store, worker)


def test_a_job_can_be_started_again(masters: Succession) -> None:
    for term, store in cut(masters, lambda term, *_: create(term), run):
        worker = TaskServer()
        worker.report(term)
        again(run, term)
        finish(term, store, worker)


def test_a_commit_is_completed_with_the_same_winners(masters: Succession) -> None:
    """A master dies after any number of writes at the end of a run, and its worker with it. Once it
    is decided that the run is committed, the next master has the winners, even if nothing of them
    is in the journal. Without a decision, the tasks run again."""
    workers: list[TaskServer] = []

    def start(term: Term, store: MemoryStore, worker: TaskServer) -> None:
        submit(term)
        worker.report(term)
        workers.append(worker)

    def commit(term: Term) -> None:
        store, worker = masters.store, workers[-1]
        assert isinstance(store, Mortal)
        worker.report(term, *(ended(store.common, a, b"first\n") for a in worker.running))
        yield_until(lambda: store.writes_left < 0 or has_closed(term), "the end")
        if store.writes_left < 0:
            raise Unreachable("the master is dead")

    decided = 0
    for term, store in cut(masters, start, commit):
        seen = {path: text for path, text in output(store).items() if "part" in path}
        end = f"end:{term.requests.record('wc').run}.1"
        is_decided = end in term.dispatcher.election.decided
        decided += is_decided
        worker = TaskServer()
        while term.requests.record("wc").state is JobState.RUNNING:
            worker.report(term)
            worker.report(term, *(ended(store, a, b"second\n") for a in worker.running))
        assert term.requests.record("wc").state is JobState.SUCCEEDED
        assert seen.items() <= output(store).items()
        assert len(set(parts(store))) == 1
        assert not is_decided or parts(store) == [b"first\n"] * 2
    assert decided > 2


def complete(term: Term, store: MemoryStore, worker: TaskServer) -> None:
    """Run the job, and wait until its final record is stored."""
    submit(term)
    finish(term, store, worker)
    yield_until(lambda: has_closed(term), "the record")


def test_a_job_can_be_removed_again(masters: Succession) -> None:
    def remove(term: Term) -> None:
        term.requests.remove_job("wc", True)

    for term, store in cut(masters, complete, remove):
        if term.requests.jobs():
            remove(term)
        assert [key for key in store.list("job:") if ".servers:" not in key] == ["job:.workers"]
        assert parts(store) == []


def test_repeated_resubmission_runs_once_and_leaves_only_the_new_job(masters: Succession) -> None:
    def resubmit(term: Term) -> None:
        term.requests.resubmit_job(msgspec.structs.replace(NEW, submission="once"), NEW_SOURCE, [])

    for term, store in cut(masters, complete, resubmit):
        stored = records.read(store, "wc").state, records.read_spec(store, "wc")[1]
        assert stored in [(JobState.SUCCEEDED, SOURCE), (JobState.RUNNING, NEW_SOURCE)]
        worker = TaskServer()
        worker.report(term)
        resubmit(term)
        finish(term, store, worker)
        assert [store.get(key).value for key in store.list("job:wc:code")] == [NEW_SOURCE]


def test_a_job_can_be_replaced_again(masters: Succession) -> None:
    """And until then it is the old one or the new one, never a mixture."""

    def replace(term: Term) -> None:
        term.requests.replace_job(NEW, NEW_SOURCE)

    for term, store in cut(masters, complete, replace):
        spec, code = records.read_spec(store, "wc")
        assert (spec.params, code) in [(SPEC.params, SOURCE), (NEW.params, NEW_SOURCE)]
        replace(term)
        worker = TaskServer()
        worker.report(term)
        run(term)
        finish(term, store, worker)
