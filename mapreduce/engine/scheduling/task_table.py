"""The scheduler's records of attempts, tasks and workers.

Plain data without policy: `mapreduce.engine.scheduling.scheduler` changes it, the policy modules
read it. Times are in seconds on the clock of the driver, which passes them in as `now`.
"""

import math
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from mapreduce.engine.scheduling.events import AttemptId, Locality, TaskId
from mapreduce.engine.scheduling.resources import NOTHING, ONE_SLOT, Capacity, Claim, Resources
from mapreduce.engine.scheduling.usage import Usage


class AttemptState(Enum):
    """The state of an attempt. The values appear in `--json` output and stored job histories."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    LOST = "lost"
    """The attempt lost its worker, its input or the store. A late result may still be used."""
    KILLED = "killed"
    RETURNED = "returned"
    """The worker handed the attempt back, so that the task can run elsewhere."""
    OUTPUT_LOST = "spoiled"
    """The attempt succeeded, but its output could not be read later."""


@dataclass(slots=True)
class Attempt:
    """The scheduler's record of one attempt.

    `began` and `ended` are event numbers, which order even events that have the same time.
    """

    id: AttemptId
    worker: str
    locality: Locality
    given_at: float
    began: int
    """The number of the event that started the attempt, or 0 if an earlier leader started it."""
    ended: int = 0
    ended_at: float | None = None
    state: AttemptState = AttemptState.RUNNING
    backup: bool = False
    early: bool = False
    """True for a reduce that was assigned before all maps were done."""
    progress: float = 0.0
    """The last reported progress, from 0 to 1."""
    progress_at: float = 0.0
    """When `progress` was reported."""
    waited_s: float = 0.0
    """How long the attempt has waited for rate limits."""
    claim: Claim = ONE_SLOT
    """The resources that the attempt occupies on its worker."""
    usage: Usage | None = None
    """The attempt's resource usage, as last reported by its worker."""


@dataclass(slots=True)
class Task:
    """One task: pending, running, or done. `winner` is the first attempt that succeeded."""

    id: TaskId
    nodes: tuple[str, ...]
    attempts: dict[int, Attempt] = field(default_factory=dict)
    """The task's attempts by number. Attempts of earlier leaders have lower numbers."""
    winner: Attempt | None = None
    result: Any = None
    failures: int = 0
    """The number of failed attempts. The job fails when this reaches `max_attempts`."""
    failed_on: tuple[str, ...] = ()
    """The workers of the failed attempts."""
    unread_on: tuple[str, ...] = ()
    """For a reduce task: the workers on which it could not read all its pieces."""
    interrupted_on: tuple[str, ...] = ()
    """The workers on which a store outage ended an attempt. They may be cut off from the store."""
    unread_by: tuple[str, ...] = ()
    """For a finished map task: the workers on which a reduce could not read its output."""
    unreachable_since: float = math.inf
    """For a finished map task: when a reduce first found that its output's nodes don't answer."""
    awaited_maps: frozenset[TaskId] = frozenset()
    """For a reduce task: the maps whose output was unreachable. Its success ends their outage."""
    losses: int = 0
    """The number of lost attempts. They are not counted as failures."""
    attempts_started: int = 0
    """The number of attempts started by this scheduler, not counting earlier leaders."""

    queue_number: int = 0
    """The task's sequence number in `PendingTasks`, or 0 if it is not queued."""
    waiting_since: float = 0.0
    hosts: tuple[str, ...] = ()
    """The hosts that store the task's data."""

    @property
    def may_decline_workers(self) -> bool:
        """Whether the task has had trouble on some worker, and so may wait for another."""
        return bool(self.failed_on or self.unread_on or self.interrupted_on)

    @property
    def running(self) -> list[Attempt]:
        return [a for a in self.attempts.values() if a.state is AttemptState.RUNNING]


@dataclass(slots=True)
class Worker:
    """The scheduler's record of one worker.

    `orphans` are unwanted attempts that the worker still runs. Each occupies a slot until the
    worker stops reporting it.
    """

    name: str
    node: str = ""
    host: str = ""
    slots: int = 0
    capacity: Capacity = field(default_factory=Capacity)
    claimed: Claim = NOTHING
    """The total resources that the worker's attempts occupy."""
    seen_at: float = 0.0
    strikes: int = 0
    """The number of consecutive heartbeats that the worker has missed."""
    draining: bool = False
    prefetch: int = 0
    """How many attempts may queue at the worker while all its slots are busy."""
    attempts: dict[AttemptId, Attempt] = field(default_factory=dict)
    orphans: frozenset[AttemptId] = frozenset()
    early: int = 0
    """How many reduces here began before their maps ended. Any such reduce disables prefetching."""
    idle_bucket: int | None = None
    """The idle slot count under which `Workers` indexes this worker, or None if it is not free."""

    @property
    def idle(self) -> int:
        """The number of idle slots. It is negative if attempts are queued at the worker."""
        return self.slots - self.claimed.slots - len(self.orphans)

    @property
    def free(self) -> Claim:
        """The slots, memory and GPUs that no attempt occupies."""
        return self.capacity.whole(self.slots - len(self.orphans)).minus(self.claimed)

    def claim(self, request: Resources) -> Claim:
        """Return the resources that a task with this request would occupy on this worker."""
        return self.capacity.claim(request, self.slots)

    @property
    def takes_tasks(self) -> bool:
        """Whether the worker is neither draining nor late with a heartbeat."""
        return not self.draining and not self.strikes

    @property
    def is_free(self) -> bool:
        """Whether the worker can accept another attempt, to run or to queue."""
        if not self.takes_tasks:
            return False
        return self.idle + (0 if self.early else self.prefetch) > 0
