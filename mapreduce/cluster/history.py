"""The history of a job: the record of each run that has ended, and the times of its tasks.

The history is stored when a run ends: the record as JSON, and the tasks as JSON lines spread over
several keys. Running the job again keeps the history, and replacing the job keeps the last
`RUNS_KEPT` runs. Functions that take a store block on it.
"""

import heapq
from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from dynamo.store import Store
from mapreduce.cluster.records import since_1970
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.status import AttemptStatus, TaskStatus
from mapreduce.features.report.record import JobRecord, TaskRecord

PART_BYTES = 1 << 20
SLOWEST_LIMIT = 5
RUNS_KEPT = 20
"""The number of past runs that are kept when a job is replaced, which may happen every day."""


PastAttempt = AttemptStatus
"""An attempt with Unix timestamps. `ended_at` is None if it was running when its job ended."""


class PastTask(msgspec.Struct, frozen=True, kw_only=True):
    """A task in a job's history.

    `step` counts from "1", and "2.sample" is the sampling before the second step.
    """

    step: str
    task: str
    state: str
    attempts: tuple[PastAttempt, ...]


def of_subjob(subjob: str, run: str, tasks: Iterable[TaskStatus]) -> list[PastTask]:
    """Convert the scheduler's task statuses for one subjob into history entries."""
    step = subjob.removeprefix(f"{run}.")
    return [
        PastTask(
            step=step,
            task=str(task.id),
            state=task.state,
            attempts=tuple(map(since_1970, task.attempts)),
        )
        for task in tasks
    ]


def with_slowest(record: JobRecord, tasks: Iterable[PastTask]) -> JobRecord:
    """Return `record` with its list of slowest tasks updated to take `tasks` into account."""
    done = dict.fromkeys((*record.slowest, *_winners(record, tasks)))
    slowest = heapq.nlargest(SLOWEST_LIMIT, done, key=lambda task: task.seconds)
    return msgspec.structs.replace(record, slowest=tuple(slowest))


def _winners(record: JobRecord, tasks: Iterable[PastTask]) -> Iterator[TaskRecord]:
    for task in tasks:
        step = f"{task.step}/" if record.steps > 1 else ""
        for attempt in task.attempts:
            if attempt.state == "succeeded":
                name = f"{step}{task.task}.{attempt.number}"
                yield TaskRecord(
                    attempt=name,
                    worker=attempt.worker,
                    seconds=attempt.seconds,
                    usage=attempt.usage,
                )


# Writing -----------------------------------------------------------------------------------------


def keep_tasks(store: Store, job: str, run: str, subjob: str, tasks: Sequence[PastTask]) -> None:
    """Store the tasks of one subjob in the job's history."""
    items = _task_items(job, run, subjob, tasks)
    store.multi_put(items)
    # The job may have been removed while this master was paused. Nothing else would delete
    # these keys then.
    if not store.get(store_keys.status(job)).values:
        store.multi_delete(items)


def final_items(record: JobRecord, subjobs: Mapping[str, Sequence[PastTask]]) -> dict[str, bytes]:
    """Return the keys and values to add to the history when a run ends.

    They hold the tasks of `subjobs` and the final record. The caller must delete them again if
    the job was removed in the meantime.
    """
    items: dict[str, bytes] = {}
    for subjob, tasks in subjobs.items():
        items |= _task_items(record.name, record.run, subjob, tasks)
    return items | {store_keys.past_run(record.name, record.run): msgspec.json.encode(record)}


def _task_items(job: str, run: str, subjob: str, tasks: Sequence[PastTask]) -> dict[str, bytes]:
    prefix = store_keys.past_tasks(job, run, subjob)
    parts = enumerate(_join_lines(map(msgspec.json.encode, tasks)))
    return {f"{prefix}{number:05d}": part for number, part in parts}


def _join_lines(lines: Iterable[bytes]) -> Iterator[bytes]:
    """Join lines into store values, starting a new value after `PART_BYTES`."""
    part: list[bytes] = []
    size = 0
    for line in lines:
        part.append(line)
        size += len(line) + 1
        if size >= PART_BYTES:
            yield b"\n".join(part)
            part = []
            size = 0
    if part:
        yield b"\n".join(part)


def forget_old_runs(store: Store, job: str) -> None:
    """Delete all but the last `RUNS_KEPT` runs."""
    for record in runs(store, job)[RUNS_KEPT:]:
        store.multi_delete(store.list(store_keys.past_tasks(job, record.run)))
        store.delete(store_keys.past_run(job, record.run))


# Reading -----------------------------------------------------------------------------------------


def runs(store: Store, job: str) -> list[JobRecord]:
    """Return the records of a job's ended runs, newest first."""
    keys = [key for key in store.list(store_keys.past_run(job)) if key.endswith(":record")]
    readings = store.multi_get(keys).values()
    records = [msgspec.json.decode(r.value, type=JobRecord) for r in readings if r.value]
    return sorted(records, key=lambda record: record.started_at or 0.0, reverse=True)


def tasks(store: Store, job: str, run: str) -> Iterator[PastTask]:
    """Yield the tasks of a run, in order of step, kind and number."""
    for key in store.list(store_keys.past_tasks(job, run)):
        yield from msgspec.json.Decoder(PastTask).decode_lines(store.get(key).value or b"")
