"""Slow start: reduces begin to fetch pieces while the last maps still run.

This is Hadoop's rule, with preemption, so that waiting reduces never block the maps they wait for.
Such an *early reduce* only takes an idle slot that nothing else needs. It is preempted when
the slot is needed by a map of its job, a map's backup, or a task of any other job. A worker
that runs an early reduce prefetches no tasks.

A job with a resource request starts no early reduces, because they would hold the resources
idle. It preempts other jobs' early reduces in the slots that it reserves, because those
jobs' maps may be waiting for the reservation to end.
"""

from collections.abc import Iterable, Iterator

from mapreduce.engine.scheduling import reservations, retry
from mapreduce.engine.scheduling.stages import ScheduledSubjob
from mapreduce.engine.scheduling.task_table import Attempt
from mapreduce.engine.scheduling.workers import Workers


def may_start(job: ScheduledSubjob, jobs: Iterable[ScheduledSubjob]) -> bool:
    """Return whether the job's reduces may start before all its maps are done."""
    maps = job.maps
    if maps.complete or maps.has_unstarted or not job.reduces.tasks or job.options.request:
        return False
    if maps.done < job.options.slow_start * len(maps.tasks):
        return False
    return not any(j.current.has_unstarted and j.has_room for j in jobs if j is not job)


def to_preempt(jobs: Iterable[ScheduledSubjob], workers: Workers) -> Attempt | None:
    """Return the youngest early reduce whose slot a pending task is entitled to, or None."""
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
    """Return the early reduces of the `holding` jobs that the job `wanting` may preempt."""
    if wanting.has_room and wanting.options.request:
        wanted = reservations.wanted(wanting, workers, {})
        place = wanted.worker if wanted and wanted.claim.slots else None
        return (a for a in _on_usable_workers(holding, workers) if a.worker == place)
    preemptible = (job for job in holding if _is_preemptible(job, wanting))
    reduces = _on_usable_workers(preemptible, workers)
    if wanting.has_room and workers.most_idle(wanting.excluded):
        # Slots are free, so the tasks are waiting for a worker near their data, or for a
        # worker on which they have not failed. Only a last attempt justifies preemption.
        needed = _needed_for_last_attempts(wanting, workers)
        return (attempt for attempt in reduces if attempt.worker in needed) if needed else ()
    return reduces


def _needed_for_last_attempts(job: ScheduledSubjob, workers: Workers) -> set[str]:
    """Return the busy workers that pending tasks are waiting for to make their last attempt."""
    needed: set[str] = set()
    for task in map(job.task, set().union(*job.failed_on.values())):
        kept_for = retry.kept_for(job, task, workers) if task and task.queue_number else []
        if not any(worker.is_free for worker in kept_for):
            needed.update(worker.name for worker in kept_for)
    return needed


def _on_usable_workers(jobs: Iterable[ScheduledSubjob], workers: Workers) -> Iterator[Attempt]:
    """Yield the jobs' early reduces whose workers could accept another task instead."""
    for attempt in (attempt for job in jobs for attempt in job.early_reduces):
        worker = workers.get(attempt.worker)
        if worker and worker.takes_tasks:
            yield attempt


def _is_preemptible(job: ScheduledSubjob, wanting: ScheduledSubjob) -> bool:
    """Return whether a pending task of `wanting` may preempt early reduces of `job`."""
    if wanting.paused or wanting.is_recovering:
        return False
    return job is wanting or job in wanting.siblings or wanting.has_room


def youngest(attempts: Iterable[Attempt]) -> Attempt | None:
    """Return the attempt that was assigned last, and so has done the least work."""
    return max(attempts, key=lambda a: (a.given_at, a.began, a.id), default=None)
