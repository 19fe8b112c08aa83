"""The scheduler's events (input) and actions (output).

`Scheduler.handle(event, now) -> list[Action]` is its only interface. Drivers (inline, local, the
zerorpc master, the test simulator) create the events and carry out the actions.
"""

from enum import StrEnum
from typing import Any, Literal

import msgspec

from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.engine.scheduling.usage import Usage


class TaskId(msgspec.Struct, frozen=True, array_like=True, order=True):
    """The `index`-th map or reduce task of the run `job`."""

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
    """Neither: the data crosses the network."""
    ANY = "any"
    """The task has no preferred location."""


class JobState(StrEnum):
    NEW = "new"
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    KILLED = "killed"

    @property
    def ended(self) -> bool:
        return self in (JobState.SUCCEEDED, JobState.FAILED, JobState.KILLED)


# Events ------------------------------------------------------------------------------------------


class Event(msgspec.Struct, frozen=True, tag=True):
    """Something that happened."""


class JobStarted(Event, frozen=True):
    """Run a job. `map_nodes` and `reduce_nodes` list, for each task, the store nodes with its data.

    A task with an empty tuple may run anywhere. A job without reduce tasks ends after its maps.
    """

    job: str
    map_nodes: tuple[tuple[str, ...], ...]
    reduce_nodes: tuple[tuple[str, ...], ...]
    max_attempts: int = 4
    hosts: dict[str, str] = {}
    """Node -> its machine, where known."""
    priority: float = 1.0
    """Weight among the jobs of its person: with 2 it gets twice the slots of a job with 1."""
    max_running: int = 0
    """Limit on tasks that run at the same time; 0: no limit."""
    slow_start: float = 0.05
    """Reduces may start in otherwise idle slots when this fraction of the maps is done."""
    backups: bool = True
    """True: slow tasks near the end of a stage get a second attempt, and the first to end wins."""
    done: "tuple[AttemptWon, ...]" = ()
    """Tasks that finished under an earlier leader and need not run."""
    failed: "tuple[FailureCounted, ...]" = ()
    """Failures under an earlier leader."""
    first_attempt: int = 1
    """The number of the first attempt. Earlier leaders may have used lower numbers."""
    resumed: bool = False
    """True if attempts of an earlier leader may still run; their workers will report them."""
    workers: tuple[str, ...] = ()
    """The workers that may run such attempts; empty if they are not known."""
    paused: bool = False
    """True: no task starts before `JobResumed`."""
    group: str = ""
    """Jobs of one group, such as parallel steps of a run, share one priority and `max_running`."""
    request: Resources = Resources()
    """What each of its tasks needs, if that is more than one slot."""
    person: str = ""
    """Whose share of the slots it uses. All jobs without a person have one share."""
    is_followed: bool = False
    """True if another job of its group starts after it."""
    maps_vary: bool = False
    """True if two attempts of a map may differ, so that all reduces must use the same one."""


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
    """The user resumed a paused job."""

    job: str


class BackupsForbidden(Event, frozen=True):
    """The job's tasks have turned out to call other systems: none gets a backup from now on."""

    job: str


class WorkerReported(Event, frozen=True):
    """A heartbeat of a worker, the first at its start. `node` is the store node it is attached to,
    or "". `running` lists the attempts it has."""

    worker: str
    node: str
    slots: int
    running: tuple[AttemptId, ...] = ()
    host: str = ""
    """The worker's machine, or "" if unknown."""
    draining: bool = False
    """True: assign no further tasks to it."""
    progress: tuple[tuple[AttemptId, float], ...] = ()
    """Progress of running attempts, from 0 to 1, where known."""
    prefetch: int = 0
    """How many attempts may wait at the worker for a slot. It is above 0 while tasks are short."""
    complete: bool = True
    """False if the worker may still have results that it has reported only to an earlier leader."""
    capacity: Capacity = Capacity()
    usages: tuple[tuple[AttemptId, Usage], ...] = ()
    """What running attempts have used so far. Of one that is killed or lost, no more is known."""


class WorkerLost(Event, frozen=True):
    """A worker has signed off or exited."""

    worker: str
    signed_off: bool = True
    """False if its process has ended without a last report."""
    hands_back: bool = False
    """True if it was stopped in good order: its attempts count as returned, not as lost."""


class WorkerForgotten(Event, frozen=True):
    """A worker that is gone will not return, and need not be listed any more."""

    worker: str


class AttemptSucceeded(Event, frozen=True):
    """An attempt has finished. The scheduler keeps `result` until the job ends, and never reads
    it."""

    attempt: AttemptId
    worker: str
    result: Any = None
    usage: Usage | None = None


class AttemptFailed(Event, frozen=True):
    """An attempt has failed. `error` is a text for people, with the user's traceback. `lost` names
    map tasks whose output this reduce attempt could not read; then the attempt does not count as a
    failure of its task."""

    attempt: AttemptId
    worker: str
    error: str
    lost: tuple[TaskId, ...] = ()
    usage: Usage | None = None


class AttemptReturned(Event, frozen=True):
    """A worker returned an attempt, such as a prefetched one that would have waited too long for a
    slot. Its task may run elsewhere, and nothing is counted."""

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
    """The driver can never record one of the job's results for the next leader."""

    job: str
    error: str


class ProcessPaused(Event, frozen=True):
    """The driver's own process was paused for `seconds` and received no reports in that time. The
    pause must not count as silence of workers."""

    seconds: float


class Tick(Event, frozen=True):
    """Time has passed; drivers send it a few times a second."""


# Actions -----------------------------------------------------------------------------------------


class Action(msgspec.Struct, frozen=True, tag=True):
    """Something for the driver to do."""


class RunAttempt(Action, frozen=True):
    """Start this attempt on this worker."""

    worker: str
    attempt: AttemptId
    locality: Locality
    failures: int = 0
    """Earlier failures of the task."""
    backup: bool = False
    """True if another attempt of the task is already running."""


class AttemptWon(Action, frozen=True, array_like=True, tag="won"):
    """This attempt completed its task. The driver records it for the next leader."""

    attempt: AttemptId
    worker: str
    locality: Locality
    result: Any


class FailureCounted(Action, frozen=True, array_like=True, tag="failed"):
    """The attempt failed, which counts against its task. The driver records it for the next
    leader."""

    attempt: AttemptId
    worker: str


class OutputLost(Action, frozen=True, array_like=True, tag="lost"):
    """The task runs again: a map's output is lost, or a reduce has used such output of a map that
    varies. The driver records it for the next leader."""

    task: TaskId


class KillAttempt(Action, frozen=True):
    """Stop this attempt. No further event about it is needed."""

    worker: str
    attempt: AttemptId
    preempted_for: str | None = None
    """The person who gets its slot, if it is taken back from someone above their share."""


class DiscardResult(Action, frozen=True):
    """Delete what this attempt stored: another attempt won, or its job ended without success."""

    attempt: AttemptId
    result: Any
    winner: AttemptWon | None = None
    """The winner that an earlier leader has chosen. The driver records it again before it deletes:
    if another leader's entry for this task arrives late, the next leader must not follow that."""


class CommitJob(Action, frozen=True):
    """All tasks are done: make the output visible, then send `JobCommitted` or `CommitFailed`."""

    job: str


class JobEnded(Action, frozen=True):
    """The job has ended, and its intermediate data can be deleted. `error` is "" unless it
    failed."""

    job: str
    state: JobState
    error: str = ""
