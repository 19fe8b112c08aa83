"""How a new leader, or a restarted master, continues the runs of the last leader.

It reads the job's record, the results of the subjobs that have finished, and the splits and
journals of those that have begun. Tasks that are done in a journal don't run again. Workers report
the attempts that are still running. `mapreduce.engine.runs.lifecycle` has the order of all this.
A half-done run of another release is not continued: see `restarts`.

A job keeps its counters and its recorded failures, but the elapsed time of its current stage
restarts from zero. If the job has ended but its final status is not stored yet, a successful job
keeps its end time, while a failed or killed job may show the time of the takeover instead.
"""

from collections.abc import Mapping

from dynamo.errors import CorruptData
from dynamo.store import Store
from mapreduce.cluster.master.stored import journal, saved_subjobs
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.requests import Conclusion, Decision, StoredRun, StoredSubjob
from mapreduce.engine.runs.run import Run


def load(
    store: Store,
    run: Run,
    decisions: Mapping[str, Decision],
    is_retracted: bool,
    conclusion: Conclusion | None = None,
) -> StoredRun:
    """Read the run's state as an earlier leader left it. Raise `CorruptData` if it is missing."""
    results = saved_subjobs.read_results(store, run)
    whole = saved_subjobs.read_whole(store, run) if run.spec.reuses else None
    for listed in saved_subjobs.read_listings(store, run):
        run.listings.restore(listed)
    begun = {}
    flags = None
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
    unsupplied = saved_subjobs.read_unsupplied(store, begun) if run.spec.reuses else ()
    return StoredRun(
        results,
        begun,
        decisions,
        is_retracted,
        flags.replaces_output,
        whole,
        unsupplied,
        conclusion,
    )
