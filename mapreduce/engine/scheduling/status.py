"""The status of jobs, tasks and workers: read-only copies of the scheduler's tables."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from mapreduce.engine.scheduling import fairness, reservations
from mapreduce.engine.scheduling.events import AttemptId, Geography, JobState, Locality, TaskId
from mapreduce.engine.scheduling.held_slots import Places
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.resources import NOTHING, Capacity
from mapreduce.engine.scheduling.stages import Backoff, Person, ScheduledSubjob, Stage
from mapreduce.engine.scheduling.task_table import Attempt, AttemptState, Task, Worker
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.engine.scheduling.workers import Workers

RATE_WINDOW_S = 10.0
"""The period over which a stage's task completion rate is measured."""
MAX_USERS_NAMED = 3
"""How many of the users who occupy slots are named in the status of a waiting job."""


class StageStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The numbers of map or of reduce tasks in each state, and their times in seconds."""

    total: int = 0
    waiting: int = 0
    running: int = 0
    done: int = 0
    failed_attempts: int = 0
    """Attempts that ended with an error."""
    lost_attempts: int = 0
    """Attempts that lost their worker, their input or output, or access to the store."""
    preempted_attempts: int = 0
    """Attempts that were killed because their user had more than a fair share of the slots."""
    localities: dict[str, int] = {}
    """Winning attempts by locality: "node", "host", "remote" or "any"."""
    started_at: float | None = None
    ended_at: float | None = None
    seconds: float | None = None
    """The stage's duration so far, or None if it has not started."""
    waits: dict[str, int] = {}
    """The number of waiting tasks for each reason, such as "for a free slot".

    The reasons are keys in the output of `--json`, so their wording must not change.
    """
    rate: float = 0.0
    """Finished tasks per second, measured recently."""
    seconds_left: float | None = None
    """The estimated time until the stage is done, or None if unknown."""
    underway: float = 0.0
    """The summed progress of the running tasks, where 1 is one whole task."""


class JobStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A job's progress, as returned by `JobHandle.status` and passed to `progress` callbacks.

    `state` equals "new", "running", "succeeded", "failed" or "killed". `error` says why the job
    failed. `map` and `reduce` count the tasks of the current step, as in `status.map.done`.
    """

    job: str
    state: JobState
    error: str
    committing: bool
    map: StageStatus
    reduce: StageStatus
    started_at: float | None
    """When the job started, or None if it has never run."""
    ended_at: float | None
    step: int = 1
    """The current step, from 1 to `steps`; `map` and `reduce` are its stages."""
    steps: int = 1
    sampling: bool = False
    """Whether the input is being sampled to choose the key ranges for sorted output."""
    written_keys: tuple[int, int] = (0, 0)
    """The (written, total) pairs of a `keys:PREFIX` output, once its commit has begun."""
    verified_bytes: tuple[int, int] = (0, 0)
    """The (verified, total) bytes of cached output that the master checks before reusing it."""
    first_error: str = ""
    """The error of the first failed attempt, with its task and worker."""
    paused: bool = False
    set_aside: tuple[str, ...] = ()
    """Excluded workers: too many tasks of this job have failed there."""
    backups: int = 0
    """How many backup attempts were started."""
    parallel: "tuple[JobStatus, ...]" = ()
    """The later steps that have started while the current one runs."""
    advice: str = ""
    """Advice on how to get more tasks, set once the job has left most slots idle for a while."""


class RunningAttempt(msgspec.Struct, frozen=True):
    """An attempt that has been running on `worker` for `seconds`."""

    attempt: AttemptId
    worker: str
    seconds: float


class AttemptStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one attempt. Times are on the scheduler's clock."""

    number: int
    worker: str
    locality: Locality
    state: str
    """One of "running", "succeeded", "failed", "lost", "killed" or "spoiled" (output lost)."""
    started_at: float
    ended_at: float | None
    backup: bool = False
    usage: Usage | None = None
    """The attempt's resource usage as last reported, or None if there was no report."""

    @property
    def seconds(self) -> float:
        return (self.ended_at or self.started_at) - self.started_at


class TaskStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One task and all its attempts."""

    id: TaskId
    state: str
    """One of "waiting", "running" or "done"."""
    attempts: tuple[AttemptStatus, ...]


class WorkerStatus(msgspec.Struct, frozen=True):
    """The status of one worker.

    `silent_s` is the time since its last report. A `draining` worker receives no more tasks.
    """

    name: str
    node: str
    slots: int
    running: int
    silent_s: float
    draining: bool = False
    host: str = ""
    state: str = ""
    """What the worker is doing.

    This is "idle", or a comma-separated list of "mapping", "waiting for maps", "reducing"
    and "stopping" (killing unneeded tasks). A worker that is gone is "lost" or "stopped".
    """
    strikes: int = 0
    """The number of consecutive heartbeats that the worker has missed."""
    done: int = 0
    """The number of tasks that the worker has completed under this leader."""
    failed: int = 0
    """The number of attempts that have failed on the worker under this leader."""
    capacity: Capacity = Capacity()
    claimed: dict[str, int] = {}
    """The "slots", "memory_bytes" and "gpus" that the worker's attempts occupy."""
    python: str = ""
    """The worker's Python version, such as "3.11.7", or "" if unknown. The master fills it in."""
    version: str = ""
    """The worker's version of this package, or "" if unknown. The master fills it in."""
    trouble: str = ""
    """Why the worker is unfit to run tasks, and so is `draining`. The master fills it in."""


class Scoreboard(msgspec.Struct, frozen=True):
    """Every worker known to the leading master. A worker with `strikes` strikes is lost."""

    strikes: int
    strike_s: float
    """A worker gets a strike each time it has been silent for this long."""
    workers: list[WorkerStatus]
    gone: list[WorkerStatus]
    """Workers that were lost or stopped and have not returned."""


