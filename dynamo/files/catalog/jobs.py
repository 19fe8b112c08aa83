"""Reads the MapReduce records that refer to chunks, so that the collector keeps those chunks.

The keys are defined in `mapreduce.engine.plan.store_keys`:

    job:NAME:status         JSON with the job's `run` and `state`; a run is called NAME-DIGITS
    job:RUN.backup:FILE     the manifest of an old output file, while a commit replaces it
    piece:cache:entry:...   msgpack with the `uploads` of a task result that is cached for reuse
    piece:cache:use:...     msgpack with the `uploads` of the cached results that a run reuses
    piece:cache:run:RUN     `HAS_HOLD`, once the run has stored its hold

A run owns the parts that its attempts write. Any master may publish them until the record says
that the run has ended, however long that takes.

A full store refuses that record, but accepts deletes. So a run that uses the cache also stores a
*hold* (`hold_key`), which the leader deletes to tell the collector that the run has ended. From
then on, the record protects only the uploads that have no sharing marker. Published files are still
protected by their paths.
"""

import contextlib
import re
from collections.abc import Collection, Iterator

import msgspec

from dynamo.errors import UNDECODABLE
from dynamo.files.catalog import calls
from dynamo.store import Store

ENDED = ("succeeded", "failed", "killed")

CACHE_ENTRIES = "piece:cache:entry:"
CACHE_USES = "piece:cache:use:"
CACHE_RUNS = "piece:cache:run:"
HAS_HOLD = b"hold"
"""Distinguishes a deleted hold from a hold that was never stored, as in data of release 0.6."""

_BACKUP = re.compile(r"job:[^:]+\.backup:.+", re.DOTALL)


class _Record(msgspec.Struct):
    state: str
    run: str = ""


class _Cached(msgspec.Struct):
    uploads: list[str]


def running(store: Store, runs: Collection[str], r: int) -> set[str]:
    """Return those of `runs` that have not ended, and so may still publish parts."""
    status = {run: f"job:{run.rpartition('-')[0]}:status" for run in runs}
    records = dict(calls.read_all(store, sorted(set(status.values())), r))
    return {
        run
        for run, key in status.items()
        if key in records and any(_is_running(run, value) for value in records[key].values)
    }


def _is_running(run: str, value: bytes) -> bool:
    try:
        record = msgspec.json.decode(value, type=_Record)
    except UNDECODABLE:
        return True  # treat an unreadable record as running, so that the run's chunks are kept
    return record.run == run and record.state not in ENDED


def hold_key(run: str) -> str:
    """Return the key of a run's hold, whose value is empty."""
    # The key has the form of a use, so backups don't take it for user data.
    return f"{CACHE_USES}{run}:{'0' * 16}"


def released(store: Store, runs: Collection[str], r: int) -> set[str]:
    """Return those of `runs` that have ended according to their deleted holds."""
    # A run stores its hold before `HAS_HOLD`, so the two keys are read in the opposite order.
    readings = calls.read_all(store, (CACHE_RUNS + run for run in sorted(runs)), r)
    holders = [key.removeprefix(CACHE_RUNS) for key, read in readings if HAS_HOLD in read.values]
    holds = dict(calls.read_all(store, map(hold_key, holders), r))
    return {run for run in holders if hold_key(run) not in holds}


def backup_keys(store: Store, r: int) -> Iterator[str]:
    return filter(_BACKUP.fullmatch, store.list("job:", r=r))


def cached(store: Store, r: int) -> set[str]:
    """Return the ids of the uploads that the reuse cache refers to.

    Values that can't be decoded are skipped, because they are never reused.
    """
    uploads: set[str] = set()
    # A run records its use of an entry while the entry still exists. So reading the entries
    # first finds at least one of the two records, even if the entry is being evicted.
    for prefix in CACHE_ENTRIES, CACHE_USES:
        for _, reading in calls.read_all(store, store.list(prefix, r=r), r):
            for value in reading.values:
                with contextlib.suppress(*UNDECODABLE):
                    uploads.update(msgspec.msgpack.decode(value, type=_Cached).uploads)
    return uploads
