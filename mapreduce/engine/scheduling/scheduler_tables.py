"""The scheduler's tables, and the operations that keep them consistent with each other.

The operations start, adopt and close attempts, queue tasks and open stages. `Scheduler` and
the policy modules decide when to call them.
"""

import heapq
from collections.abc import Callable
from functools import partial

from mapreduce.engine.scheduling import events, placement, retry
from mapreduce.engine.scheduling.events import AttemptId, Locality
from mapreduce.engine.scheduling.held_slots import Places
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.stages import Backoff, Person, ScheduledSubjob, Stage
from mapreduce.engine.scheduling.status import StatusViews
from mapreduce.engine.scheduling.task_table import Attempt, AttemptState, Task, Worker
from mapreduce.engine.scheduling.workers import Workers


class SchedulerTables(StatusViews):
    """The scheduler's state: its jobs, users, workers and timers."""

    def __init__(self, policy: Policy | None = None) -> None:
        self.policy = policy or Policy()
        self._jobs: dict[str, ScheduledSubjob] = {}
        self._forgotten: set[str] = set()
        self._active: dict[str, ScheduledSubjob] = {}
        """The running jobs in tie-breaking order: new jobs first, then the next to have a turn."""
        self._people: dict[str, Person] = {}
        """Everyone who has run a job under this leader, by name."""
        self._places = Places()
        self._assignments = 0
        self._workers = Workers(self.policy.node_hosts)
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        """A heap of (time, sequence number, callback)."""
        self._timers_set = 0
        self._step = 0
        """The number of the event that is being handled, counting from 1."""
        self._now = 0.0
        self._actions: list[events.Action] = []

    def forget(self, job: str) -> None:
        """Free the memory of a job that has ended. Later events about it are ignored."""
        if self._jobs[job].state.ended:
            del self._jobs[job]
            self._forgotten.add(job)

    # Time ----------------------------------------------------------------------------------------

    def _set_timer(self, at: float, call: Callable[[], None]) -> None:
        self._timers_set += 1
        heapq.heappush(self._timers, (at, self._timers_set, call))

    def _fire_timers(self) -> None:
        while self._timers and self._timers[0][0] <= self._now:
            heapq.heappop(self._timers)[2]()

    # Operations ----------------------------------------------------------------------------------

    def _find(
        self, attempt: AttemptId
    ) -> tuple[ScheduledSubjob | None, Task | None, Attempt | None]:
        job = self._jobs.get(attempt.task.job)
        task = job.task(attempt.task) if job else None
        return job, task, task.attempts.get(attempt.number) if task else None

    def _restore(self, job: ScheduledSubjob, done: events.AttemptWon) -> None:
        """Record a task that finished under an earlier leader."""
        task = job.task(done.attempt.task)
        if task and not task.winner:
            attempt = Attempt(done.attempt, done.worker, done.locality, self._now, began=0)
            stage = job.stage(task.id.kind)
            stage.begin(task, attempt)
            stage.end(attempt, AttemptState.SUCCEEDED)
            stage.win(task, attempt, done.result)
            stage.restored += 1

    def _remember_failure(self, job: ScheduledSubjob, failure: events.FailureCounted) -> None:
        """Record an attempt that failed under an earlier leader.

        A repeated report of the failure is not counted again. The task keeps at least one
        attempt, so that this leader has an error to show if the job fails.
        """
        task = job.task(failure.attempt.task)
        if task and failure.attempt.number not in task.attempts:
            at = self._now
            attempt = Attempt(
                failure.attempt, failure.worker, Locality.ANY, at, began=0, ended_at=at
            )
            stage = job.stage(task.id.kind)
            stage.begin(task, attempt)
            stage.end(attempt, AttemptState.FAILED)
            self._count_failure(job, task, attempt)
            task.failures = min(task.failures, job.options.max_attempts - 1)

    def _count_failure(self, job: ScheduledSubjob, task: Task, attempt: Attempt) -> None:
        task.failures += 1
        retry.exclude_worker(job, task, attempt.worker, self._workers, self.policy)

    def _adopt(self, attempt_id: AttemptId, worker_name: str) -> Attempt | None:
        """Register an attempt that an earlier leader started as running, and return it.

        Return None if the attempt is already known, or is no longer needed.
        """
        job = self._active.get(attempt_id.task.job)
        task = job.task(attempt_id.task) if job else None
        if not job or not task or task.winner or attempt_id.number in task.attempts:
            return None
        if not 0 < attempt_id.number < job.options.first_attempt:
            return None
        locality = placement.locality(task, self._workers.get(worker_name), self._workers)
        attempt = Attempt(attempt_id, worker_name, locality, self._now, began=0)
        self._register(job, task, attempt)
        return attempt

    def _register(self, job: ScheduledSubjob, task: Task, attempt: Attempt) -> None:
        """Record a new attempt, and charge its resources to its worker and its user."""
        attempt.early = task.id.kind == "reduce" and not job.maps.complete
        if worker := self._workers.get(attempt.worker):
            worker.attempts[attempt.id] = attempt
            attempt.claim = worker.claim(job.options.request)
            worker.claimed = worker.claimed.plus(attempt.claim)
            worker.early += attempt.early
            self._workers.reindex(worker)
        job.stage(task.id.kind).begin(task, attempt)
        job.person.slots += attempt.claim.slots
        job.group_usage.slots += attempt.claim.slots
        if self._places:
            self._places.give_up(job.group)

    def _record_progress(self, attempt: Attempt, progress: float) -> None:
        if progress > attempt.progress:
            task = attempt.id.task
            self._jobs[task.job].stage(task.kind).record_advance(self._now)
        attempt.progress = progress
        attempt.progress_at = self._now

    def _close(self, attempt: Attempt, state: AttemptState) -> None:
        """End the attempt in `state`, and free its slot."""
        job = self._jobs[attempt.id.task.job]
        if attempt.state is AttemptState.RUNNING:
            job.person.slots -= attempt.claim.slots
            job.group_usage.slots -= attempt.claim.slots
            took_s = self._now - max(attempt.given_at, job.used_until)
            job.used_s += took_s
            job.used_until = self._now
            job.turn_s = job.turn_s or min(self.policy.turn_tasks * took_s, self.policy.max_turn_s)
        job.stage(attempt.id.task.kind).end(attempt, state)
        attempt.ended, attempt.ended_at = self._step, self._now
        worker = self._workers.get(attempt.worker)
        if worker and worker.attempts.pop(attempt.id, None):
            worker.claimed = worker.claimed.minus(attempt.claim)
            worker.early -= attempt.early
            self._workers.reindex(worker)

    def _kill(self, attempt: Attempt, preempted_for: str | None = None) -> None:
        self._close(attempt, AttemptState.KILLED)
        self._actions.append(events.KillAttempt(attempt.worker, attempt.id, preempted_for))

    def _open(self, stage: Stage) -> None:
        """Queue all tasks of `stage` that still have to run."""
        if stage.started_at is None:
            # After a takeover a stage may be complete before it is opened.
            stage.started_at = self._now if stage.ended_at is None else stage.ended_at
        for task in stage.tasks:
            if not task.winner and not task.running and task.id.index not in stage.backing_off:
                self._queue(stage, task)

    def _queue(
        self,
        stage: Stage,
        task: Task,
        backoff_s: float = 0.0,
        outage: events.OutageKind | None = None,
    ) -> None:
        """Queue `task` for a slot, after a pause of `backoff_s` for a failure or an `outage`."""
        if not backoff_s:
            placement.queue(stage, task, self._workers, self._now, self.policy)
            return
        stage.backing_off[task.id.index] = Backoff(self._now + backoff_s, outage)
        self._set_timer(self._now + backoff_s, partial(self._end_backoff, stage, task))

    def _end_backoff(self, stage: Stage, task: Task) -> None:
        backoff = stage.backing_off.get(task.id.index)
        if backoff and backoff.ends_at <= self._now:
            del stage.backing_off[task.id.index]
            self._queue(stage, task)

    def _start(
        self, job: ScheduledSubjob, task: Task, worker: Worker, backup: bool = False
    ) -> None:
        attempt = Attempt(
            id=AttemptId(task.id, job.options.first_attempt + task.attempts_started),
            worker=worker.name,
            locality=placement.locality(task, worker, self._workers),
            given_at=self._now,
            began=self._step,
            backup=backup,
        )
        task.attempts_started += 1
        job.reservation_wait = None
        self._assignments += 1
        if job.used_s >= job.turn_s:
            job.used_s = 0.0
            job.person.served = self._assignments
            self._active[job.id] = self._active.pop(job.id)
        self._register(job, task, attempt)
        self._actions.append(
            events.RunAttempt(worker.name, attempt.id, attempt.locality, task.failures, backup)
        )
