"""Lets the tasks of a worker ask the leading master for the turns of their rate limits."""

import functools
import os
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from dynamo.errors import DynamoError, Unreachable
from mapreduce.engine.plan.task_errors import FinalError, TaskError

if TYPE_CHECKING:
    from mapreduce.cluster.connection import Connection

RETRY_S = 0.5


@dataclass(frozen=True)
class MastersTurns:
    """A picklable `Reserve`. Like the rest of a job, its calls wait while no master leads."""

    masters: tuple[str, ...]
    key: str
    cluster: str
    is_sandboxed: bool

    def __call__(self, name: str, interval_s: float, count: int) -> float:
        if self.is_sandboxed:
            raise FinalError("a RateLimit needs the network: use workers without a sandbox")
        while True:
            try:
                return _connection(self, os.getpid()).reserve_turns(name, interval_s, count)
            except Unreachable:
                time.sleep(RETRY_S)
            except DynamoError as error:  # No item may be rejected for this.
                raise TaskError(f"the master gives a RateLimit no turns: {error}") from error


@functools.cache
def _connection(turns: MastersTurns, pid: int) -> "Connection":
    """Return the connection of the process `pid`, because a forked process needs its own."""
    from mapreduce.cluster.connection import Connection  # few tasks need it

    return Connection(turns.masters, key=turns.key, cluster=turns.cluster)
