"""Backup attempts of the slowest tasks near the end of a stage; the first attempt to end wins.

From Dean & Ghemawat, "MapReduce" (OSDI 2004), section 3.6. Tasks are chosen by LATE's rule (Zaharia
et al., "Improving MapReduce Performance in Heterogeneous Environments", OSDI 2008): those with the
longest estimated time left, if a backup would probably end sooner, and only a few at a time.
Short tasks never get a backup: users may rely on them running once if nothing fails.
"""

from collections.abc import Iterator
from statistics import median

from mapreduce.engine.scheduling import reservations, slow_start
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.stages import ScheduledSubjob, Stage
from mapreduce.engine.scheduling.task_table import Attempt, AttemptState, Task, Worker
from mapreduce.engine.scheduling.workers import Workers

MAX_PROGRESS = 0.9
"""The cap on progress in time estimates, because a task that has read all its input may hang."""
_RUNNING_OR_FAILED = (AttemptState.RUNNING, AttemptState.FAILED)


def choose(
    job: ScheduledSubjob,
    workers: Workers,
    now: float,
    policy: Policy,
    reserved: reservations.Reserved,
) -> tuple[Task, Worker] | None:
    """Return the next task of `job` that needs a backup, and a worker for it, or None."""
    for task in _candidates(job, now, policy) if job.has_room else ():
        worker = _choose_worker(job, task, workers, reserved)
        if worker:
            return task, worker
    return None


def to_preempt(
    job: ScheduledSubjob, workers: Workers, now: float, policy: Policy
) -> Attempt | None:
    """Return an early reduce to preempt so that the backup of a map can start.

    This is used when `choose` finds no worker. The reduce is waiting for that map anyway,
    so it should not block the map's backup.
    """
    if job.paused or job.is_recovering:
        return None
    for task in _candidates(job, now, policy):
        barred = _barred_workers(job, task)
        waiting = (a for a in job.early_reduces if a.worker not in barred)
        if reduce := slow_start.youngest(a for a in waiting if _leaves_a_slot(a, workers)):
            return reduce
    return None


def _candidates(job: ScheduledSubjob, now: float, policy: Policy) -> Iterator[Task]:
    """Yield the tasks of `job` that need a backup, slowest first.

    Yield nothing while the stage has unstarted tasks or is at its limit of backups.
    """
    stage = job.current
    if not job.options.backups or stage.has_unstarted or not stage.durations:
        return
    allowed = max(1, int(policy.backup_share * len(stage.tasks)))
    if sum(1 for a in stage.running.values() if a.backup) >= allowed:
        return
    for attempt in _slow_attempts(job, stage, median(stage.durations), now, policy):
        yield stage.tasks[attempt.id.task.index]


def _slow_attempts(
    job: ScheduledSubjob, stage: Stage, usual_s: float, now: float, policy: Policy
) -> Iterator[Attempt]:
    """Return the attempts that a backup would probably overtake, longest time left first."""
    min_age_s = max(policy.backup_after_s, policy.backup_after_medians * usual_s)
    left: dict[AttemptId, float] = {}
    for attempt in stage.running.values():
        began = began_at(attempt, job) + attempt.waited_s
        if now - began > min_age_s and not _has_backup(stage, attempt):
            left_s = seconds_left(attempt, began, now)
            if left_s > usual_s:
                left[attempt.id] = left_s
    return (stage.running[id] for id in sorted(left, key=lambda id: -left[id]))


def _has_backup(stage: Stage, attempt: Attempt) -> bool:
    """Return whether the attempt's task has used up its single backup.

    A second running attempt counts as a backup. A backup that was lost, returned or killed
    does not.
    """
    attempts = stage.tasks[attempt.id.task.index].attempts.values()
    running = sum(1 for a in attempts if a.state is AttemptState.RUNNING)
    return running > 1 or any(a.backup and a.state in _RUNNING_OR_FAILED for a in attempts)


def began_at(attempt: Attempt, job: ScheduledSubjob) -> float:
    """Return the attempt's start time, not counting an early reduce's wait for the maps."""
    if attempt.early:
        return max(attempt.given_at, job.maps.ended_at or attempt.given_at)
    return attempt.given_at


def seconds_left(attempt: Attempt, began_at: float, now: float) -> float:
    """Estimate an attempt's remaining time from its progress.

    If no progress was reported, the estimate is the time that the attempt has run so far.

    >>> from mapreduce.engine.scheduling.events import Locality, TaskId
    >>> attempt = Attempt(AttemptId(TaskId("job", "map", 0), 1), "w1", Locality.ANY, 0.0, 1)
    >>> seconds_left(attempt, began_at=0.0, now=10.0)
    10.0
    >>> attempt.progress, attempt.progress_at = 0.25, 10.0
    >>> seconds_left(attempt, began_at=0.0, now=12.0)
    28.0
    """
    age_s = now - began_at
    progress_age_s = attempt.progress_at - began_at
    if attempt.progress <= 0.0 or progress_age_s <= 0.0:
        return age_s
    total_s = progress_age_s / min(attempt.progress, MAX_PROGRESS)
    return max(0.0, total_s - age_s)


def _choose_worker(
    job: ScheduledSubjob, task: Task, workers: Workers, reserved: reservations.Reserved
) -> Worker | None:
    """Choose a worker with an idle slot for a backup, preferably near the task's data."""
    barred = _barred_workers(job, task)
    free = [w for w in reservations.with_room(job, workers, reserved, 1) if w.name not in barred]
    return workers.nearest(free, task.nodes) if free else None


def _barred_workers(job: ScheduledSubjob, task: Task) -> set[str]:
    """Return the workers that must not run a backup of `task`.

    A backup is not repeated where it was lost, because the task may be what crashes that worker.
    """
    return job.excluded.keys() | {
        a.worker
        for a in task.attempts.values()
        if a.state in _RUNNING_OR_FAILED or (a.backup and a.state is AttemptState.LOST)
    }


def _leaves_a_slot(attempt: Attempt, workers: Workers) -> bool:
    """Return whether killing the attempt would leave its worker with an idle slot."""
    worker = workers.get(attempt.worker)
    return worker is not None and worker.takes_tasks and worker.idle >= 0
