"""A leader that pauses during a commit and resumes after later runs changes no visible data.

A real leader is paused before each write of its commit in turn. Removing any single safeguard must
make the visible data change.
"""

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
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

TIMER_KEYS = (":journal:", ".servers:")
"""Substrings of the keys that timers write.

The number of these writes varies between runs, so counting them could skip a write of the commit.
"""


class PausingStore(Store):
    """One master's view of the shared store, which blocks after `writes_left` writes.

    Keys that match `uncounted` are not counted. The first write of a key that ends with `refused`
    fails.
    """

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
    """Run the job's tasks until its final state is stored or the leader is paused."""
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


def visible_data(store):
    return output(store), written(store), records.load(store)


def changes_after_resume(
    masters, spec=SPEC, later=None, is_replacing=False, refused=None, uncounted=TIMER_KEYS
):
    """Pause the leader before each write in turn, and yield whether resuming changes visible data.

    During the pause, the successor fails to write the key `refused`, and then runs the job `later`.
    """
    for writes in count():
        store = with_input_files(MemoryStore())
        view = PausingStore(store, uncounted=uncounted)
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
        second = masters.lead(PausingStore(store, refused))
        work(second, store, b"tuesday\n")
        if later:
            start(second, later)
            work(second, store, b"wednesday\n")
        stop(second)
        before = visible_data(store)
        view.continued.set()
        first.dispatcher.threads._pool.join()
        stop(first)
        yield visible_data(store) != before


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
def test_resumed_former_leader_changes_no_visible_data(masters, scenario):
    assert not any(changes_after_resume(masters, **SCENARIOS[scenario]))


def only_checks(self, items, options):
    """Write with broken fencing: confirm the term, but timestamp the write when it is sent."""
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
def test_former_leader_changes_visible_data_if_a_safeguard_is_removed(masters, monkeypatch, fault):
    scenario, *patch = FAULTS[fault]
    monkeypatch.setattr(*patch)
    assert any(changes_after_resume(masters, **SCENARIOS[scenario]))
