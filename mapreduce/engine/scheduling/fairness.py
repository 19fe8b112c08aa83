"""Fair sharing, by person and then by job: which job gets the next free slot.

The person with the fewest slots comes first, however many jobs each has (as the pools of Hadoop's
fair scheduler). Of that person's jobs, the one with the fewest slots for its priority comes first,
so a new short job gets its share at once. Among equals, a job that has a kept place (`places`)
comes first, then whoever has waited longest for a slot. A job whose tasks all wait for a worker
near their data is passed over (Zaharia et al., "Delay Scheduling", EuroSys 2010, section 3).
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from mapreduce.engine.scheduling import reservations
from mapreduce.engine.scheduling.stages import Person, ScheduledSubjob
from mapreduce.engine.scheduling.workers import Workers

LEAST_PRIORITY = 1e-3
SHORT_S = 1.0
"""A stage whose last task took less, with its wait at the worker, has short tasks."""


def in_turn(jobs: Iterable[ScheduledSubjob]) -> list[ScheduledSubjob]:
    """The jobs that may have another slot, in the order in which they should get one. Equal jobs of
    a person keep the order that they have in `jobs`."""
    ready = [job for job in jobs if job.has_room]
    return _sorted(ready, {}) if len(ready) > 1 else ready


def reserving(
    jobs: list[ScheduledSubjob], workers: Workers, reserved: reservations.Reserved
) -> Iterator[ScheduledSubjob]:
    """`jobs`, which are in turn. What each one keeps free is added to `reserved` before the next.

    These slots count for the job's person from then on. Otherwise that person's small tasks would
    use up the share, and the large one would never have its turn.
    """
    kept: Counter[str] | None = None
    left = jobs[::-1]
    while left:
        job = left.pop()
        yield job
        if slots := reservations.add(reserved, job, workers):
            kept = kept or Counter()
            kept[job.person.name] += slots
            left = _sorted(left[::-1], kept)[::-1]


def _sorted(jobs: list[ScheduledSubjob], kept: Mapping[str, int]) -> list[ScheduledSubjob]:
    def rank(job: ScheduledSubjob) -> tuple[int, int, str, float, bool]:
        person = job.person
        slots = person.slots + kept.get(person.name, 0) if kept else person.slots
        return slots, -1 if person.places else person.served, person.name, share(job), not job.place

    return sorted(jobs, key=rank)


def not_prefetched(jobs: list[ScheduledSubjob], slots: int) -> Collection[ScheduledSubjob]:
    """Those of `jobs` that get only idle slots: their tasks may be long, and such tasks already
    take their person's share of all `slots`.

    Prefetched tasks count as slots, so a person with short tasks seems to have many. Without this
    rule the long tasks of another would queue between them, and end up in every slot.
    """
    if len(jobs) < 2 or (people := len({job.person for job in jobs})) < 2:
        return ()
    long = [job for job in jobs if not _has_short_tasks(job)]
    held: dict[Person, int] = {}
    for job in long:
        held[job.person] = held.get(job.person, 0) + job.maps.slots + job.reduces.slots
    return {job for job in long if held[job.person] * people >= slots}


def _has_short_tasks(job: ScheduledSubjob) -> bool:
    durations = job.current.durations
    return bool(durations) and durations[-1] < SHORT_S


def admitted(new: ScheduledSubjob, jobs: dict[str, ScheduledSubjob]) -> dict[str, ScheduledSubjob]:
    """`jobs` with a new one, which comes first among equals. It does not overtake a job with a
    request that has no slot: a stream of new jobs could keep that waiting for ever."""
    large = {id: job for id, job in jobs.items() if job.options.request and not job.slots}
    return {**large, new.id: new, **jobs}


def has_less(job: ScheduledSubjob, other: ScheduledSubjob) -> bool:
    """True if `job` is further below its share than `other`."""
    if job.person is other.person:
        return share(job) < share(other)
    return job.person.slots < other.person.slots


def share(job: ScheduledSubjob) -> float:
    """The job's slots divided by its priority."""
    return job.slots / (job.options.priority or LEAST_PRIORITY)
