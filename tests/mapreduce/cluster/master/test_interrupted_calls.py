"""A user's call can be repeated under the next leader if a master dies in the middle of the call.

Each call is interrupted after every possible number of writes to the store.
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
from tests.mapreduce.cluster.master.dying_masters import (
    SPEC,
    MortalStore,
    die_after_each_write,
    has_closed,
)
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
    """Repeat a call, allowing for the dead master having completed it already."""
    try:
        call(term)
    except JobError as error:
        assert "already" in str(error)


def finish(term: Term, store: MemoryStore, worker: TaskServer) -> None:
    """Finish all of the job's tasks, and check the job's output."""
    worker.report(term)
    worker.report(term, *(ended(store, attempt) for attempt in worker.running))
    yield_until(lambda: term.requests.record("wc").state is JobState.SUCCEEDED, "the end")
    assert parts(store) == [b"be\t1\n"] * 2


@pytest.mark.parametrize("call", [submit, create])
def test_job_creation_can_be_repeated_after_the_master_dies(
    masters: Succession, call: Callable[[Term], None]
) -> None:
    for term, store in die_after_each_write(masters, lambda *_: None, call):
        worker = TaskServer()
        worker.report(term)
        again(call, term)
        if term.requests.record("wc").state is JobState.NEW:
            run(term)
        finish(term, store, worker)


def test_run_job_can_be_repeated_after_the_master_dies(masters: Succession) -> None:
    for term, store in die_after_each_write(masters, lambda term, *_: create(term), run):
        worker = TaskServer()
        worker.report(term)
        again(run, term)
        finish(term, store, worker)


def test_next_leader_completes_a_commit_with_the_same_task_results(masters: Succession) -> None:
    """A master and its worker die after each possible number of writes at the end of a run.

    Once Raft has decided to commit, the next master knows the winning attempts, even if they are
    not in the journal. Without that decision, the tasks run again.
    """
    workers: list[TaskServer] = []

    def start(term: Term, store: MemoryStore, worker: TaskServer) -> None:
        submit(term)
        worker.report(term)
        workers.append(worker)

    def commit(term: Term) -> None:
        store, worker = masters.store, workers[-1]
        assert isinstance(store, MortalStore)
        worker.report(term, *(ended(store.common, a, b"first\n") for a in worker.running))
        yield_until(lambda: store.writes_left < 0 or has_closed(term), "the end")
        if store.writes_left < 0:
            raise Unreachable("the master is dead")

    decided = 0
    for term, store in die_after_each_write(masters, start, commit):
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


def test_job_removal_can_be_repeated_after_the_master_dies(masters: Succession) -> None:
    def remove(term: Term) -> None:
        term.requests.remove_job("wc", True)

    for term, store in die_after_each_write(masters, complete, remove):
        if term.requests.jobs():
            remove(term)
        assert [key for key in store.list("job:") if ".servers:" not in key] == ["job:.workers"]
        assert parts(store) == []


def test_repeated_resubmission_runs_once_and_leaves_only_the_new_job(masters: Succession) -> None:
    def resubmit(term: Term) -> None:
        term.requests.resubmit_job(msgspec.structs.replace(NEW, submission="once"), NEW_SOURCE, [])

    for term, store in die_after_each_write(masters, complete, resubmit):
        stored = records.read(store, "wc").state, records.read_spec(store, "wc")[1]
        assert stored in [(JobState.SUCCEEDED, SOURCE), (JobState.RUNNING, NEW_SOURCE)]
        worker = TaskServer()
        worker.report(term)
        resubmit(term)
        finish(term, store, worker)
        assert [store.get(key).value for key in store.list("job:wc:code")] == [NEW_SOURCE]


def test_job_replacement_can_be_repeated_after_the_master_dies(masters: Succession) -> None:
    """An interrupted replacement leaves the old job or the new job, never a mixture."""

    def replace(term: Term) -> None:
        term.requests.replace_job(NEW, NEW_SOURCE)

    for term, store in die_after_each_write(masters, complete, replace):
        spec, code = records.read_spec(store, "wc")
        assert (spec.params, code) in [(SPEC.params, SOURCE), (NEW.params, NEW_SOURCE)]
        replace(term)
        worker = TaskServer()
        worker.report(term)
        run(term)
        finish(term, store, worker)
