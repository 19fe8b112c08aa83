"""A real leader is paused before each single write of its commit, and continues after later runs.
Nothing that users see may change then. Without any one of the remedies, something does."""

import threading
from itertools import count

import pytest

from dynamo.errors import Unreachable
from dynamo.fencing import FencedStore
from dynamo.store import MemoryStore, Store
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import runs
from mapreduce.data.outputs.store_backup import StoreBackup
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.dying_masters import SPEC, has_closed
from tests.mapreduce.cluster.master.keys_output import OUTPUT, part_of, written
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    TaskServer,
    ended,
    output,
    succession,
    with_texts,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

TIMED = (":journal:", ".servers:")
"""Parts of keys that timers write. Their number differs from run to run, so a count that includes
them may skip a write of the commit."""


class View(Store):
    """One master's way to the common store. After `writes_left` writes it is paused, apart from
    the `uncounted` ones. The first write of a key that ends with `refused` fails."""

    def __init__(self, common, refused=None, uncounted=()):
        self._read, self._list, self.locate = common._read, common._list, common.locate
        self._common = common
        self._refused = refused
        self._uncounted = uncounted
        self._lock = threading.Lock()
        self.writes_left = 10_000
        self.continued = threading.Event()

    def _write(self, key, value, options):
        with self._lock:
            if not any(part in key for part in self._uncounted):
                self.writes_left -= 1
            is_paused = self.writes_left < 0
        if is_paused:
            assert self.continued.wait(DEADLINE_S)
        if self._refused and key.endswith(self._refused):
            self._refused = None
            raise Unreachable("no node answers")
        return self._common._write(key, value, options)


@pytest.fixture
def masters(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.calls.queries.POLL_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.LINGER_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.stored.runs.COMMIT_TRIES", 1)
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.CLEANUP_RETRY_S", 0)
    with succession(MemoryStore(), tmp_path) as masters:
        yield masters


def work(term, store, text, is_paused=lambda: False):
    """Run the tasks of the job until its end is stored."""
    worker, record = TaskServer(), term.requests.record("wc")

    def outcome(attempt):
        if record.output != OUTPUT:
            return ended(store, attempt, text)
        part = part_of(store, record.run, [(attempt.task.index, text)])
        return Outcome(attempt=attempt, result=FullResult(parts=(part,)))

    def step():
        worker.number = term.dispatcher.mailbox("w1").number
        worker.report(term, *map(outcome, worker.running))
        return is_paused() or has_closed(term)

    yield_until(step, "the end of the run")


def start(term, spec):
    term.requests.replace_job(spec, SOURCE)
    TaskServer(slots=0).report(term)
    term.requests.run_job("wc")


def stop(term):
    term.dispatcher.stop()
    term.dispatcher.threads._pool.join()


def seen(store):
    return output(store), written(store), records.load(store)


def harmed(masters, spec=SPEC, later=None, is_replacing=False, refused=None, uncounted=TIMED):
    """For each write before which the leader can be paused: whether it changes what users see.
    The successor fails to write the key `refused`, and then runs the job `later`."""
    for writes in count():
        store = with_texts(MemoryStore())
        view = View(store, uncounted=uncounted)
        first = masters.lead(view)
        if is_replacing:
            start(first, spec)
            work(first, store, b"monday\n")
        start(first, spec)
        view.writes_left = writes
        work(first, store, b"tuesday\n", lambda view=view: view.writes_left < 0)
        if view.writes_left >= 0:
            view.continued.set()
            stop(first)
            assert writes > 3
            return
        second = masters.lead(View(store, refused))
        work(second, store, b"tuesday\n")
        if later:
            start(second, later)
            work(second, store, b"wednesday\n")
        stop(second)
        before = seen(store)
        view.continued.set()
        first.dispatcher.threads._pool.join()
        stop(first)
        yield seen(store) != before


ONE_PART = job_spec(reducers=0, inputs=["/books/a"])
KEYS = job_spec(reducers=0, split_bytes=6, output=OUTPUT)
SCENARIOS = {
    "first output": {"later": ONE_PART},
    "also in the journal": {"later": ONE_PART, "uncounted": ()},
    "replacing": {"later": ONE_PART, "is_replacing": True},
    "keys": {"spec": KEYS, "later": KEYS},
    "retracted": {"refused": "/part-00000"},
    "restored": {"refused": "/part-00000", "is_replacing": True},
    "not replaced": {"refused": "/_SUCCESS", "is_replacing": True},
}


@pytest.mark.guarantee("a former leader continues")
@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_former_leader_changes_nothing(masters, scenario):
    assert not any(harmed(masters, **SCENARIOS[scenario]))


def only_checks(self, items, options):
    """The term is confirmed before each write, but the write gets its time when it is sent."""
    self.confirmed_time()
    return self._store._write_many(items, options)


FAULTS = {
    "only a check, files": ("first output", FencedStore, "_write_many", only_checks),
    "only a check, keys": ("keys", FencedStore, "_write_many", only_checks),
    "only visible files are retracted": ("retracted", runs, "_published_names", lambda run: []),
    "_SUCCESS is not renewed": ("not replaced", StoreBackup, "renew_success", lambda self: None),
}


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_a_missing_remedy_is_found(masters, monkeypatch, fault):
    scenario, *patch = FAULTS[fault]
    monkeypatch.setattr(*patch)
    assert any(harmed(masters, **SCENARIOS[scenario]))
