"""Factories for attempt ids, jobs and schedulers, shared by the scheduler's tests."""

from mapreduce.engine.scheduling.events import (
    Action,
    AttemptId,
    AttemptWon,
    Event,
    FailureCounted,
    JobStarted,
    OutputLost,
    RunAttempt,
    TaskId,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler


def map_attempt(index: int, number: int = 1, job: str = "job") -> AttemptId:
    return AttemptId(TaskId(job, "map", index), number)


def reduce_attempt(index: int, number: int = 1, job: str = "job") -> AttemptId:
    return AttemptId(TaskId(job, "reduce", index), number)


def started(
    maps: int = 1,
    reduces: int = 0,
    job: str = "job",
    max_attempts: int = 4,
    slow_start: float = 1.0,
    priority: float = 1.0,
    max_running: int = 0,
    group: str = "",
) -> JobStarted:
    """Return the start event of a job whose tasks may run on any worker."""
    return JobStarted(
        job,
        ((),) * maps,
        ((),) * reduces,
        max_attempts,
        slow_start=slow_start,
        priority=priority,
        max_running=max_running,
        group=group,
    )


FOR_THE_JOURNAL = AttemptWon | OutputLost | FailureCounted


class QuietScheduler(Scheduler):
    """A scheduler that omits journal-only actions, which `TestJournal` covers."""

    def handle(self, event: Event, now: float) -> list[Action]:
        actions = super().handle(event, now)
        return [a for a in actions if not isinstance(a, FOR_THE_JOURNAL)]


def with_workers(*names: str, slots: int = 1, policy: Policy | None = None) -> QuietScheduler:
    """Return a scheduler with live workers.

    Worker "w1" runs beside store node "n1", and so on. The name "w1@h1" puts it on host "h1".
    """
    scheduler = QuietScheduler(policy)
    for named in names:
        name, _, host = named.partition("@")
        scheduler.handle(WorkerReported(name, name.replace("w", "n"), slots, host=host), 0.0)
    return scheduler


def runs(actions: list) -> list[tuple[str, AttemptId]]:
    return [(a.worker, a.attempt) for a in actions if isinstance(a, RunAttempt)]
