"""The scheduler's state of a job and its two stages: which tasks are pending, running or done.

Counts are updated with each change, so that no query iterates over all tasks.
"""

from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from mapreduce.engine.scheduling.events import (
    AttemptId,
    DiscardResult,
    JobStarted,
    JobState,
    OutageKind,
    TaskId,
)
from mapreduce.engine.scheduling.outages import Outage
from mapreduce.engine.scheduling.pending_tasks import PendingTasks
from mapreduce.engine.scheduling.task_table import Attempt, AttemptState, Task

RECENT_TASKS = 200
"""How many of the last finished tasks are used to estimate durations and rates."""

LATEST = 500
"""How many recently ended attempts each stage keeps for `StatusViews.latest_tasks`."""


class Backoff(NamedTuple):
    """The pause before a task's next attempt."""

    ends_at: float
    outage: OutageKind | None
    """The store outage that caused the pause, or None if the task has failed."""


@dataclass(slots=True)
class ReservationWait:
    """A job's wait for the resources that it has reserved (see `reservations`)."""

    since: float
    """When the reservation was made or last moved."""
    moves: int = 0
    tried: set[str] = field(default_factory=set)
    """The workers from which the reservation has moved away."""


class Stage:
    """The map or the reduce tasks of a job."""

    def __init__(
        self, job: str, kind: Literal["map", "reduce"], nodes: tuple[tuple[str, ...], ...]
    ) -> None:
        self.kind = kind
        self.tasks = [Task(TaskId(job, kind, i), near) for i, near in enumerate(nodes)]
        self.waiting = PendingTasks()
        self.backing_off: dict[int, Backoff] = {}
        """The pauses of the tasks that will be retried, by task index."""
        self.running: dict[AttemptId, Attempt] = {}
        self.slots = 0
        """How many slots the running attempts take."""
        self.running_tasks = 0
        """How many tasks run. With backups this is less than the number of attempts."""
        self.done = 0
        self.restored = 0
        """How many tasks were done before this scheduler got the job."""
        self.started_at: float | None = None
        self.ended_at: float | None = None
        self.ended: Counter[AttemptState] = Counter()
        """The number of ended attempts in each state."""
        self.preempted = 0
        """How many attempts were killed to give another user their fair share."""
        self.localities: Counter[str] = Counter()
        """The number of winning attempts at each level of data locality."""
        self.durations: deque[float] = deque(maxlen=RECENT_TASKS)
        """Durations of the last winning attempts, in seconds."""
        self.completion_times: deque[float] = deque(maxlen=RECENT_TASKS)
        self.latest: deque[Attempt] = deque(maxlen=LATEST)
        """The last attempts that have ended."""
        self.advanced_at: float | None = None
        """When a task last finished or reported more progress than before."""
        self.longest_stall_s = 0.0
        """The longest time that has passed before such an advance."""

    @property
    def complete(self) -> bool:
        return self.done == len(self.tasks)

    @property
    def has_unstarted(self) -> bool:
        """True if a task is pending or backing off."""
        return bool(len(self.waiting) or self.backing_off)

    def stalled_s(self, now: float) -> float:
        """Return for how long no task has finished or advanced."""
        since = self.started_at if self.advanced_at is None else self.advanced_at
        return 0.0 if since is None else now - since

    def record_advance(self, now: float) -> None:
        self.longest_stall_s = max(self.longest_stall_s, self.stalled_s(now))
        self.advanced_at = now

    def clear(self) -> None:
        """Drop all pending tasks, as the job has ended."""
        self.waiting = PendingTasks()
        self.backing_off.clear()

    def unqueue(self, task: Task) -> None:
        """Remove `task` from the tasks that are pending or backing off."""
        self.waiting.remove(task)
        self.backing_off.pop(task.id.index, None)

    def begin(self, task: Task, attempt: Attempt) -> None:
        self.unqueue(task)
        if not task.running:
            self.running_tasks += 1
        task.attempts[attempt.id.number] = attempt
        self.running[attempt.id] = attempt
        self.slots += attempt.claim.slots

    def end(self, attempt: Attempt, state: AttemptState) -> None:
        """End `attempt` in `state`, or change the state of an attempt that has ended."""
        task = self.tasks[attempt.id.task.index]
        before = attempt.state
        attempt.state = state
        self.ended[state] += 1
        if before is not AttemptState.RUNNING:
            self.ended[before] -= 1
            return
        del self.running[attempt.id]
        self.slots -= attempt.claim.slots
        self.latest.append(attempt)
        if not task.running:
            self.running_tasks -= 1

    def win(self, task: Task, attempt: Attempt, result: Any) -> None:
        self.unqueue(task)
        task.winner = attempt
        task.result = result
        self.done += 1
        self.localities[attempt.locality.value] += 1

    def lose_output(self, task: Task) -> None:
        """Count the finished `task` as not done, because its output is lost."""
        if task.winner:
            self.end(task.winner, AttemptState.OUTPUT_LOST)
            self.localities[task.winner.locality.value] -= 1
            self.done -= 1
            self.ended_at = None
        task.winner = None
        task.result = None


