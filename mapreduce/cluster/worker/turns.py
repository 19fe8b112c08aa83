"""Asks the leading master for the turns of a rate limit."""

import functools
import os
from dataclasses import dataclass
from typing import TYPE_CHECKING

from mapreduce.engine.plan.task_errors import FinalError

if TYPE_CHECKING:
    from mapreduce.cluster.connection import Connection


@dataclass(frozen=True)
class MastersTurns:
    """A picklable `Reserve`."""

    masters: tuple[str, ...]
    key: str
    cluster: str
    is_sandboxed: bool = False

    def __call__(self, name: str, interval_s: float, count: int) -> float:
        if self.is_sandboxed:
            raise FinalError("a RateLimit needs the network: use workers without a sandbox")
        return _connection(self, os.getpid()).reserve_turns(name, interval_s, count)


@functools.cache
def _connection(turns: MastersTurns, pid: int) -> "Connection":
    """Return the connection of the process `pid`, because a forked process needs its own."""
    from mapreduce.cluster.connection import Connection  # few tasks need it

    return Connection(turns.masters, key=turns.key, cluster=turns.cluster)
