"""Reservations, which keep tasks that request CPUs, memory or GPUs from starving.

Small tasks would take each slot as it becomes free, and a large task would wait for ever.
So if a job's task fits nowhere when its turn comes, the job reserves resources on the worker
with the smallest shortfall. Jobs later in fair-share order leave those resources free, as
in YARN's capacity scheduler. Slots are reserved only once the memory and GPUs are free, so
waiting for a GPU leaves no CPU idle.

The reserved worker may be running a task that takes days. So a reservation moves to another worker
after a wait. The wait doubles with each move, until it is long enough for a worker's tasks to end.

A job that is between stages reserves the slot that it used last (see `held_slots`).

Only that wait is stored. The reservations follow from the order of the jobs at each decision.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.resources import NOTHING, ONE_SLOT, Claim
from mapreduce.engine.scheduling.stages import ReservationWait, ScheduledSubjob
from mapreduce.engine.scheduling.task_table import Worker
from mapreduce.engine.scheduling.workers import Workers

Reserved = dict[str, Claim]
"""The reserved resources, by worker name."""


class Reservation(NamedTuple):
    worker: str
    claim: Claim


def capable(job: ScheduledSubjob, workers: Workers) -> list[Worker]:
    """Return the workers that are large enough for the job's tasks and are not draining.

    Workers that the job has excluded are returned only if there are no others.
    """
    request = job.options.request
    large = [w for w in workers if not w.draining and w.capacity.meets(request, w.slots)]
    return [worker for worker in large if worker.name not in job.excluded] or large


def with_room(
    job: ScheduledSubjob, workers: Workers, reserved: Reserved, min_idle: float
) -> list[Worker]:
    """Return the workers that can accept a task of `job` now, most idle slots first.

    A task with a resource request must fit immediately, because it is never prefetched.
    """
    if job.options.request:
        fitting = (worker for worker, lack in _lacks(job, workers, reserved) if not any(lack))
        return sorted(fitting, key=lambda worker: (-worker.idle, worker.name))
    return [
        worker
        for worker in workers.most_idle_first(job.excluded, min_idle)
        if not (kept := reserved.get(worker.name, NOTHING).slots) or worker.idle > kept
    ]


def wanted(job: ScheduledSubjob, workers: Workers, reserved: Reserved) -> Reservation | None:
    """Return the reservation for the next task of `job`.

    Return None if the task needs no reservation, or if no worker is large enough.
    """
    if not job.options.request or not len(job.current.waiting):
        return Reservation(job.place, ONE_SLOT) if job.place else None
    lacks = list(_lacks(job, workers, reserved))
    if not lacks or not all(any(lack) for _, lack in lacks):
        return None
    tried = job.reservation_wait.tried if job.reservation_wait else ()
    untried = [(worker, lack) for worker, lack in lacks if worker.name not in tried]
    worker, lack = min(untried or lacks, key=_distance)
    claim = worker.claim(job.options.request)
    needs_more_than_slots = lack.memory_bytes or lack.gpus
    return Reservation(worker.name, claim._replace(slots=0) if needs_more_than_slots else claim)


def add(reserved: Reserved, job: ScheduledSubjob, workers: Workers) -> int:
    """Add the job's reservation, if any, to `reserved`, and return its number of slots."""
    new = wanted(job, workers, reserved)
    if new is None:
        return 0
    reserved[new.worker] = reserved.get(new.worker, NOTHING).plus(new.claim)
    return new.claim.slots


def move_overdue(
    jobs: Iterable[ScheduledSubjob], workers: Workers, now: float, policy: Policy
) -> None:
    """Move each reservation whose wait is over to another worker. `jobs` is in fair-share order."""
    reserved: Reserved = {}
    for job in jobs:
        if job.options.request and (reservation := wanted(job, workers, reserved)):
            wait = job.reservation_wait = job.reservation_wait or ReservationWait(since=now)
            if now - wait.since >= policy.reservation_wait_s * 2**wait.moves:
                if reservation.worker in wait.tried:  # All workers have had their turn.
                    wait.tried.clear()
                wait.tried.add(reservation.worker)
                wait.moves += 1
                wait.since = now
        add(reserved, job, workers)


def _lacks(
    job: ScheduledSubjob, workers: Workers, reserved: Reserved
) -> Iterator[tuple[Worker, Claim]]:
    """Yield each usable worker with the resources that it lacks for a task of `job`."""
    for worker in capable(job, workers):
        if worker.takes_tasks:
            free = worker.free.minus(reserved.get(worker.name, NOTHING))
            yield worker, worker.claim(job.options.request).lacks(free)


def _distance(candidate: tuple[Worker, Claim]) -> tuple[int, int, int, str]:
    worker, lack = candidate
    return lack.gpus, lack.memory_bytes, lack.slots, worker.name
