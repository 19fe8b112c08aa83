"""Reads the MapReduce records that refer to chunks, so that the collector keeps those chunks.

The keys are defined in `mapreduce.engine.plan.store_keys`:

    job:NAME:status         JSON with the job's `run` and `state`; a run is called NAME-DIGITS
    job:RUN.backup:FILE     the manifest of an old output file, while a commit replaces it
    piece:cache:entry:...   msgpack with the `uploads` of a task result that is cached for reuse
    piece:cache:use:...     msgpack with the `uploads` of the cached results that a run reuses

A run owns the parts that its attempts write. Any master may publish them until the record says
that the run has ended, however long that takes.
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