@dataclass(slots=True, eq=False)
class Person:
    """A user who runs jobs. Each user is entitled to an equal share of the slots."""

    name: str
    slots: int = 0
    """The number of slots that this user's attempts occupy."""
    served: int = 0
    """The sequence number of the assignment that ended this user's latest turn. It breaks ties."""
    places: int = 0
    """How many of this user's jobs hold a slot between stages (see the module `held_slots`)."""


@dataclass(slots=True, eq=False)
class GroupUsage:
    """The slots that the running jobs of a group occupy. A group may have hundreds of jobs."""

    slots: int = 0


@dataclass(slots=True, eq=False)
class ScheduledSubjob:
    """The scheduler's state for one subjob. The rest of this package calls it a job."""

    id: str
    options: JobStarted
    """The event that started the job, which contains its priority, limits and other options."""
    person: Person
    maps: Stage
    reduces: Stage
    started_at: float
    is_recovering: bool = False
    """Whether a new leader is waiting for workers to report attempts before it assigns tasks."""
    awaited_workers: set[str] = field(default_factory=set)
    """The workers that have not yet reported their attempts to the new leader, where known."""
    paused: bool = False
    state: JobState = JobState.RUNNING
    committing: bool = False
    kill_wanted: bool = False
    """Whether a kill arrived during the commit. It takes effect only if the commit fails."""
    error: str = ""
    first_error: str = ""
    """The error of the first failed attempt, with its task and worker."""
    ended_at: float | None = None
    backups_started: int = 0
    superseded: list[DiscardResult] = field(default_factory=list)
    """The results of reduces that had to run again.

    The results are deleted only when the job ends. Until then, a worker may report such a result
    again to a later leader, which would accept it.
    """
    failed_on: dict[str, set[TaskId]] = field(default_factory=dict)
    """Worker -> the tasks that failed on it."""
    excluded: dict[str, None] = field(default_factory=dict)
    """The workers that get no more tasks of this job, oldest exclusion first."""
    siblings: "list[ScheduledSubjob]" = field(default_factory=list, repr=False)
    """The other running jobs of the same group, such as parallel steps of one run."""
    group_usage: GroupUsage = field(default_factory=GroupUsage)
    """The same object in the job and in all its `siblings`."""
    place: str = ""
    """The worker on which a slot is held for the job's next stage, or "" (see `held_slots`)."""
    turn_s: float = 0.0
    """How long the job may run while it keeps winning ties, or 0.0 until an attempt has ended."""
    used_s: float = 0.0
    """How long the job has run in its current turn, up to the time `used_until`."""
    used_until: float = 0.0
    outage: Outage | None = None
    """The store outage that has interrupted attempts since a task last succeeded."""
    reservation_wait: ReservationWait | None = None

    @classmethod
    def from_event(cls, event: JobStarted, person: Person, now: float) -> "ScheduledSubjob":
        maps = Stage(event.job, "map", event.map_nodes)
        reduces = Stage(event.job, "reduce", event.reduce_nodes)
        return cls(event.job, event, person, maps, reduces, now, paused=event.paused)

    @property
    def group(self) -> str:
        return self.options.group or self.id

    @property
    def stages(self) -> tuple[Stage, Stage]:
        return self.maps, self.reduces

    @property
    def current(self) -> Stage:
        """The map stage until it is complete, and then the reduce stage."""
        return self.reduces if self.maps.complete else self.maps

    @property
    def slots(self) -> int:
        """The number of slots occupied by all jobs of this job's group."""
        return self.group_usage.slots

    @property
    def running(self) -> int:
        """The number of running attempts in all jobs of this job's group."""
        running = len(self.maps.running) + len(self.reduces.running)
        for sibling in self.siblings:
            running += len(sibling.maps.running) + len(sibling.reduces.running)
        return running

    @property
    def has_room(self) -> bool:
        """Whether the job may start another attempt."""
        if self.paused or self.is_recovering:
            return False
        limit = self.options.max_running
        return not limit or self.running < limit

    @property
    def early_reduces(self) -> Iterator[Attempt]:
        """Running reduces that still wait for maps."""
        if not self.maps.complete:
            for attempt in self.reduces.running.values():
                if attempt.early:
                    yield attempt

    def outdated_reduces(self) -> list[Task]:
        """Return the reduces that may have read other output than that of the winning maps.

        All tasks must be done. Usually the checksums show that there is no such reduce.
        """
        checksum_of = self.options.checksum_of
        if checksum_of is None or not self.reduces.tasks:
            return []
        written, read = (sum(checksum_of(t.result) for t in stage.tasks) for stage in self.stages)
        if written == read:
            return []
        # A reduce that began once the last map had ended was given the winners' pieces. An earlier
        # leader's attempts have the step 0, and nothing is known about their order.
        ended = max([1, *(task.winner.ended for task in self.maps.tasks if task.winner)])
        tasks = self.reduces.tasks
        return [task for task in tasks if task.winner and task.winner.began < ended] or tasks

    def stage(self, kind: str) -> Stage:
        return self.maps if kind == "map" else self.reduces

    def task(self, task: TaskId) -> Task | None:
        tasks = self.stage(task.kind).tasks
        return tasks[task.index] if 0 <= task.index < len(tasks) else None
