"""How a new leader, or a restarted master, continues the runs of the last leader.

It reads the job's record, the state of the last subjob that has started, its splits and its
journal. Tasks that are done in the journal don't run again. Workers report the attempts that are
still running.

The store has the names of the live workers too. A new leader assigns no task of a running job
before all of these have reported what they run. Without the list it would have to wait for a fixed
time, as there might always be another one. The list may be out of date: a missing worker's tasks
may then run twice, and for one that has ended the leader waits for that fixed time.
"""

from collections.abc import Callable
from contextlib import suppress

import gevent
import msgspec

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster import records
from mapreduce.cluster.master import journal, runs
from mapreduce.cluster.master.threads import Threads
from mapreduce.cluster.records import JobRecord
from mapreduce.jobs import store_keys
from mapreduce.jobs.run import Run
from mapreduce.scheduling.events import JobStarted
from mapreduce.scheduling.status import WorkerStatus

WORKERS_CHECK_S = 2.0
"""How often changes of the live workers are stored. A new leader has heard of all workers before
its first check."""

ATTEMPTS_EACH = 1_000_000
"""Each leader numbers its attempts from the next million on, so that numbers never repeat: no task
has a million attempts. Failures and losses are bounded (`retry`). But a reduce may be lost once for
each of the job's maps, and there is no bound for attempts that are preempted or killed by users."""


def resume(
    store: Store, record: JobRecord, term: int, decided: Callable[[str], bytes]
) -> tuple[Run, JobStarted, JobRecord] | None:
    """Read the state of a run that an earlier leader has left; None if too little is stored.

    Returns the run, the event that continues it in the scheduler, and its job's updated record.
    `decided` returns the journal entries that were decided with the commit of a subjob.
    """
    spec, code = records.read_spec(store, record.name)
    run = Run(record.run, spec, "store", records.work_folder(record.run), code=code)
    last = runs.last_subjob(store, run)
    if last is None:
        return None
    subjob, subjob_term = last
    state, splits = runs.read_subjob_state(store, subjob, subjob_term)
    started = run.resume(state, splits, store)
    results = journal.read(store, subjob, decided(subjob))
    record = msgspec.structs.replace(record, term=term, takeovers=record.takeovers + 1)
    records.save(store, record)
    started = msgspec.structs.replace(
        started,
        done=results.done,
        failed=results.failed,
        resumed=True,
        first_attempt=ATTEMPTS_EACH * record.takeovers + 1,
    )
    return run, started, record


def last_workers(store: Store) -> tuple[str, ...]:
    """The names of the live workers that a leader has stored last; empty if there are none."""
    stored = store.get(store_keys.WORKERS).value
    return msgspec.json.decode(stored, type=tuple[str, ...]) if stored else ()


def save_workers(store: Store, threads: Threads, live: Callable[[], list[WorkerStatus]]) -> None:
    """Store the names whenever they have changed, as long as the term lasts. Called in the hub."""
    saved: list[str] = []
    while True:
        gevent.sleep(WORKERS_CHECK_S)
        if (current := [worker.name for worker in live()]) != saved:
            with suppress(DynamoError):  # it is tried again
                threads.call(store.put, store_keys.WORKERS, msgspec.json.encode(current))
                saved = current
