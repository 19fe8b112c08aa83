"""The scheduler of the inline and the local runner. This machine is its only worker."""

import math

from mapreduce.engine.scheduling.scheduler import Policy, Scheduler

WORKER = "local"


def scheduler() -> Scheduler:
    """Create a scheduler without timeouts, because messages to child processes can't be lost."""
    return Scheduler(Policy(worker_timeout_s=math.inf, order_timeout_s=math.inf))
