"""Masters that lead one after the other, with an in-memory store and no network.

Each master is the dispatcher of one term. Earlier dispatchers are not stopped, so they behave like
a paused master that does not yet know that it has been replaced.
"""

import contextlib
import io
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import TypeVar

import pytest

from dynamo import files
from dynamo.store import MemoryStore, Store
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.master.calls.client_service import ClientService
from mapreduce.cluster.master.calls.worker_service import WorkerService
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.leadership import Term
from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

SOURCE = b"class MyMapper: ...\nclass MyReducer: ..."
POLICY = Policy(takeover_wait_s=0.0, locality_wait_s=0.0)
TEXTS = {"/books/a": b"to be\n", "/books/b": b"or no\n"}


AnyStore = TypeVar("AnyStore", bound=Store)


def with_input_files(store: AnyStore) -> AnyStore:
    """Write the job's input files to `store`, and return the store."""
    for path, text in TEXTS.items():
        files.write(store, path, io.BytesIO(text))
    return store


class GatedStore(MemoryStore):
    """A store that blocks puts of keys with the prefix `closed_for` until `open` is called."""

    def __init__(self) -> None:
        super().__init__()
        self.closed_for = ""
        self.waiting = 0
        self._open = threading.Event()

    def _write(self, key, value, options):
        if value is not None and self.closed_for and key.startswith(self.closed_for):
            self.waiting += 1
            assert self._open.wait(DEADLINE_S)
        return super()._write(key, value, options)

    def open(self) -> None:
        self.closed_for = ""
        self._open.set()


class Succession:
    """Masters that lead one after the other."""

    def __init__(self, store: Store, election: Election) -> None:
        self.store = store
        self.election = election
        self.terms: list[Term] = []

    def lead(self, store: Store | None = None, election: Election | None = None) -> Term:
        """Let the next master lead.

        That master and its successors use `store`. Only that master uses `election`.
        """
        self.store = store or self.store
        number = self.election.leader_info.term if self.terms else 0
        if self.terms:
            self.election.raise_above(number)
        yield_until(lambda: self.election.leader_info.term > number, "a new term")
        election = election or self.election
        dispatcher = Dispatcher(self.store, election, election.leader_info.term, POLICY)
        # Listed first, so that the dispatcher is stopped in the end even if its start fails.
        self.terms.append(Term(dispatcher, ClientService(dispatcher), WorkerService(dispatcher)))
        dispatcher.start()
        return self.terms[-1]


@contextlib.contextmanager
def succession(store: Store, folder: Path) -> Iterator[Succession]:
    """Yield masters that use `store` and keep their Raft log in `folder`.

    These masters give up immediately during a store outage.
    """
    election = Election("m1", {"m1": ""}, folder)
    masters = Succession(store, election)
    try:
        with pytest.MonkeyPatch.context() as patched:
            patched.setattr("mapreduce.cluster.master.run_driver.OUTAGE_S", 0.0)
            yield masters
    finally:
        for term in masters.terms:
            term.dispatcher.stop()
        election.close()


class TaskServer:
    """A fake worker that sends reports to a master but runs no tasks."""

    def __init__(self, slots: int = 2, name: str = "w1") -> None:
        self.slots, self.name = slots, name
        self.number = self.term = 0
        self.running: list[AttemptId] = []

    def report(self, term: Term, *finished: Outcome) -> ReportReply:
        self.number += 1
        done = {outcome.attempt for outcome in finished}
        self.running = [attempt for attempt in self.running if attempt not in done]
        orders = term.reports.report(
            Report(
                worker=self.name, node="", slots=self.slots, session="s", number=self.number,
                running=tuple(self.running), finished=finished,
                # Hide newer terms, so that a former leader does not notice its replacement.
                term=min(self.term, term.dispatcher.term),
            )
        )  # fmt: skip
        self.term = orders.term
        self.running += [order.attempt for order in orders.run]
        return orders


def part(store: MemoryStore, task: TaskId, text: bytes, output: str = "/out/wc") -> FullResult:
    """Write a task's output part, and return the task's result."""
    run = task.job.rpartition(".")[0]
    written = StoreOutput(store, output, run).write(f"part-{task.index:05d}", "", [(text, 1)])
    return FullResult(parts=(written,), counters={"lines": 1})


def ended(store: MemoryStore, attempt: AttemptId, text: bytes = b"be\t1\n") -> Outcome:
    return Outcome(attempt=attempt, result=part(store, attempt.task, text))


def output(store: MemoryStore, path: str = "/out/wc") -> dict[str, bytes]:
    return {name: b"".join(files.read(store, name)) for name in files.paths_under(store, path)}


def parts(store: MemoryStore) -> list[bytes]:
    return [text for name, text in output(store).items() if not name.endswith("_SUCCESS")]


def begin(masters: Succession, worker: TaskServer, **fields: object) -> tuple[Term, ReportReply]:
    """Start a job with two inputs, and return the first leader and its reply to `worker`."""
    term = masters.lead()
    fields = {"reducers": 0, "split_bytes": 6, **fields}
    term.requests.new_job(job_spec(**fields), SOURCE)
    worker.report(term)
    term.requests.run_job("wc")
    return term, worker.report(term)


def kept(term: Term, worker: TaskServer) -> None:
    """Wait until all results that the worker has reported are in the journal."""
    yield_until(lambda: worker.report(term).journaled == worker.number, "the journal")


def state(term: Term) -> JobState:
    return term.requests.record("wc").state
