"""Rules that every action of a leader must follow.

A `RuleChecker` records the events and actions of a leader in the simplest way, independently of the
scheduler's tables, and checks every action against its record.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING

from mapreduce.engine.plan.store_keys import run_of
from mapreduce.engine.scheduling.events import (
    Action,
    AttemptFailed,
    AttemptId,
    AttemptReturned,
    AttemptSucceeded,
    AttemptWon,
    CommitJob,
    Event,
    FailureCounted,
    JobEnded,
    JobKilled,
    JobPaused,
    JobResumed,
    JobStarted,
    JobState,
    JournalFailed,
    KillAttempt,
    Locality,
    OutageKind,
    OutputLost,
    RunAttempt,
    TaskId,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Scheduler
from tests.simulation.jobs.shares import Shares

if TYPE_CHECKING:
    from tests.simulation.jobs.world import World


class Violation(Exception):
    """A broken rule."""


def check(holds: bool, otherwise: str) -> None:
    if not holds:
        raise Violation(otherwise)


class RuleChecker:
    """An independent record of one leader's state, against which its actions are checked."""

    def __init__(self, world: World, scheduler: Scheduler, leader: str) -> None:
        self._world = world
        self._scheduler = scheduler
        self._leader = leader
        self._jobs: dict[str, JobStarted] = {}
        self._ended: set[str] = set()
        self._aborted: set[str] = set()
        """Subjobs that were killed because another subjob ended their run."""
        self._hosts: dict[str, str] = {}
        self._paused: set[str] = set()
        self._committing: set[str] = set()
        self._workers: dict[str, WorkerReported] = {}
        self._seen_at: dict[str, float] = {}
        self._open: dict[AttemptId, str] = {}
        """Maps each attempt that holds a slot to its worker."""
        self._held: Counter[str | TaskId] = Counter()
        """The number of attempts that hold a slot, per worker, per run and per task."""
        self._backups: set[AttemptId] = set()
        self._strays: Counter[str] = Counter()
        """For each worker, the number of slots held by attempts that the worker should stop."""
        self._closed: set[AttemptId] = set()
        self._succeeded: set[AttemptId] = set()
        self._won: dict[TaskId, AttemptId] = {}
        self._failures: Counter[TaskId] = Counter()
        self._failed_on: defaultdict[str, set[str]] = defaultdict(set)
        """Maps each subjob to the workers on which one of its attempts has failed."""
        self._tried: set[tuple[TaskId, str]] = set()
        """The (task, worker) pair of each failed attempt."""
        self._unrecorded: set[str] = set()
        """Subjobs with a result that can't be stored."""
        self._outage_began_at: dict[str, float] = {}
        """When an outage first interrupted each subjob after its latest finished task."""
        self._maps_done: Counter[str] = Counter()
        self._shares = Shares(world, self._require)

    @property
    def open(self) -> list[AttemptId]:
        """The attempts that hold a slot."""
        return list(self._open)

    def has_seen(self, attempt: AttemptId) -> bool:
        """True if this leader knows the output of the attempt, so it must use or discard it."""
        return attempt in self._succeeded or self._won.get(attempt.task) == attempt

    def check(self, event: Event, actions: list[Action]) -> None:
        """Check the `actions` with which the leader's scheduler has answered `event`."""
        self._shares.note(event)
        match event:
            case JobStarted():
                self._job_started(event)
            case JobPaused(job=job):
                self._paused.add(job)
            case JobResumed(job=job):
                self._paused.discard(job)
            case WorkerReported():
                self._worker_reported(event, actions)
            case JobKilled(job=job):
                if not event.by_user:
                    self._aborted.add(job)
                self._must_end(job, actions, "was killed but continues")
            case JournalFailed(job=job):
                self._unrecorded.add(job)
                self._must_end(job, actions, "lacks an entry of its journal but continues")
            case WorkerLost(worker=worker):
                self._workers.pop(worker, None)
            case AttemptSucceeded(attempt=attempt):
                if attempt.task.job in self._jobs:
                    self._succeeded.add(attempt)
                self._close(attempt)
            case AttemptReturned(attempt=attempt):
                self._close(attempt)
            case AttemptFailed():
                self._attempt_failed(event)
        for action in actions:
            self._check(action)
            self._shares.note(action)
        if isinstance(event, Tick):
            self._shares.check_tick(self._is_full)

    def _is_full(self, name: str) -> bool:
        """Return whether a worker accepts tasks and has exactly one attempt per slot."""
        worker, policy = self._workers[name], self._world.policy
        silent_s = self._world.now - self._seen_at[name]
        takes_tasks = silent_s < policy.worker_timeout_s / policy.strikes and not worker.draining
        return takes_tasks and self._held[name] + self._strays[name] == worker.slots

    # Events --------------------------------------------------------------------------------------

    def _job_started(self, event: JobStarted) -> None:
        self._jobs[event.job] = event
        if event.paused:
            self._paused.add(event.job)
        for done in event.done:
            self._note_won(done.attempt)
        # Use a set, because two leaders may have reported the same failure.
        for attempt in {failure.attempt for failure in event.failed}:
            # At least one attempt remains, so that the new leader sees the task's error itself.
            self._failures[attempt.task] = min(
                self._failures[attempt.task] + 1, event.max_attempts - 1
            )
            self._closed.add(attempt)
        self._failed_on[event.job].update(failure.worker for failure in event.failed)

    def _must_end(self, job: str, actions: list[Action], otherwise: str) -> None:
        """Check that the job ends immediately, unless its output is being committed."""
        if job in self._jobs and job not in self._ended | self._committing:
            ended = any(isinstance(a, JobEnded) and a.job == job for a in actions)
            self._require(ended, job, otherwise)

    def _worker_reported(self, event: WorkerReported, actions: list[Action]) -> None:
        """Check that each attempt on the worker is already known, is adopted now, or is killed."""
        self._workers[event.worker] = event
        self._hosts[event.node] = event.host
        self._seen_at[event.worker] = self._world.now
        killed = {action.attempt for action in actions if isinstance(action, KillAttempt)}
        strays = 0
        for attempt in event.running:
            if attempt in self._open:
                continue
            is_useful = self._can_be_adopted(attempt)
            if attempt in killed and not (is_useful and self._is_early(attempt)):
                alone = not self._held[attempt.task]
                self._require(not (is_useful and alone), attempt, "was useful but was killed")
                strays += 1
            else:  # an early reduce may be preempted as soon as it is known
                text = f"continues on {event.worker} but is not needed"
                self._require(is_useful, attempt, text)
                self._world.counted["adopted"] += 1
                self._hold(attempt, event.worker)
        self._strays[event.worker] = strays

    def _can_be_adopted(self, attempt: AttemptId) -> bool:
        """True if an earlier leader has started the attempt, and it has not been killed."""
        job = self._jobs.get(attempt.task.job)
        if job is None or attempt.task.job in self._ended or attempt.task in self._won:
            return False
        return attempt not in self._closed and attempt.number < job.first_attempt

    def _attempt_failed(self, event: AttemptFailed) -> None:
        known = event.attempt in self._open or self._can_be_adopted(event.attempt)
        if known and not event.lost and not self._is_excused(event):
            self._failures[event.attempt.task] += 1
            self._failed_on[event.attempt.task.job].add(event.worker)
            self._tried.add((event.attempt.task, event.worker))
        self._close(event.attempt)

    def _is_excused(self, event: AttemptFailed) -> bool:
        """Return whether the failure is due to a store outage that the job must still wait out."""
        if event.outage is None:
            return False
        world = self._world
        began_at = self._outage_began_at.setdefault(event.attempt.task.job, world.now)
        is_full = event.outage is OutageKind.FULL
        limit_s = world.policy.full_store_wait_s if is_full else world.policy.outage_wait_s
        is_excused = world.now - began_at < limit_s
        world.counted["outages too long"] += not is_excused
        return is_excused

    # Actions -------------------------------------------------------------------------------------

    def _check(self, action: Action) -> None:
        match action:
            case RunAttempt():
                self._check_run(action)
                self._hold(action.attempt, action.worker)
            case KillAttempt(attempt=attempt, preempted_for=person):
                if person is not None:
                    self._shares.check_preemption(attempt, person)
                if attempt in self._open and self._is_early(attempt):
                    self._world.counted["preempted"] += 1
                self._close(attempt)
            case AttemptWon(attempt=attempt):
                has_succeeded = attempt in self._succeeded
                self._require(has_succeeded, attempt, "won without having succeeded")
                self._require(attempt.task not in self._won, attempt, "won after another attempt")
                self._note_won(attempt)
            case FailureCounted(attempt=attempt):
                self._require(attempt in self._closed, attempt, "failed without a report")
            case OutputLost(task=task):
                self._require(task in self._won, task, "lost an output that it did not have")
                self._note_lost(task)
            case CommitJob(job=job):
                started = self._jobs[job]
                tasks = len(started.map_nodes) + len(started.reduce_nodes)
                done = sum(1 for task in self._won if task.job == job)
                self._require(done == tasks, job, f"commits with {done} of {tasks} tasks done")
                self._check_counts(job)
                self._committing.add(job)
            case JobEnded():
                self._check_end(action)

    def _check_run(self, run: RunAttempt) -> None:
        attempt, task = run.attempt, run.attempt.task
        worker, job = self._workers.get(run.worker), self._jobs[task.job]
        is_new = attempt not in self._world.attempts
        self._require(is_new, attempt, "was assigned twice, or its number was used before")
        self._world.attempts.add(attempt)
        if worker is None:
            raise Violation(
                f"{self._leader}: {attempt} was assigned to {run.worker}, which is lost"
            )
        silent_s = self._world.now - self._seen_at[run.worker]
        alive = silent_s <= self._world.policy.worker_timeout_s
        self._require(alive, attempt, f"was assigned to {run.worker}, silent for {silent_s:.1f} s")
        self._require(
            not worker.draining, attempt, f"was assigned to {run.worker}, which is draining"
        )
        held = self._held[run.worker] + self._strays[run.worker]
        has_room = held < worker.slots + worker.prefetch
        self._require(has_room, attempt, f"is one too many for {run.worker}")
        self._require(task not in self._won, attempt, "runs although its task is done")
        self._require(task.job not in self._ended, attempt, "runs although its job has ended")
        self._require(task.job not in self._paused, attempt, "runs although its job is paused")
        below = not job.max_running or self._held[run_of(task.job)] < job.max_running
        self._require(below, attempt, f"exceeds max_running {job.max_running}")
        failures = self._failures[task]
        text = f"was assigned with {run.failures} failures instead of {failures}"
        self._require(run.failures == failures, attempt, text)
        locality = self._locality(task, worker)
        text = f"has locality {run.locality} instead of {locality}"
        self._require(run.locality == locality, attempt, text)
        self._check_backup(run, job)
        if failures == job.max_attempts - 1 and (task, run.worker) in self._tried:
            self._check_last_attempt(run)
        self._shares.check_run(attempt, job.priority, is_prefetched=held >= worker.slots)
        if self._is_early(attempt):
            self._world.counted["early"] += 1
            self._check_early(attempt, job)

    def _check_last_attempt(self, run: RunAttempt) -> None:
        """Check that a task's last attempt reuses a failing worker only if none is healthy."""
        heard_after = self._world.now - self._world.policy.worker_timeout_s
        sound = [
            name
            for name, worker in self._workers.items()
            if self._seen_at[name] > heard_after and not worker.draining
            if name not in self._failed_on[run.attempt.task.job]
        ]
        text = f"is the last attempt, and runs on {run.worker} again instead of on {sound}"
        self._require(not sound or self._world.plan.has_requests, run.attempt, text)

    def _locality(self, task: TaskId, worker: WorkerReported) -> Locality:
        job = self._jobs[task.job]
        nodes = (job.map_nodes if task.kind == "map" else job.reduce_nodes)[task.index]
        if not nodes:
            return Locality.ANY
        if worker.node in nodes:
            return Locality.NODE
        same_host = any(self._hosts.get(node) == worker.host for node in nodes)
        return Locality.HOST if same_host else Locality.REMOTE

    def _check_backup(self, run: RunAttempt, job: JobStarted) -> None:
        """Check that a task's second concurrent attempt is a backup, within the backup limit."""
        attempt, held = run.attempt, self._held[run.attempt.task]
        text = f"runs in addition to {held} others, backup: {run.backup}"
        self._require(held == run.backup, attempt, text)
        if not run.backup:
            return
        self._world.counted["backups"] += 1
        self._require(job.backups, attempt, "is a backup, but the job allows none")
        self._backups.add(attempt)
        stage = job.map_nodes if attempt.task.kind == "map" else job.reduce_nodes
        most = max(1, int(self._world.policy.backup_share * len(stage)))
        of_stage = [
            (other.task.job, other.task.kind) == (job.job, attempt.task.kind)
            for other in self._backups
        ]
        text = f"is backup number {sum(of_stage)} of its stage"
        self._require(sum(of_stage) <= most, attempt, text)

    def _is_early(self, attempt: AttemptId) -> bool:
        """Return whether the attempt is a reduce whose job still has unfinished maps."""
        job = self._jobs[attempt.task.job]
        maps_are_done = self._maps_done[job.job] == len(job.map_nodes)
        return attempt.task.kind == "reduce" and not maps_are_done

    def _check_early(self, attempt: AttemptId, job: JobStarted) -> None:
        done, maps = self._maps_done[job.job], len(job.map_nodes)
        needed = job.slow_start * maps
        self._require(done >= needed, attempt, f"runs when {done} of {maps} maps are done")
        tasks = (TaskId(job.job, "map", index) for index in range(maps))
        idle = sum(not self._held[task] and task not in self._won for task in tasks)
        self._require(idle == 0, attempt, f"runs while {idle} maps wait")

    def _check_counts(self, job: str) -> None:
        """Check the task counts in the status of a job whose tasks are all done."""
        status = self._scheduler.status(job)
        for stage in (status.map, status.reduce):
            counts = (stage.done, stage.waiting, stage.running, sum(stage.localities.values()))
            expected = (stage.total, 0, 0, stage.total)
            self._require(counts == expected, job, f"commits, but its status shows {stage}")

    def _check_end(self, ended: JobEnded) -> None:
        job, state, world = ended.job, ended.state, self._world
        self._require(job not in self._ended, job, "ended twice")
        self._ended.add(job)
        left = [attempt for attempt in self._open if attempt.task.job == job]
        self._require(not left, job, f"has ended, but these still run: {left}")
        self._check_history(job, state)
        record = world.records[run_of(job)]
        if state is JobState.KILLED:
            self._require(
                record.kill_requested or job in self._aborted, job, "was killed without a request"
            )
        elif state is JobState.SUCCEEDED:
            self._require(job in record.published, job, "succeeded without a commit")
        elif "was lost" in ended.error:
            self._require(world.plan.max_losses < 100, job, f"was aborted: {ended.error}")
        else:
            worst = max((n for t, n in self._failures.items() if t.job == job), default=0)
            is_unstored = job in world.failed_commits or job in self._unrecorded
            failed = worst >= record.plan.max_attempts or is_unstored
            self._require(failed, job, f"failed after {worst} failures: {ended.error}")

    def _check_history(self, job: str, state: JobState) -> None:
        """Check the job's history: each task of a successful job has exactly one winner."""
        for task in self._scheduler.tasks(job):
            states = [attempt.state for attempt in task.attempts]
            self._require("running" not in states, job, f"has ended, but its history shows {task}")
            if state is JobState.SUCCEEDED:
                winners = [a.number for a in task.attempts if a.state == "succeeded"]
                won = [self._won[task.id].number]
                text = f"was won by {won}, but its history shows {task}"
                self._require(winners == won, job, text)

    # Bookkeeping ---------------------------------------------------------------------------------

    def _hold(self, attempt: AttemptId, worker: str) -> None:
        self._open[attempt] = worker
        self._shares.hold(attempt, worker)
        self._held.update((worker, run_of(attempt.task.job), attempt.task))

    def _close(self, attempt: AttemptId) -> None:
        self._closed.add(attempt)
        worker = self._open.pop(attempt, None)
        if worker is not None:
            self._held.subtract((worker, run_of(attempt.task.job), attempt.task))
            self._backups.discard(attempt)
            self._shares.release(attempt)

    def _note_won(self, attempt: AttemptId) -> None:
        self._won[attempt.task] = attempt
        self._outage_began_at.pop(attempt.task.job, None)
        if attempt.task.kind == "map":
            self._maps_done[attempt.task.job] += 1

    def _note_lost(self, task: TaskId) -> None:
        del self._won[task]
        if task.kind == "map":
            self._maps_done[task.job] -= 1

    def _require(self, holds: bool, what: object, otherwise: str) -> None:
        if not holds:
            job = f" of {what.task.job}" if isinstance(what, AttemptId) else ""
            raise Violation(f"{self._leader}: {what}{job} {otherwise}")
