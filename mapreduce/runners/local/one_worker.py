"""The scheduler of the inline and the local runner. This machine is its only worker."""

import math

from mapreduce.engine.scheduling.scheduler import Policy, Scheduler

WORKER = "local"


def scheduler() -> Scheduler:
    """It has no timeouts, because messages to this process's own children can't get lost."""
    return Scheduler(Policy(worker_timeout_s=math.inf, order_timeout_s=math.inf))
