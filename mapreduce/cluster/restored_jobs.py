"""Helpers for restoring jobs from a backup into a cluster whose masters may be running."""

from collections.abc import Iterable
from contextlib import suppress

import msgspec

from dynamo.errors import Unreachable
from dynamo.store import Store
from mapreduce.cluster import records
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.records import JobRecord
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError


def job_of(key: str) -> str:
    """Return the name of the job or run that a store key belongs to, or "" for other keys.

    >>> job_of("job:wc:history:wc-1a2b:record"), job_of("/out/wc")
    ('wc', '')
    """
    return key.split(":")[1] if key.startswith(store_keys.JOBS) else ""


def is_record(key: str) -> bool:
    return key == store_keys.status(job_of(key))


def restored_record(values: Iterable[bytes], backed_up_at: float) -> bytes | None:
    """Return the job record to restore, given its siblings, or None if none can be decoded.

    The term is reset, because the new cluster's masters count their own terms. A running job is
    marked as failed, because backups don't include its pieces.
    """
    siblings = []
    for value in values:
        with suppress(msgspec.MsgspecError):
            siblings.append(msgspec.json.decode(value, type=JobRecord))
    if not siblings:
        return None
    record = msgspec.structs.replace(max(siblings, key=lambda sibling: sibling.term), term=0)
    if record.state is JobState.RUNNING:
        error = (
            f"it was running when the backup was taken; `mapreduce run_job {record.name}` starts "
            "it again"
        )
        record = msgspec.structs.replace(
            record, state=JobState.FAILED, error=error, ended_at=backed_up_at, tasks=()
        )
    return msgspec.json.encode(record)


def removable(store: Store, names: Iterable[str]) -> list[str]:
    """Return the `names` that have a job record. Raises `JobError` if such a job is running."""
    jobs = {name: record for name in names if (record := records.read(store, name))}
    for name, record in jobs.items():
        if record.state is JobState.RUNNING:
            raise JobError(
                f"the job {name!r} is running, and can't be overwritten; wait for its end, or "
                f"`mapreduce kill_job {name}`"
            )
    return sorted(jobs)


def remove(master: Connection, names: Iterable[str]) -> None:
    """Remove jobs before restoring over them, through the master because it caches records."""
    for name in names:
        master.remove_job(name)


def announce(master: Connection, names: Iterable[str]) -> None:
    """Make the leader load these restored jobs. A master that is down loads them when it starts."""
    with suppress(Unreachable):
        for name in names:
            with suppress(JobError):  # the job was removed in the meantime
                master.job_status(name)