class StatusViews:
    """The scheduler's read-only queries. The subclass `SchedulerTables` provides the state."""

    policy: Policy
    _jobs: dict[str, ScheduledSubjob]
    _active: dict[str, ScheduledSubjob]
    _people: dict[str, Person]
    _places: Places
    _workers: Workers
    _now: float

    def knows(self, job: str) -> bool:
        """Return whether `job` is known. The other methods raise KeyError for an unknown job."""
        return job in self._jobs

    def status(self, job: str) -> JobStatus:
        known = self._jobs[job]
        return JobStatus(
            job=job,
            state=known.state,
            error=known.error,
            committing=known.committing and not known.state.ended,
            map=stage_status(known, known.maps, self._waits(known, known.maps), self._now),
            reduce=stage_status(known, known.reduces, self._waits(known, known.reduces), self._now),
            started_at=known.started_at,
            ended_at=known.ended_at,
            first_error=known.first_error,
            paused=known.paused,
            set_aside=tuple(sorted(known.excluded)),
            backups=known.backups_started,
        )

    def running(self, job: str) -> list[RunningAttempt]:
        """Return the running attempts of `job`, oldest first."""
        attempts = (a for stage in self._jobs[job].stages for a in stage.running.values())
        oldest_first = sorted(attempts, key=lambda a: (a.given_at, a.id))
        return [RunningAttempt(a.id, a.worker, self._now - a.given_at) for a in oldest_first]

    def tasks(self, job: str) -> list[TaskStatus]:
        """Return the status of all tasks of `job`: the maps, then the reduces."""
        return [_task(task) for stage in self._jobs[job].stages for task in stage.tasks]

    def latest_tasks(self, job: str) -> list[TaskStatus]:
        """Return the status of the tasks that have a running or recently ended attempt."""
        known = self._jobs[job]
        attempts = (a for stage in known.stages for a in (*stage.latest, *stage.running.values()))
        tasks = {attempt.id.task: known.task(attempt.id.task) for attempt in attempts}
        return [_task(task) for task in tasks.values() if task]

    def map_results(self, job: str) -> list[Any]:
        """Return the results of the finished map tasks, in task order."""
        return _results(self._jobs[job].maps)

    def reduce_results(self, job: str) -> list[Any]:
        """Return the results of the finished reduce tasks, in task order."""
        return _results(self._jobs[job].reduces)

    def results(self, job: str) -> list[Any]:
        """Return the results of all finished tasks: the maps, then the reduces."""
        return self.map_results(job) + self.reduce_results(job)

    def workers(self) -> list[WorkerStatus]:
        """Return the status of the live workers, sorted by name."""
        return self._worker_statuses(self._workers)

    def geography(self, job: str) -> Geography:
        """Return where the nodes are, and the slots of the workers that can run a job's tasks."""
        slots = Counter[str]()
        for worker in reservations.capable(self._jobs[job], self._workers):
            slots[worker.host] += worker.slots
        return Geography(self._workers.hosts, self.policy.node_domains, slots)

    def scoreboard(self) -> Scoreboard:
        """Return the status of all known workers, including lost and stopped workers."""
        return Scoreboard(
            strikes=self.policy.strikes,
            strike_s=self.policy.worker_timeout_s / self.policy.strikes,
            workers=self.workers(),
            gone=self._worker_statuses(self._workers.gone(), gone=True),
        )

    def _in_turn(self) -> list[ScheduledSubjob]:
        """Return the jobs that may take or reserve a slot, in fair-share order."""
        if self._places:
            return fairness.in_turn((*self._active.values(), *self._places.between_steps()))
        return fairness.in_turn(self._active.values())

    def _waits(self, job: ScheduledSubjob, stage: Stage) -> dict[str, int]:
        """Count the waiting tasks of `stage` by the reason for their wait."""
        backing_off = len(stage.backing_off)
        waiting = len(stage.tasks) - stage.done - stage.running_tasks - backing_off
        counts = {self._reason(job, stage): waiting} if waiting > 0 and not job.state.ended else {}
        return counts | dict(Counter(map(_backoff_reason, stage.backing_off.values())))

    def _reason(self, job: ScheduledSubjob, stage: Stage) -> str:
        """Return the first reason why the stage's pending tasks cannot start."""
        workers = self._workers
        request = job.options.request
        if job.is_recovering:
            return "for workers to tell what they still run"
        if job.paused:
            return job.options.pause_reason or "the job is paused"
        if stage is not job.current:
            return f"for {len(job.maps.tasks) - job.maps.done} maps"
        if not workers.usable:
            return "no worker is alive" if not len(workers) else "all workers are drained or unfit"
        if not job.has_room:
            return f"the job may run {job.options.max_running} tasks at once"
        if request and not reservations.capable(job, workers):
            return f"for a worker with {request}: none has that much"
        if self._could_start(job):
            return "for a worker near its data, or another than it failed on"
        wanted = f"for {request} to be free on one worker" if request else "for a free slot"
        return wanted + _holders(job, self._people.values())

    def _could_start(self, job: ScheduledSubjob) -> bool:
        """Return whether a task of `job` fits on a worker, given earlier jobs' reservations."""
        if not self._workers.any_free:
            return False
        reserved: reservations.Reserved = {}
        jobs = self._in_turn()
        for other in fairness.reserving(jobs, self._workers, reserved):
            if other is job:
                break
        min_idle = 1 if job in fairness.not_prefetched(jobs, self._workers.slots) else -math.inf
        return bool(reservations.with_room(job, self._workers, reserved, min_idle))

    def _worker_statuses(self, workers: Iterable[Worker], gone: bool = False) -> list[WorkerStatus]:
        return [
            WorkerStatus(
                name=worker.name,
                node=worker.node,
                slots=worker.slots,
                running=0 if gone else len(worker.attempts),
                silent_s=self._now - worker.seen_at,
                draining=worker.draining,
                host=worker.host,
                state=_activity(worker, self._jobs, gone),
                strikes=worker.strikes,
                done=self._workers.done[worker.name],
                failed=self._workers.failed[worker.name],
                capacity=worker.capacity,
                claimed=(NOTHING if gone else worker.claimed)._asdict(),
            )
            for worker in sorted(workers, key=lambda worker: worker.name)
        ]


def stage_status(
    job: ScheduledSubjob, stage: Stage, waits: dict[str, int], now: float
) -> StageStatus:
    rate = recent_rate(stage, now)
    ended_at = now if stage.ended_at is None else stage.ended_at
    return StageStatus(
        total=len(stage.tasks),
        waiting=len(stage.tasks) - stage.done - stage.running_tasks,
        running=stage.running_tasks,
        done=stage.done,
        failed_attempts=stage.ended[AttemptState.FAILED],
        lost_attempts=stage.ended[AttemptState.LOST] + stage.ended[AttemptState.OUTPUT_LOST],
        preempted_attempts=stage.preempted,
        localities=dict(+stage.localities),
        started_at=stage.started_at,
        ended_at=stage.ended_at,
        seconds=None if stage.started_at is None else ended_at - stage.started_at,
        waits=waits,
        rate=rate,
        seconds_left=None if job.state.ended else seconds_left(stage, rate, now),
        underway=_underway(stage),
    )


