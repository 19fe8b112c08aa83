"""Masters that die after a chosen number of writes to the store."""

from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

from dynamo.errors import DynamoError, Unreachable
from dynamo.store import MemoryStore, Reading, Store, Written
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.master.leadership import Term
from mapreduce.errors import TermOver
from tests.mapreduce.cluster.master.succession import Succession, TaskServer, with_input_files
from tests.mapreduce.specs import job_spec
from tests.support.waiting import yield_until

SPEC = job_spec(reducers=0, split_bytes=6)


class MortalStore(Store):
    """A master's view of the shared store, in which all calls fail after `writes_left` writes."""

    def __init__(self, common: MemoryStore) -> None:
        self.common = common
        self.writes_left = 10_000

    def _read(self, key, options) -> Reading:
        return self._alive()._read(key, options)

    def _write(self, key, value, options) -> Written:
        return self._after_write()._write(key, value, options)

    def _list(self, prefix, after, options) -> Iterator[str]:
        return self._alive()._list(prefix, after, options)

    def locate(self, key: str, **options: Any) -> tuple[str, ...]:
        return self._alive().locate(key)

    def _alive(self) -> MemoryStore:
        if self.writes_left < 0:
            raise Unreachable("the master is dead")
        return self.common

    def _after_write(self) -> MemoryStore:
        self.writes_left -= 1
        return self._alive()


class MortalElection:
    """A master's view of the election, which accepts no new decisions once the master is dead.

    The exceptions are the keys with a prefix in `last_decisions`. They model a master that loses
    the store first, and dies a little later.
    """

    def __init__(self, election: Election, store: MortalStore) -> None:
        self.last_decisions: tuple[str, ...] = ()
        self.proposed: set[str] = set()
        self.has_refused = False
        self._election = election
        self._store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self._election, name)

    def decide(self, key: str, value: str, term: int) -> str:
        self.proposed.add(key)
        is_allowed = key.startswith(self.last_decisions) or key in self._election.decided
        if self._store.writes_left < 0 and not is_allowed:
            self.has_refused = True
            raise TermOver(term)
        return self._election.decide(key, value, term)


def die_after_last_decisions(term: Term) -> None:
    """Wait until a master that has lost the store has made its `last_decisions` about a commit.

    Then raise `Unreachable` to simulate the master's death.
    """
    election = term.dispatcher.election
    if f"end:{term.requests.record('wc').run}.1" in election.proposed:
        yield_until(
            lambda: election.has_refused or term.requests.record("wc").state.ended,
            "the master's last decisions",
        )
    raise Unreachable("the master is dead")


Before = Callable[[Term, MemoryStore, TaskServer], object]


def die_after_each_write(
    masters: Succession, before: Before, call: Callable[[Term], object]
) -> Iterator[tuple[Term, MemoryStore]]:
    """Kill a master after each possible number of writes in `call`.

    Yield the next leader and its store each time. `before` runs first, without faults.
    """
    for writes in count():
        store = with_input_files(MemoryStore())
        mortal = MortalStore(store)
        first = masters.lead(mortal, MortalElection(masters.election, mortal))
        worker = TaskServer()
        worker.report(first)
        before(first, store, worker)
        mortal.writes_left = writes
        try:
            call(first)
        except DynamoError:
            is_done = False
        else:
            is_done = True
        mortal.writes_left = -1
        first.dispatcher.stop()
        yield masters.lead(store), store
        if is_done:
            assert writes > 1
            return


def has_closed(term: Term) -> bool:
    """Return whether the job has ended and its final record is stored."""
    is_closing = any(run.end and not run.is_closed for run in term.dispatcher.tracker.runs())
    return term.requests.record("wc").state.ended and not is_closing
