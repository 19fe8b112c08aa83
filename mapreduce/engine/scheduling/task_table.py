"""The scheduler's records of attempts, tasks and workers.

Plain data without policy: `mapreduce.engine.scheduling.scheduler` changes it, the policy modules
read it. Times are in seconds on the clock of the driver, which passes them in as `now`.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from mapreduce.engine.scheduling.events import AttemptId, Locality, TaskId
from mapreduce.engine.scheduling.resources import NOTHING, ONE_SLOT, Capacity, Claim, Resources
from mapreduce.engine.scheduling.usage import Usage


class AttemptState(Enum):
    """The values are part of `--json` output and of the stored job history."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    LOST = "lost"
    """Its worker is gone or does not know it. If its result still arrives, it may be used."""
    KILLED = "killed"
    RETURNED = "returned"
    """Its worker returned it before it began."""
    OUTPUT_LOST = "spoiled"
    """It succeeded, but its output could not be read later."""


@dataclass(slots=True)
class Attempt:
    """One attempt. `began` and `ended` are event numbers of the scheduler: they order events that
    have the same time."""

    id: AttemptId
    worker: str
    locality: Locality
    given_at: float
    began: int
    """0 if an earlier leader started the attempt."""
    ended: int = 0
    ended_at: float | None = None
    state: AttemptState = AttemptState.RUNNING
    backup: bool = False
    early: bool = False
    """True for a reduce that was assigned before all maps were done."""
    progress: float = 0.0
    """From 0 to 1, as last reported."""
    progress_at: float = 0.0
    """When `progress` was reported."""
    claim: Claim = ONE_SLOT
    """What it takes of its worker."""
    usage: Usage | None = None
    """As its worker has last reported."""


@dataclass(slots=True)
class Task:
    """One task: pending, running, or done. `winner` is the first attempt that succeeded."""

    id: TaskId
    nodes: tuple[str, ...]
    attempts: dict[int, Attempt] = field(default_factory=dict)
    """By number. Attempts of earlier leaders have lower numbers than those of this scheduler."""
    winner: Attempt | None = None
    result: Any = None
    failures: int = 0
    """Failed attempts. The job fails when they reach its `max_attempts`."""
    failed_on: tuple[str, ...] = ()
    """The workers of the failed attempts."""
    unread_on: tuple[str, ...] = ()
    """For a reduce task: the workers on which it could not read all its pieces."""
    unread_by: tuple[str, ...] = ()
    """For a finished map task: the workers on which a reduce could not read its output."""
    losses: int = 0
    """Attempts that were lost, which are not failures."""
    attempts_started: int = 0
    """Attempts that this scheduler has started."""

    queue_number: int = 0
    """Its number among the pending tasks (`mapreduce.engine.scheduling.pending_tasks`); 0: not
    pending."""
    waiting_since: float = 0.0
    hosts: tuple[str, ...] = ()
    """The machines with its data, on which it may run from `host_from` on."""
    host_from: float = 0.0

    @property
    def running(self) -> list[Attempt]:
        return [a for a in self.attempts.values() if a.state is AttemptState.RUNNING]


@dataclass(slots=True)
class Worker:
    """A worker. `orphans` are attempts that it still runs but should not: each takes a slot until
    the worker no longer reports it."""

    name: str
    node: str = ""
    host: str = ""
    slots: int = 0
    capacity: Capacity = field(default_factory=Capacity)
    claimed: Claim = NOTHING
    """The sum of the claims of its attempts."""
    seen_at: float = 0.0
    strikes: int = 0
    """How many reports in a row it has missed."""
    draining: bool = False
    prefetch: int = 0
    """How many attempts may wait there in addition to those in its slots."""
    attempts: dict[AttemptId, Attempt] = field(default_factory=dict)
    orphans: frozenset[AttemptId] = frozenset()
    early: int = 0
    """How many of its attempts are early reduces. While there are any, it prefetches nothing."""
    idle_bucket: int | None = None
    """Its key in the index of free workers by idle slots
    (`mapreduce.engine.scheduling.workers`)."""

    @property
    def idle(self) -> int:
        """Its slots minus those of its attempts. Negative if attempts wait there."""
        return self.slots - self.claimed.slots - len(self.orphans)

    @property
    def free(self) -> Claim:
        """What its attempts leave."""
        return self.capacity.whole(self.slots - len(self.orphans)).minus(self.claimed)

    def claim(self, request: Resources) -> Claim:
        """What a task with this request takes here."""
        return self.capacity.claim(request, self.slots)

    @property
    def takes_tasks(self) -> bool:
        """True unless it drains or has a strike."""
        return not self.draining and not self.strikes

    @property
    def is_free(self) -> bool:
        """True if it may get another attempt."""
        if not self.takes_tasks:
            return False
        return self.idle + (0 if self.early else self.prefetch) > 0
