"""The names of the workers that may have attempts, stored for the next leader.

A new leader assigns no task of a running job until all these workers have reported their attempts.
Without the list it would always have to wait `Policy.takeover_wait_s` for unknown workers.

A stale name costs only that wait, but a missing name would make that worker's tasks run twice. So
a name is stored before its worker gets a task, while removing a name is not urgent.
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
    """Keeps the stored list of worker names up to date during one term. Not thread-safe."""

    def __init__(self, store: Store, threads: Threads) -> None:
        self._store = store
        self._threads = threads
        self.inherited: tuple[str, ...] = ()
        """The worker names that the previous leader stored. `load` sets this."""
        self._names: set[str] = set()
        self._changed = Event()
        self._next_put = Event()
        """Signals the end of the next put, which will include all names added so far."""

    def load(self) -> None:
        if stored := self._threads.call(self._store.get, store_keys.WORKERS).value:
            self.inherited = msgspec.json.decode(stored, type=tuple[str, ...])
            self._names.update(self.inherited)

    def add(self, worker: str, timeout_s: float) -> None:
        """Add a worker's name if it is new, and wait until it is stored.

        The wait is limited, because the worker needs its reply even while the store is down.
        """
        if worker not in self._names:
            self._names.add(worker)
            self._changed.set()
            self._next_put.wait(timeout_s)

    def save_changes(self) -> None:
        """Store the names after each change, forever. Changes during a put share the next put."""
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
        """Periodically remove the names of workers that are no longer alive."""
        while True:
            gevent.sleep(CHECK_S)
            if lost := self._names - {worker.name for worker in live()}:
                self._names -= lost
                self._changed.set()
