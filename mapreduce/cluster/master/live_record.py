"""Adds a run's current progress to its job's record."""

from collections.abc import Callable, Iterable
from typing import Any

import msgspec
from msgspec.structs import astuple

from mapreduce.cluster.records import since_1970
from mapreduce.data.outputs import is_main
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.features.report.record import (
    PARTS_LIMIT,
    TASKS_LIMIT,
    JobRecord,
    StepRecord,
    TaskRecord,
)
from mapreduce.features.report.reporter import summarise

SENDABLE = range(-(2**63), 2**64)
"""The integers that msgpack can encode. A counter outside this range would break job listings."""


def summed(run: Run) -> dict[str, Any]:
    """Return the record fields that aggregate all task results. 100,000 tasks take 20 ms."""
    written = run.last.parts() if run.last.is_scheduled else []
    parts = run.published(written)
    names = run.output_names() if run.end == End(JobState.SUCCEEDED) else []
    summary = summarise(run)
    counters = {name: count for name, count in summary.counters.items() if count in SENDABLE}
    too_large = (
        Note(topic="warning", text=f"the counter {name!r} is {count:,}: too large to be listed")
        for name, count in summary.counters.items()
        if name not in counters
    )
    return {
        "told": tuple(summary.steps),
        "counters": counters,
        "skipped": tuple(summary.skipped),
        "notes": (*too_large, *summary.notes),
        "profile": tuple(summary.profile),
        "drawn": tuple(summary.drawn),
        "output_bytes": sum(part.size_bytes for part in parts),
        "main_output_bytes": sum(part.size_bytes for part in parts if is_main(part.name)),
        "output_records": sum(part.records for part in parts if not part.name.startswith("_")),
        "output_parts": tuple(names) if len(names) <= PARTS_LIMIT else (),
    }


def refreshed(
    record: JobRecord,
    run: Run,
    tasks: Iterable[TaskRecord] = (),
    sums: Callable[[Run], dict[str, Any]] = summed,
) -> JobRecord:
    """Return `record` updated with its run's current progress and running `tasks`."""
    record = msgspec.structs.replace(
        record,
        **sums(run),
        verified_bytes=run.verified_bytes,
        commit_waits_for=run.commit_waits_for,
    )
    status = run.status()
    if status is None:
        return record
    return msgspec.structs.replace(
        record,
        **msgspec.structs.asdict(_step(status)),
        parallel=tuple(map(_step, status.parallel)),
        committing=status.committing,
        written_keys=status.written_keys,
        first_error=record.first_error or status.first_error,
        set_aside=status.set_aside,
        backups=record.backups + status.backups,
        tasks=tuple(tasks),
    )


def _step(status: JobStatus) -> StepRecord:
    return StepRecord(
        status.step, status.sampling, since_1970(status.map), since_1970(status.reduce)
    )


def running_tasks(
    run: Run, scheduler: Scheduler, progress: Iterable[AttemptProgress]
) -> list[TaskRecord]:
    """Return a run's longest-running attempts, up to `TASKS_LIMIT`."""
    reported = {entry.attempt: entry for entry in progress}
    current = next(iter(run.unfinished()), None)
    tasks = []
    for subjob in run.running():
        step = "" if subjob is current else subjob.name.removeprefix(f"{run.id}.")
        for attempt, worker, seconds in map(astuple, scheduler.running(subjob.name)[:TASKS_LIMIT]):
            note = reported.get(attempt) or AttemptProgress(attempt=attempt)
            tasks.append(
                TaskRecord(
                    attempt=str(attempt),
                    worker=worker,
                    seconds=seconds,
                    status=note.status,
                    progress=note.progress,
                    step=step,
                    usage=note.usage,
                )
            )
    return sorted(tasks, key=lambda task: -task.seconds)[:TASKS_LIMIT]
