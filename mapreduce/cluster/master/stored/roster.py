"""The names of the workers that may have attempts, stored for the next leader.

A new leader assigns no task of a running job before all of these have reported what they have.
Without the names it would always wait for `Policy.takeover_wait_s`, as there might be another one.

A surplus name costs only that wait, but the tasks of a missing worker would run twice. So a name is
stored before its worker gets a task, and is dropped at leisure.
"""

from collections.abc import Callable

import gevent
import msgspec
from gevent.event import Event

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.status import WorkerStatus

CHECK_S = 2.0
"""How often the names of lost workers are dropped, and a failed put is repeated."""


class Roster:
    """The names in one term. Used in the hub."""

    def __init__(self, store: Store, threads: Threads) -> None:
        self._store = store
        self._threads = threads
        self.inherited: tuple[str, ...] = ()
        """The names that the last leader has left, after `load`."""
        self._names: set[str] = set()
        self._changed = Event()
        self._next_put = Event()
        """Set when the put that begins next has ended."""

    def load(self) -> None:
        if stored := self._threads.call(self._store.get, store_keys.WORKERS).value:
            self.inherited = msgspec.json.decode(stored, type=tuple[str, ...])
            self._names.update(self.inherited)

    def add(self, worker: str, most_s: float) -> None:
        """Return when a new name is stored, or after `most_s`: a worker needs its reply even while
        the store is down."""
        if worker not in self._names:
            self._names.add(worker)
            self._changed.set()
            self._next_put.wait(most_s)

    def save_changes(self) -> None:
        """Runs as long as the term. Workers that arrive during a put share the next one."""
        while self._changed.wait():
            self._changed.clear()
            this_put = self._next_put
            self._next_put = Event()
            names = msgspec.json.encode(sorted(self._names))
            try:
                self._threads.call(self._store.put, store_keys.WORKERS, names)
            except DynamoError:
                gevent.spawn_later(CHECK_S, self._changed.set)
            finally:
                this_put.set()

    def drop_lost(self, live: Callable[[], list[WorkerStatus]]) -> None:
        """Runs as long as the term."""
        while True:
            gevent.sleep(CHECK_S)
            if lost := self._names - {worker.name for worker in live()}:
                self._names -= lost
                self._changed.set()
