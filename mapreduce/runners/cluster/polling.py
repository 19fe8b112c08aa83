"""Waits for a job on a cluster, even while no master answers."""

from collections.abc import Callable, Iterator

from mapreduce.cluster.connection import Record
from mapreduce.runners.cluster import outages
from mapreduce.scheduling.events import JobState


def records(
    name: str, ask: Callable[[], Record], gives_up: outages.GivesUp = outages.never
) -> Iterator[Record]:
    """Call `ask` repeatedly until the job `name` has ended, and yield the records.

    `ask` should itself wait for the job's end for a short time, as `Connection.await_job` does.
    Raises `Unreachable` as `outages.about_job` does.
    """
    while True:
        record = outages.about_job(name, ask, gives_up)
        yield record
        if JobState(record["state"]).ended:
            return
