"""Deletes the unused output of attempts, such as that of a backup that lost.

First the journal names the winning attempt, then this master confirms its term, and only then it
deletes. So every later leader knows the same winner. A master whose term has ended deletes nothing,
because its successor may have chosen the other attempt.
"""

from collections import Counter
from collections.abc import Callable

import gevent
from gevent.queue import Queue

from dynamo.store import Store
from mapreduce.cluster.master import runs
from mapreduce.cluster.master.decisions import Decisions
from mapreduce.cluster.master.journal import Journal
from mapreduce.cluster.master.threads import Threads
from mapreduce.jobs.run import Run
from mapreduce.jobs.specs import TaskResult
from mapreduce.scheduling.events import AttemptId

POLL_S = 0.02


class CleanupQueue:
    """The queue of one term. `spawn` runs a function in its own greenlet while the term lasts."""

    def __init__(
        self,
        store: Store,
        journal: Journal,
        decisions: Decisions,
        threads: Threads,
        spawn: Callable[..., None],
    ) -> None:
        self._store = store
        self._journal = journal
        self._decisions = decisions
        self._threads = threads
        self._spawn = spawn
        self._waiting: Queue[tuple[Run, AttemptId, TaskResult]] = Queue()
        self._left: Counter[str] = Counter()
        """How many attempts are still to be deleted, by run."""

    def add(self, run: Run, attempt: AttemptId, result: TaskResult) -> None:
        """Delete the output of an attempt in the background; returns immediately."""
        self._left[run.id] += 1
        self._waiting.put((run, attempt, result))

    def await_end(self, run: Run) -> None:
        """Return when everything queued for a run is deleted."""
        while self._left[run.id]:
            gevent.sleep(POLL_S)
        del self._left[run.id]

    def delete(self) -> None:
        """Work off the queue, as long as the term lasts."""
        while True:
            batch = [self._waiting.get()]
            while not self._waiting.empty():
                batch.append(self._waiting.get())
            self._journal.flush()
            self._decisions.confirm()
            for run, attempt, result in batch:
                self._spawn(self._delete_one, run, attempt, result)

    def _delete_one(self, run: Run, attempt: AttemptId, result: TaskResult) -> None:
        self._threads.call(runs.discard, self._store, run, attempt, result)
        self._left[run.id] -= 1
