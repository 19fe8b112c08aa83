"""Weighted fair sharing: which job gets the next free slot.

The job with the fewest slots for its priority comes first, so a new short job gets its share at
once. Among equals the job that has waited longest for a slot comes first. A job whose tasks all
wait for a worker near their data is passed over (Zaharia et al., "Delay Scheduling", EuroSys 2010,
section 3).
"""

from collections.abc import Iterable

from mapreduce.scheduling.stages import Job

LEAST_PRIORITY = 1e-3


def in_turn(jobs: Iterable[Job]) -> list[Job]:
    """The jobs that may have another slot, in the order in which they should get one. Equals keep
    the order that they have in `jobs`."""
    return sorted((job for job in jobs if job.has_room), key=share)


def admitted(new: Job, jobs: dict[str, Job]) -> dict[str, Job]:
    """`jobs` with a new one, which comes first among equals. It does not overtake a job with a
    request that has no slot: a stream of new jobs could keep that waiting for ever."""
    large = {id: job for id, job in jobs.items() if job.options.request and not job.slots}
    return {**large, new.id: new, **jobs}


def share(job: Job) -> float:
    """The job's slots divided by its priority."""
    return job.slots / (job.options.priority or LEAST_PRIORITY)
