"""The scheduler's events (input) and actions (output).

`Scheduler.handle(event, now) -> list[Action]` is its only interface. Drivers (inline, local, the
zerorpc master, the test simulator) create the events and carry out the actions.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, Literal, NamedTuple

import msgspec

from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.engine.scheduling.usage import Usage


class TaskId(msgspec.Struct, frozen=True, array_like=True, order=True):
    """The identity of a task: its job, its stage, and its index in that stage."""

    job: str
    kind: Literal["map", "reduce"]
    index: int

    def __str__(self) -> str:
        return f"{self.kind}-{self.index:05d}"


class AttemptId(msgspec.Struct, frozen=True, array_like=True, order=True):
    """One attempt at a task. Numbers start at 1 and are never reused."""

    task: TaskId
    number: int

    def __str__(self) -> str:
        return f"{self.task}.{self.number}"


class Locality(StrEnum):
    """How near an attempt runs to its data."""

    NODE = "node"
    """The worker is attached to a store node that has the data."""
    HOST = "host"
    """The worker is on the same machine as a store node that has the data."""
    REMOTE = "remote"
    """The worker's machine has no replica, so the data crosses the network."""
    ANY = "any"
    """The task has no preferred location."""


class OutageKind(StrEnum):
    """Why the store could not serve an attempt."""

    UNAVAILABLE = "unavailable"
    """Too many nodes are down, unreachable or overloaded."""
    FULL = "full"
    """A node has reported that its disk accepts no writes."""


class JobState(StrEnum):
    """The state of a job. The last three states are final."""

    NEW = "new"
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    KILLED = "killed"

    @property
    def ended(self) -> bool:
        return self in (JobState.SUCCEEDED, JobState.FAILED, JobState.KILLED)


# Events ------------------------------------------------------------------------------------------


class Geography(NamedTuple):
    """Where the store's nodes and the task slots are."""

    hosts: Mapping[str, str]
    """The host in the address of each node."""
    domains: Mapping[str, tuple[str, str]]
    """`Policy.node_domains`. Nodes that have joined since the master started may be missing."""
    slots: Counter[str]
    """The number of task slots on each of the `hosts`."""


class Event(msgspec.Struct, frozen=True, tag=True):
    """The base class of the scheduler's inputs."""


class JobStarted(Event, frozen=True):
    """A job is ready to be scheduled.

    `map_nodes` and `reduce_nodes` list, for each task, the store nodes that hold its data.
    A task with an empty tuple may run anywhere. A job without reduce tasks ends after its maps.
    """

    job: str
    map_nodes: tuple[tuple[str, ...], ...]
    reduce_nodes: tuple[tuple[str, ...], ...]
    max_attempts: int = 4
    hosts: dict[str, str] = {}
    """The host of each store node, where known."""
    priority: float = 1.0
    """The job's weight among its user's jobs. Priority 2 gets twice the slots of priority 1."""
    max_running: int = 0
    """Limit on tasks that run at the same time; 0: no limit."""
    slow_start: float = 0.05
    """Reduces may start in otherwise idle slots when this fraction of the maps is done."""
    backups: bool = True
    """Whether slow tasks near the end of a stage get a backup attempt."""
    done: "tuple[AttemptWon, ...]" = ()
    """Tasks that finished under an earlier leader and need not run."""
    failed: "tuple[FailureCounted, ...]" = ()
    """The attempts that failed under an earlier leader."""
    first_attempt: int = 1
    """The number of the first attempt. Earlier leaders may have used lower numbers."""
    resumed: bool = False
    """True if attempts of an earlier leader may still run; their workers will report them."""
    workers: tuple[str, ...] = ()
    """The workers that may still run an earlier leader's attempts; empty if unknown."""
    paused: bool = False
    """If true, no task starts until `JobResumed` arrives."""
    pause_reason: str = ""
    """What the tasks of a job that starts paused wait for, or "" if the user has paused it."""
    group: str = ""
    """Jobs of one group, such as parallel steps of a run, share one priority and `max_running`."""
    request: Resources = Resources()
    """The CPUs, memory and GPUs that each task needs. By default a task takes one slot."""
    person: str = ""
    """The user whose fair share the job uses. All jobs without a user form one share."""
    is_followed: bool = False
    """Whether another job of the same group starts after this job."""
    checksum_of: Callable[[Any], int] | None = None
    """Returns the checksum of a task's result, or is None if the finished tasks are final.

    The maps' checksums must add up to the same sum as those of the reduces.
    """


class JobKilled(Event, frozen=True):
    """The user killed the job, or the run that it belongs to ends for another reason."""

    job: str
    by_user: bool = True


class TaskKilled(Event, frozen=True):
    """The user killed the task's running attempts. The task starts again."""

    task: TaskId


class JobPaused(Event, frozen=True):
    """The user paused the job: no further task starts, and running tasks continue."""

    job: str


class JobResumed(Event, frozen=True):
    """A paused job may start tasks again."""

    job: str
    by_user: bool = True
    """False if the job was waiting for its takeover to be stored."""


class BackupsForbidden(Event, frozen=True):
    """The job's tasks were seen to call external systems, so no more backups may start."""

    job: str


