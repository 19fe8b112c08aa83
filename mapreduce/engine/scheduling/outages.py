"""How long a job waits for the store before its interrupted attempts count as failures.

The scheduler learns of an outage only from the attempts that it interrupts. So for each job, an
outage lasts from the first such attempt until one of the job's tasks succeeds.

The time starts again after a change of master, and up to three times after ten minutes without an
interruption.
"""

from dataclasses import dataclass

from mapreduce.engine.scheduling.events import OutageKind
from mapreduce.engine.scheduling.policy import Policy

MAX_RECURRENCES = 3
"""How often the wait starts again although no task has succeeded.

A task that takes hours may meet several separate outages. But such a task may also fill the store
in each attempt, and then its job must end.
"""


@dataclass(slots=True)
class Outage:
    """An outage of the store, as one job has experienced it."""

    began_at: float
    seen_at: float
    """When the outage last interrupted an attempt."""
    recurrences: int = 0

    def record_interruption(self, now: float, policy: Policy) -> None:
        """Record an interrupted attempt, and restart the wait if the last was long ago."""
        if now - self.seen_at > policy.outage_wait_s and self.recurrences < MAX_RECURRENCES:
            self.recurrences += 1
            self.began_at = now
        self.seen_at = now

    def is_tolerated(self, kind: OutageKind, policy: Policy) -> bool:
        """Return whether the latest interruption is within the time for which the job waits."""
        limit_s = policy.full_store_wait_s if kind is OutageKind.FULL else policy.outage_wait_s
        return self.seen_at - self.began_at < limit_s

    def pause_s(self, policy: Policy) -> float:
        """Return the delay before the next attempt, which grows with the outage's duration."""
        return min(max(self.seen_at - self.began_at, policy.backoff_s), policy.max_outage_pause_s)