def _backoff_reason(backoff: Backoff) -> str:
    if backoff.outage:
        return f"for the store (it is {backoff.outage})"
    return "for another try after it failed"


def _holders(job: ScheduledSubjob, people: Iterable[Person]) -> str:
    """Return a message suffix that says who else occupies slots, or "" if nobody does."""
    held = {
        person.name or "users without a name": person.slots
        for person in people
        if person is not job.person
    }
    held[f"other jobs of {job.person.name}".removesuffix(" of ")] = job.person.slots - job.slots
    ranked = [name for name in sorted(held, key=lambda name: (-held[name], name)) if held[name]]
    named = [f"{held[name]:,} by {name}" for name in ranked[:MAX_USERS_NAMED]]
    if rest := sum(held[name] for name in ranked[MAX_USERS_NAMED:]):
        named.append(f"{rest:,} by others")
    return f"; slots in use: {' and '.join(named)}" if named else ""


def recent_rate(stage: Stage, now: float) -> float:
    """Return the stage's finished tasks per second over the last `RATE_WINDOW_S`."""
    recent = [at for at in stage.completion_times if now - at <= RATE_WINDOW_S]
    if not recent or stage.started_at is None:
        return 0.0
    if len(recent) == stage.completion_times.maxlen:
        since = recent[0]
    else:
        since = max(stage.started_at, now - RATE_WINDOW_S)
    return len(recent) / max(now - since, 1e-3)


def seconds_left(stage: Stage, rate: float, now: float) -> float | None:
    """Estimate the time until `stage` is done, as its remaining work divided by `rate`.

    If no task has ended recently, the average rate since the stage's start is used. There is
    no estimate while the stage stands still for much longer than it ever has.
    """
    if stage.started_at is None or stage.complete:
        return None
    if stage.stalled_s(now) > max(RATE_WINDOW_S, 2 * stage.longest_stall_s):
        return None
    underway = _underway(stage)
    if not rate:
        rate = (max(stage.done - stage.restored, 0) + underway) / max(now - stage.started_at, 1e-3)
    left = len(stage.tasks) - stage.done - underway
    return max(0.0, left) / rate if rate else None


def _underway(stage: Stage) -> float:
    return sum(attempt.progress for attempt in stage.running.values() if not attempt.backup)


def _activity(worker: Worker, jobs: Mapping[str, ScheduledSubjob], gone: bool) -> str:
    """Describe what a worker is doing, for `WorkerStatus.state`."""
    if gone:
        return "lost" if worker.strikes else "stopped"
    attempts = sorted(worker.attempts.values(), key=lambda attempt: attempt.id)
    activities = dict.fromkeys(_activity_of(a, jobs[a.id.task.job]) for a in attempts)
    if worker.orphans:
        activities["stopping"] = None
    return ", ".join(activities) or "idle"


def _activity_of(attempt: Attempt, job: ScheduledSubjob) -> str:
    if attempt.id.task.kind == "map":
        return "mapping"
    return "waiting for maps" if attempt.early and not job.maps.complete else "reducing"


def _task(task: Task) -> TaskStatus:
    began = (a for a in task.attempts.values() if a.state is not AttemptState.RETURNED)
    attempts = sorted(began, key=lambda attempt: attempt.id.number)
    state = "done" if task.winner else "running" if task.running else "waiting"
    return TaskStatus(id=task.id, state=state, attempts=tuple(map(_attempt, attempts)))


def _attempt(attempt: Attempt) -> AttemptStatus:
    return AttemptStatus(
        number=attempt.id.number,
        worker=attempt.worker,
        state=attempt.state.value,
        locality=attempt.locality,
        started_at=attempt.given_at,
        ended_at=attempt.ended_at,
        backup=attempt.backup,
        usage=attempt.usage,
    )


def _results(stage: Stage) -> list[Any]:
    return [task.result for task in stage.tasks if task.winner]
