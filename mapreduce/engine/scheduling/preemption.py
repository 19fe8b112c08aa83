"""Preemption: taking slots back from a user who has more than their fair share.

Fair sharing only assigns slots that become free, which may take hours if tasks are long.
So a task that has waited for `Policy.preempt_after_s` replaces the youngest attempt of the
user with the most slots, as in Hadoop's fair scheduler. That user must be left with at
least as many slots as the waiting user, so two users never preempt each other back and
forth. No attempt is killed unless the waiting task can then start.

After a change of master, each waiting task waits the full `preempt_after_s` again.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from mapreduce.engine.scheduling import fairness, placement, reservations
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.stages import Person, ScheduledSubjob
from mapreduce.engine.scheduling.task_table import Attempt, Task, Worker
from mapreduce.engine.scheduling.workers import Workers


class Preemption(NamedTuple):
    """A decision to kill `victims` on `worker`, and to start `task` of `job` there."""

    job: ScheduledSubjob
    task: Task
    worker: Worker
    victims: list[Attempt]


def choose(
    jobs: Mapping[str, ScheduledSubjob], workers: Workers, now: float, policy: Policy
) -> Preemption | None:
    """Return the next preemption among the running `jobs`, or None."""
    max_slots = max((job.person.slots for job in jobs.values()), default=0)
    for job in fairness.in_turn(job for job in jobs.values() if job.person.slots + 2 <= max_slots):
        for task in job.current.waiting.for_any_worker(now, placement.LOOKAHEAD):
            if now - task.waiting_since < policy.preempt_after_s:
                continue
            usable = (
                worker
                for worker in reservations.capable(job, workers)
                if worker.takes_tasks
                and not placement.avoids_worker(job, task, worker, workers, now, policy)
            )
            if possible := list(_possible(job, task, usable, jobs)):
                return max(possible, key=lambda option: _preference(option.victims[-1], jobs))
    return None


def _possible(
    job: ScheduledSubjob, task: Task, workers: Iterable[Worker], jobs: Mapping[str, ScheduledSubjob]
) -> Iterator[Preemption]:
    for worker in workers:
        # Skip workers with prefetched tasks: their tasks are short, so a slot is free soon.
        if worker.idle >= 0 and (victims := _victims(job, worker, jobs)):
            yield Preemption(job, task, worker, victims)


def _victims(
    job: ScheduledSubjob, worker: Worker, jobs: Mapping[str, ScheduledSubjob]
) -> list[Attempt]:
    """Return the attempts to kill so that a task of `job` fits on `worker`.

    The list is empty if fair sharing does not allow killing enough attempts.
    """
    claim = worker.claim(job.options.request)
    free = worker.free
    min_slots = job.person.slots + claim.slots
    victims: list[Attempt] = []
    taken: Counter[Person] = Counter()
    attempts = sorted(worker.attempts.values(), key=lambda running: _preference(running, jobs))
    for attempt in reversed(attempts):
        person = jobs[attempt.id.task.job].person
        keeps_enough = person.slots - taken[person] - attempt.claim.slots >= min_slots
        if keeps_enough and claim.lacks(free.plus(attempt.claim)) != claim.lacks(free):
            victims.append(attempt)
            taken[person] += attempt.claim.slots
            free = free.plus(attempt.claim)
    if not claim.fits(free):
        return []
    for attempt in list(victims):  # Spare any victim that later victims made unnecessary.
        if claim.fits(free.minus(attempt.claim)):
            victims.remove(attempt)
            free = free.minus(attempt.claim)
    return victims


def _preference(attempt: Attempt, jobs: Mapping[str, ScheduledSubjob]) -> tuple[int, int, float]:
    """Return a sort key that is highest for the youngest attempt of the user with most slots.

    Attempts of an earlier leader have no known start, so the least progress ranks highest.
    """
    slots = jobs[attempt.id.task.job].person.slots
    return slots, attempt.began, 0.0 if attempt.began else -attempt.progress
