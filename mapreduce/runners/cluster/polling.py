"""Waits for a job on a cluster, even while no master answers."""

import time
from collections.abc import Callable, Iterator

from dynamo.errors import Unreachable
from mapreduce.cluster.connection import Record
from mapreduce.scheduling.events import JobState

ASK_AGAIN_S = 0.1
PATIENCE_S = 10.0
"""How long to wait for an answer from any master. The election of a new leader takes a few
seconds."""


def records(ask: Callable[[], Record]) -> Iterator[Record]:
    """Call `ask` repeatedly until the job has ended, and yield the records.

    `ask` should itself wait for the job's end for a short time, as `Connection.await_job` does.
    Raises `Unreachable` if no master has answered for `PATIENCE_S`.
    """
    answered_at = time.monotonic()
    while True:
        try:
            record = ask()
        except Unreachable:
            if time.monotonic() - answered_at > PATIENCE_S:
                raise
            time.sleep(ASK_AGAIN_S)
        else:
            answered_at = time.monotonic()
            yield record
            if JobState(record["state"]).ended:
                return
