"""How a new leader, or a restarted master, continues the runs of the last leader.

It reads the job's record, the results of the subjobs that have finished, and the splits and
journals of those that have begun. Tasks that are done in a journal don't run again. Workers report
the attempts that are still running. `mapreduce.engine.runs.lifecycle` has the order of all this.

The store has the names of the live workers too. A new leader assigns no task of a running job
before all of these have reported what they run. Without the list it would have to wait for a fixed
time, as there might always be another one. The list may be out of date: a missing worker's tasks
may then run twice, and for one that has ended the leader waits for that fixed time.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress

import gevent
import msgspec

from dynamo.errors import CorruptData, DynamoError
from dynamo.store import Store
from mapreduce.cluster.master.stored import journal, saved_subjobs
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.requests import Decision, StoredRun, StoredSubjob
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.status import WorkerStatus

WORKERS_CHECK_S = 2.0
"""How often changes of the live workers are stored. A new leader has heard of all workers before
its first check."""


def load(
    store: Store, run: Run, decisions: Mapping[str, Decision], is_retracted: bool
) -> StoredRun:
    """Read the state of a run that an earlier leader has left. Raises `CorruptData` if too little
    is stored."""
    results = saved_subjobs.read_results(store, run)
    whole = saved_subjobs.read_whole(store, run) if run.spec.reuses else None
    for listed in saved_subjobs.read_listings(store, run):
        run.listings.restore(listed)
    begun, flags = {}, None
    for name, subjob in run.subjobs.items():
        if not all(need.name in results for need in subjob.needs) or (name in results and flags):
            continue
        if start := saved_subjobs.read_start(store, name):
            flags, keys = start
            if name not in results:
                splits = saved_subjobs.read_splits(store, keys)
                wanted = run.spec.steps[subjob.step].reducers
                partitions = flags.partitions if wanted == "auto" else wanted
                layout = effects.make_layout(store, run, subjob, splits, partitions)
                begun[name] = StoredSubjob(layout, journal.read(store, name))
        elif not subjob.needs:
            raise CorruptData(f"the start of {name} is not in the store")
    assert flags
    return StoredRun(results, begun, decisions, is_retracted, flags.replaces_output, whole)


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