class WorkerReported(Event, frozen=True):
    """A worker has sent a heartbeat. Its first heartbeat registers it.

    `node` is the store node that the worker is attached to, or "". `running` lists the
    worker's current attempts.
    """

    worker: str
    node: str
    slots: int
    running: tuple[AttemptId, ...] = ()
    host: str = ""
    """The worker's machine, or "" if unknown."""
    draining: bool = False
    """If true, the worker accepts no further tasks."""
    progress: tuple[tuple[AttemptId, float], ...] = ()
    """Progress of running attempts, from 0 to 1, where known."""
    prefetch: int = 0
    """How many attempts may wait at the worker for a slot. It is above 0 while tasks are short."""
    complete: bool = True
    """False if the worker may still have results that it has reported only to an earlier leader."""
    capacity: Capacity = Capacity()
    usages: tuple[tuple[AttemptId, Usage], ...] = ()
    """The resource usage of running attempts. It is final if an attempt is then killed or lost."""
    waits: tuple[tuple[AttemptId, float], ...] = ()
    """The seconds for which running attempts have waited for rate limits."""


class WorkerLost(Event, frozen=True):
    """A worker has signed off or exited."""

    worker: str
    signed_off: bool = True
    """False if the worker's process ended without sending a final report."""
    hands_back: bool = False
    """Whether the worker shut down gracefully, so its attempts are returned rather than lost."""


class WorkerForgotten(Event, frozen=True):
    """A worker that is gone will not return, and need not be listed any more."""

    worker: str


class AttemptSucceeded(Event, frozen=True):
    """An attempt has finished successfully.

    The scheduler keeps `result` for the driver and never inspects it.
    """

    attempt: AttemptId
    worker: str
    result: Any = None
    usage: Usage | None = None


class AttemptFailed(Event, frozen=True):
    """An attempt has failed.

    `error` is a message for the user, with the traceback. `lost` names the map tasks whose
    output a reduce attempt could not read. Such an attempt is not counted as a failure.
    If `is_final`, the job fails without further attempts.
    """

    attempt: AttemptId
    worker: str
    error: str
    lost: tuple[TaskId, ...] = ()
    usage: Usage | None = None
    is_final: bool = False
    outage: OutageKind | None = None
    """Set if an outage of the store ended the attempt (see the module `outages`)."""


class AttemptReturned(Event, frozen=True):
    """A worker has handed back an attempt, which is neither a failure nor a loss.

    For example, a prefetched attempt would have waited too long for a slot. Its task is
    queued again.
    """

    attempt: AttemptId
    worker: str


class JobCommitted(Event, frozen=True):
    """The driver has made the job's output visible."""

    job: str


class CommitFailed(Event, frozen=True):
    """The driver could not make the job's output visible."""

    job: str
    error: str


class JournalFailed(Event, frozen=True):
    """The driver has permanently failed to write a task's result to the job's journal."""

    job: str
    error: str


class ProcessPaused(Event, frozen=True):
    """The driver's own process was paused for `seconds`.

    It could receive no reports in that time, so workers must not get strikes for the pause.
    """

    seconds: float


class Tick(Event, frozen=True):
    """Time has passed; drivers send it a few times a second."""


# Actions -----------------------------------------------------------------------------------------


class Action(msgspec.Struct, frozen=True, tag=True):
    """The base class of the scheduler's outputs, which the driver carries out."""


class RunAttempt(Action, frozen=True):
    """Start this attempt on this worker."""

    worker: str
    attempt: AttemptId
    locality: Locality
    failures: int = 0
    """How many times the task has failed before."""
    backup: bool = False
    """True if another attempt of the task is already running."""


class AttemptWon(Action, frozen=True, array_like=True, tag="won"):
    """This attempt completed its task. The driver records it for the next leader."""

    attempt: AttemptId
    worker: str
    locality: Locality
    result: Any


class FailureCounted(Action, frozen=True, array_like=True, tag="failed"):
    """An attempt's failure was counted against its task's limit.

    The driver records the failure in the journal for the next leader.
    """

    attempt: AttemptId
    worker: str


class OutputLost(Action, frozen=True, array_like=True, tag="lost"):
    """A finished task must run again. The driver records this for the next leader.

    Either the task is a map whose output was lost, or it is a reduce that may have read other
    output than that of the winning maps.
    """

    task: TaskId


class KillAttempt(Action, frozen=True):
    """Stop this attempt. No further event about it is needed."""

    worker: str
    attempt: AttemptId
    preempted_for: str | None = None
    """If the attempt is preempted for fair sharing, the user who receives its slot."""


class DiscardResult(Action, frozen=True):
    """Delete what this attempt stored: another attempt won, or its job ended without success."""

    attempt: AttemptId
    result: Any
    winner: AttemptWon | None = None
    """The task's winning attempt, if an earlier leader started it.

    The driver records the winner again before deleting. Otherwise a late journal entry from
    another leader could make the next leader choose the deleted result.
    """


class CommitJob(Action, frozen=True):
    """All tasks are done: make the output visible, then send `JobCommitted` or `CommitFailed`."""

    job: str


class JobEnded(Action, frozen=True):
    """The job has ended, so its intermediate data can be deleted.

    `error` is empty unless the job failed.
    """

    job: str
    state: JobState
    error: str = ""
