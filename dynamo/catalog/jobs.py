"""The two things that the collector reads of MapReduce (`mapreduce.jobs.store_keys`).

    job:NAME:status         JSON with the job's `run` and `state`; a run is called NAME-DIGITS
    job:RUN.backup:FILE     the manifest of an old output file, while a commit replaces it

A run owns the parts that its attempts write. Any master may publish them until the record says
that the run has ended, however long that takes.
"""

import re
from collections.abc import Collection, Iterator

import msgspec

from dynamo.catalog import calls
from dynamo.errors import UNDECODABLE
from dynamo.store import Store

ENDED = ("succeeded", "failed", "killed")

_BACKUP = re.compile(r"job:[^:]+\.backup:.+", re.DOTALL)


class _Record(msgspec.Struct):
    state: str
    run: str = ""


def running(store: Store, runs: Collection[str], r: int) -> set[str]:
    """Those of `runs` that may still publish parts."""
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
        return True  # in doubt the chunks stay
    return record.run == run and record.state not in ENDED


def backup_keys(store: Store, r: int) -> Iterator[str]:
    return filter(_BACKUP.fullmatch, store.list("job:", r=r))
