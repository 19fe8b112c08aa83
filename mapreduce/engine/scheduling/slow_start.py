"""Slow start: reduces begin to fetch pieces while the last maps still run.

This is Hadoop's rule, with preemption, so that waiting reduces never block the maps they wait for.
An early reduce only takes an idle slot that nothing else needs. It is preempted when a map of its
job, a backup of one (`backups`), or a job below its fair share needs the slot. No task is
prefetched by a worker that runs an early reduce.

A job with a request has no early reduces, which would hold its resources idle. It preempts those of
all other jobs in the slots that it reserves: their maps may be waiting for the reservation to end.
"""

from collections.abc import Iterable, Iterator

from mapreduce.engine.scheduling import reservations, retry
from mapreduce.engine.scheduling.fairness import has_less
from mapreduce.engine.scheduling.stages import ScheduledSubjob
from mapreduce.engine.scheduling.task_table import Attempt
from mapreduce.engine.scheduling.workers import Workers


def may_start(job: ScheduledSubjob, jobs: Iterable[ScheduledSubjob]) -> bool:
    """True if reduces of `job` may start before all its maps are done."""
    maps = job.maps
    if maps.complete or maps.has_unstarted or not job.reduces.tasks or job.options.request:
        return False
    if maps.done < job.options.slow_start * len(maps.tasks):
        return False
    return not any(j.current.has_unstarted and j.has_room for j in jobs if j is not job)


def to_preempt(jobs: Iterable[ScheduledSubjob], workers: Workers) -> Attempt | None:
    """The youngest early reduce that blocks a task with a right to its slot, or None."""
    holding = [job for job in jobs if job.reduces.running and any(job.early_reduces)]
    for wanting in jobs if holding else ():
        if not len(wanting.current.waiting):
            continue
        if reduce := youngest(_in_the_way(wanting, holding, workers)):
            return reduce
    return None


def _in_the_way(
    wanting: ScheduledSubjob, holding: list[ScheduledSubjob], workers: Workers
) -> Iterable[Attempt]:
    """The early reduces of the jobs `holding` that a pending task of `wanting` may preempt."""
    if wanting.has_room and wanting.options.request:
        wanted = reservations.wanted(wanting, workers, {})
        place = wanted.worker if wanted and wanted.claim.slots else None
        return (a for a in _on_usable_workers(holding, workers) if a.worker == place)
    preemptible = (job for job in holding if _is_preemptible(job, wanting))
    reduces = _on_usable_workers(preemptible, workers)
    if wanting.has_room and workers.most_idle(wanting.excluded):
        # There are free slots. Its tasks wait for a worker near their data, or for a sound one.
        needed = _needed_for_last_attempts(wanting, workers)
        return (attempt for attempt in reduces if attempt.worker in needed) if needed else ()
    return reduces


def _needed_for_last_attempts(job: ScheduledSubjob, workers: Workers) -> set[str]:
    """The workers for which pending tasks keep their last attempts, unless one of them is free."""
    needed: set[str] = set()
    for task in map(job.task, set().union(*job.failed_on.values())):
        kept_for = retry.kept_for(job, task, workers) if task and task.queue_number else []
        if not any(worker.is_free for worker in kept_for):
            needed.update(worker.name for worker in kept_for)
    return needed


def _on_usable_workers(jobs: Iterable[ScheduledSubjob], workers: Workers) -> Iterator[Attempt]:
    """Early reduces on workers that can run another task instead."""
    for attempt in (attempt for job in jobs for attempt in job.early_reduces):
        worker = workers.get(attempt.worker)
        if worker and worker.takes_tasks:
            yield attempt


def _is_preemptible(job: ScheduledSubjob, wanting: ScheduledSubjob) -> bool:
    """True if a pending task of `wanting` may preempt early reduces of `job`."""
    if wanting.paused or wanting.is_recovering:
        return False
    if job is wanting or job in wanting.siblings:
        return True
    return wanting.has_room and (job.paused or has_less(wanting, job))


def youngest(attempts: Iterable[Attempt]) -> Attempt | None:
    """The attempt that was assigned last, and so has done the least work."""
    return max(attempts, key=lambda a: (a.given_at, a.began, a.id), default=None)
