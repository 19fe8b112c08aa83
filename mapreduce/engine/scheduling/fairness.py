"""Fair sharing between users and their jobs, which decides who gets the next free slot.

The user with the fewest slots comes first, regardless of their number of jobs, like the
pools of Hadoop's fair scheduler. Among that user's jobs, the job with the fewest slots
relative to its priority comes first, so a new short job gets a slot at once. Ties go to
a job that holds a slot between stages (see `held_slots`), then to whoever has waited longest.

A slot that changes jobs must start another process, which may load a model. So jobs that tie take
*turns* of several tasks (`Policy.turn_tasks`). A new job wins the next tie. Its second task
waits for the job's turn, because a stream of new jobs would otherwise starve the older jobs.

A job is skipped while all its tasks wait for a worker near their data (Zaharia et al.,
"Delay Scheduling", EuroSys 2010, section 3).
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from mapreduce.engine.scheduling import reservations
from mapreduce.engine.scheduling.stages import Person, ScheduledSubjob
from mapreduce.engine.scheduling.workers import Workers

MIN_PRIORITY = 1e-3
SHORT_S = 1.0
"""A stage's tasks are short if the latest took less than this, including its wait at the worker."""


def in_turn(jobs: Iterable[ScheduledSubjob]) -> list[ScheduledSubjob]:
    """Return the jobs that may take another slot, in fair-share order.

    A user's jobs that tie keep their order in `jobs`.
    """
    ready = [job for job in jobs if job.has_room]
    return _sorted(ready, {}) if len(ready) > 1 else ready


def reserving(
    jobs: list[ScheduledSubjob], workers: Workers, reserved: reservations.Reserved
) -> Iterator[ScheduledSubjob]:
    """Yield the sorted `jobs`, adding each job's reservation to `reserved` after its turn.

    Reserved slots are charged to the job's user, and the remaining jobs are sorted again.
    Otherwise that user's small tasks would use up the share, and the large task would starve.
    """
    reserved_slots: Counter[str] | None = None
    remaining = jobs[::-1]
    while remaining:
        job = remaining.pop()
        yield job
        if slots := reservations.add(reserved, job, workers):
            reserved_slots = reserved_slots or Counter()
            reserved_slots[job.person.name] += slots
            remaining = _sorted(remaining[::-1], reserved_slots)[::-1]


def _sorted(jobs: list[ScheduledSubjob], kept: Mapping[str, int]) -> list[ScheduledSubjob]:
    def rank(job: ScheduledSubjob) -> tuple[int, int, str, float, bool]:
        person = job.person
        slots = person.slots + kept.get(person.name, 0) if kept else person.slots
        return slots, -1 if person.places else person.served, person.name, share(job), not job.place

    return sorted(jobs, key=rank)


def not_prefetched(jobs: list[ScheduledSubjob], slots: int) -> Collection[ScheduledSubjob]:
    """Return the jobs that may only use idle slots, and may not queue tasks at busy workers.

    These are jobs with possibly long tasks, whose user already fills a fair share of the
    cluster's `slots` with such tasks. Prefetched tasks are counted as slots, so a user with
    short tasks seems to hold many. Without this rule another user's long tasks would queue
    between the short tasks, and end up in every slot.
    """
    if len(jobs) < 2 or (user_count := len({job.person for job in jobs})) < 2:
        return ()
    long_jobs = [job for job in jobs if not _has_short_tasks(job)]
    held: dict[Person, int] = {}
    for job in long_jobs:
        held[job.person] = held.get(job.person, 0) + job.maps.slots + job.reduces.slots
    return {job for job in long_jobs if held[job.person] * user_count >= slots}


def awaiting_turn(jobs: Collection[ScheduledSubjob], slots: int) -> Iterator[ScheduledSubjob]:
    """Yield the jobs that come after the first `slots` jobs with the same user and priority.

    These jobs may not queue tasks at busy workers, or the slots would cycle through all jobs.
    """
    ahead: Counter[tuple[Person, float]] = Counter()
    for job in jobs if len(jobs) > slots else ():
        if job.has_room and len(job.current.waiting) and not (job.place or job.options.request):
            ahead[job.person, job.options.priority] += 1
            if ahead[job.person, job.options.priority] > slots:
                yield job


def _has_short_tasks(job: ScheduledSubjob) -> bool:
    durations = job.current.durations
    return bool(durations) and durations[-1] < SHORT_S


def admitted(new: ScheduledSubjob, jobs: dict[str, ScheduledSubjob]) -> dict[str, ScheduledSubjob]:
    """Return `jobs` with `new` inserted near the front, so that it wins ties.

    Jobs that request resources and have no slot stay ahead of it, because a stream of new
    jobs could otherwise starve them.
    """
    large = {id: job for id, job in jobs.items() if job.options.request and not job.slots}
    return {**large, new.id: new, **jobs}


def share(job: ScheduledSubjob) -> float:
    """Return the job's slot count divided by its priority."""
    return job.slots / (job.options.priority or MIN_PRIORITY)
