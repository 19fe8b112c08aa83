"""The scheduler: which task runs where, what happens after a failure, and when a job has ended.

A state machine: `Scheduler.handle(event, now) -> list[Action]`
(`mapreduce.engine.scheduling.events`). It reads no clock and no socket. A driver passes events in
and carries out the returned actions in order. Events are idempotent, so they may arrive late and
more than once.

Rules (defaults are in `policy`, sources in docs/reference/scheduling.md):
- A free slot goes to the user with the fewest slots, and then to their job with the fewest slots
  relative to its priority: `fairness`. A slot is held between a job's stages: `held_slots`.
  A task that has waited long may take a slot from a user who has more: `preemption`.
- A task runs on a worker near its data if one is free soon: `placement`.
- A task that requests CPUs, memory or GPUs runs where they are free, and reserves them when its
  turn comes: `resources`, `reservations`.
- Reduces start when all maps are done, or earlier in slots that nothing else needs: `slow_start`.
  When all tasks are done the output is committed.
- A failed task is retried later, on another worker: `retry`. The slowest tasks of a stage get a
  second attempt: `backups`. The first attempt that succeeds wins, even if it was killed or counted
  as lost meanwhile, because a result may be discarded only for a reason that the next leader knows.
- An attempt that a store outage ends is retried, and for a while is not counted: `outages`.
- A silent worker gets strikes. From the first strike it gets no tasks until it reports again; with
  the last it is lost. An attempt that its worker does not know is lost too. Lost attempts run again
  and don't count as failures.
- Attempts that an earlier leader started are adopted when a worker reports them.
- The output of finished maps is in the store and survives its worker. A reduce that can't read it
  is retried on another worker. If that worker can't read it either, the maps run again.
  Output on nodes that don't answer is treated in the same way, after a wait.
- A map's attempts may differ in output, as for a scan. If checksums show that the reduces have not
  all read the output of the winning maps, those that began before the last map ended run again.

The cost of an event grows only logarithmically with tasks and workers: lookups use indexes
(`pending_tasks`, `workers`) and counts (`stages`). Only `Tick` examines all running attempts.
A job with a resource request examines all workers.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from mapreduce.engine.scheduling import (
    backups,
    events,
    fairness,
    placement,
    preemption,
    reservations,
    retry,
    slow_start,
)
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.outages import Outage
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.scheduler_tables import SchedulerTables
from mapreduce.engine.scheduling.stages import GroupUsage, Person, ScheduledSubjob, Stage
from mapreduce.engine.scheduling.task_table import Attempt, AttemptState, Task, Worker

__all__ = ["Policy", "Scheduler"]


class Scheduler(SchedulerTables):
    """The state machine that assigns the tasks of all jobs to a cluster's workers.

    >>> scheduler = Scheduler()
    >>> scheduler.handle(events.WorkerReported("w1", "n1", slots=1), now=0.0)
    []
    >>> job = events.JobStarted("wc", map_nodes=(("n1",),), reduce_nodes=())
    >>> [run] = scheduler.handle(job, now=0.0)
    >>> run.worker, str(run.attempt), run.locality.value
    ('w1', 'map-00000.1', 'node')
    >>> succeeded = events.AttemptSucceeded(run.attempt, "w1", "its result")
    >>> won, commit = scheduler.handle(succeeded, now=1.0)
    >>> won.result, commit
    ('its result', CommitJob(job='wc'))
    >>> [ended] = scheduler.handle(events.JobCommitted("wc"), now=1.1)
    >>> ended.state.value, scheduler.map_results("wc")
    ('succeeded', ['its result'])
    """

    def __init__(self, policy: Policy | None = None) -> None:
        super().__init__(policy)
        self._handlers: dict[type[events.Event], Callable[[Any], None]] = {
            events.JobStarted: self._on_job_started,
            events.JobKilled: self._on_job_killed,
            events.JobPaused: lambda event: self._pause(event.job, True),
            events.JobResumed: lambda event: self._pause(event.job, False),
            events.BackupsForbidden: self._forbid_backups,
            events.JobCommitted: self._on_job_committed,
            events.CommitFailed: self._on_commit_failed,
            events.JournalFailed: self._on_journal_failed,
            events.TaskKilled: self._on_task_killed,
            events.WorkerReported: self._on_worker_reported,
            events.WorkerLost: self._on_worker_left,
            events.WorkerForgotten: lambda event: self._workers.forget(event.worker),
            events.AttemptSucceeded: self._on_attempt_succeeded,
            events.AttemptFailed: self._on_attempt_failed,
            events.AttemptReturned: self._on_attempt_returned,
            events.ProcessPaused: lambda event: self._workers.excuse(event.seconds, self._now),
            events.Tick: lambda event: None,
        }

    def handle(self, event: events.Event, now: float) -> list[events.Action]:
        """Apply `event`, and return the actions it requires. `now`, in seconds, never decreases."""
        self._step += 1
        self._now = now
        self._actions = []
        self._handlers[type(event)](event)
        for name in self._workers.strike(now, self.policy.worker_timeout_s, self.policy.strikes):
            self._on_worker_lost(events.WorkerLost(name))
        self._fire_timers()
        if self._places:
            self._places.expire(now)
        if isinstance(event, events.Tick):
            reservations.move_overdue(self._in_turn(), self._workers, now, self.policy)
        self._assign()
        if isinstance(event, events.Tick):
            self._preempt()
            self._start_backups()
        return self._actions

    # Jobs ----------------------------------------------------------------------------------------

    def _on_job_started(self, event: events.JobStarted) -> None:
        if event.job in self._jobs or event.job in self._forgotten:
            return
        person = self._people.setdefault(event.person, Person(event.person))
        job = ScheduledSubjob.from_event(event, person, self._now)
        self._places.step_started(job)
        for other in self._active.values():
            if event.group and other.options.group == event.group:
                job.siblings.append(other)
                other.siblings.append(job)
                job.group_usage = other.group_usage
        self._jobs[job.id] = job
        self._active = fairness.admitted(job, self._active)
        self._workers.hosts.update(event.hosts)
        for failure in event.failed:
            self._remember_failure(job, failure)
        for done in event.done:
            self._restore(job, done)
        if event.resumed:
            job.is_recovering = True
            job.awaited_workers = set(event.workers)
            self._set_timer(
                self._now + self.policy.takeover_wait_s, partial(self._end_recovery, job)
            )
            self._advance(job)
        else:
            self._begin(job)

    def _begin(self, job: ScheduledSubjob) -> None:
        """Queue the job's maps, so that its tasks can be assigned."""
        if not job.state.ended:
            job.is_recovering = False
            self._open(job.maps)
            self._advance(job)

    def _end_recovery(self, job: ScheduledSubjob) -> None:
        """Resume an earlier leader's job once its workers have reported or the wait is over."""
        if job.is_recovering:
            self._begin(job)

    def _stop_waiting_for(self, worker: str) -> None:
        """Record that `worker` has reported all its attempts from an earlier leader."""
        for job in list(self._active.values()):
            if worker in job.awaited_workers:
                job.awaited_workers.remove(worker)
                if not job.awaited_workers:
                    self._end_recovery(job)

    def _pause(self, name: str, paused: bool) -> None:
        if job := self._active.get(name):
            job.paused = paused
            job.options = replace(job.options, pause_reason="")

    def _forbid_backups(self, event: events.BackupsForbidden) -> None:
        if job := self._active.get(event.job):
            job.options = replace(job.options, backups=False)

    def _on_job_killed(self, event: events.JobKilled) -> None:
        job = self._active.get(event.job)
        if job and job.committing:
            job.kill_wanted = True
        elif job:
            self._end(job, JobState.KILLED)

    def _on_job_committed(self, event: events.JobCommitted) -> None:
        job = self._active.get(event.job)
        if job and job.committing:
            self._end(job, JobState.SUCCEEDED)

    def _on_commit_failed(self, event: events.CommitFailed) -> None:
        job = self._active.get(event.job)
        if job and job.committing and job.kill_wanted:
            self._end(job, JobState.KILLED)
        elif job and job.committing:
            self._end(job, JobState.FAILED, f"the output could not be committed: {event.error}")

    def _on_journal_failed(self, event: events.JournalFailed) -> None:
        """Fail the job, unless its commit has begun.

        The commit may be decided already. If not, it fails on the missing journal entries.
        """
        job = self._active.get(event.job)
        if job and not job.committing:
            self._end(job, JobState.FAILED, event.error)

    def _advance(self, job: ScheduledSubjob) -> None:
        """Start the reduces when all maps are done, and the commit when all reduces are."""
        if not job.maps.complete:
            return
        if job.maps.ended_at is None:
            job.maps.ended_at = self._now
        if job.reduces.started_at is None and not job.is_recovering:
            self._open(job.reduces)
        if not job.reduces.complete or job.committing:
            return
        if outdated := job.outdated_reduces():
            for task in outdated:
                self._rerun_reduce(job, task)
        else:
            job.reduces.ended_at = self._now
            job.committing = True
            self._actions.append(events.CommitJob(job.id))

    def _end(self, job: ScheduledSubjob, state: JobState, error: str = "") -> None:
        for stage in job.stages:
            for attempt in list(stage.running.values()):
                self._kill(attempt)
            stage.clear()
        self._actions += job.superseded
        if state is not JobState.SUCCEEDED:
            for task in (task for stage in job.stages for task in stage.tasks):
                if task.winner:
                    self._actions.append(events.DiscardResult(task.winner.id, task.result))
        if job.place and not (state is JobState.SUCCEEDED and job.options.is_followed):
            self._places.give_up(job.group)
        job.state, job.error, job.ended_at = state, error, self._now
        del self._active[job.id]
        while job.siblings:
            job.siblings.pop().siblings.remove(job)
        job.group_usage = GroupUsage()
        self._actions.append(events.JobEnded(job.id, state, error))

    # Workers -------------------------------------------------------------------------------------

    def _on_worker_reported(self, event: events.WorkerReported) -> None:
        usable = self._workers.usable
        worker = self._workers.report(event, self._now)
        if self._workers.usable < usable:
            self._readmit_workers(worker)
        running = frozenset(event.running)
        for attempt in list(worker.attempts.values()):
            age_s = self._now - attempt.given_at
            if attempt.id not in running and age_s > self.policy.order_timeout_s:
                self._lose_running(attempt, f"worker {worker.name} no longer knew of it")
        for unknown in sorted(running - worker.attempts.keys()):
            self._adopt(unknown, worker.name)
        for attempt_id, progress in event.progress:
            if known := worker.attempts.get(attempt_id):
                self._record_progress(known, progress)
        for attempt_id, usage in event.usages:
            if known := worker.attempts.get(attempt_id):
                known.usage = usage
        for attempt_id, waited_s in event.waits:
            if known := worker.attempts.get(attempt_id):
                known.waited_s = waited_s
        worker.orphans = running - worker.attempts.keys()
        for orphan in sorted(worker.orphans):
            self._actions.append(events.KillAttempt(worker.name, orphan))
        self._workers.reindex(worker)
        if event.complete:
            self._stop_waiting_for(worker.name)

    def _on_worker_left(self, event: events.WorkerLost) -> None:
        """Remove a worker, listing it as stopped if it signed off and as lost otherwise."""
        if worker := self._workers.get(event.worker):
            worker.strikes = 0 if event.signed_off else self.policy.strikes
        self._on_worker_lost(event)

    def _on_worker_lost(self, event: events.WorkerLost) -> None:
        worker = self._workers.remove(event.worker)
        if worker:
            self._readmit_workers(worker)
            for attempt in list(worker.attempts.values()):
                if event.hands_back:
                    self._on_attempt_returned(events.AttemptReturned(attempt.id, worker.name))
                else:
                    self._lose_running(attempt, f"worker {worker.name} was lost")

    def _readmit_workers(self, gone: Worker) -> None:
        for job in self._active.values():
            retry.readmit_workers(job, self._workers, gone)

    # Attempts ------------------------------------------------------------------------------------

    def _on_attempt_succeeded(self, event: events.AttemptSucceeded) -> None:
        job, task, attempt = self._find(event.attempt)
        attempt = attempt or self._adopt(event.attempt, event.worker)
        if event.attempt.task.job in self._forgotten:
            return
        if attempt:
            attempt.usage = event.usage
        if job is None or task is None or attempt is None:
            self._discard(event, task)
        elif task.winner is attempt or attempt.state is AttemptState.OUTPUT_LOST:
            return  # The event is a duplicate. Discarding its result would delete output in use.
        elif job.state.ended or task.winner:
            self._discard(event, task)
        else:
            self._win(job, task, attempt, event.result)

    def _discard(self, event: events.AttemptSucceeded, task: Task | None) -> None:
        winner = None
        if task and task.winner and not task.winner.began and task.id.job in self._active:
            won = task.winner  # An earlier leader started the winning attempt.
            winner = events.AttemptWon(won.id, won.worker, won.locality, task.result)
        self._actions.append(events.DiscardResult(event.attempt, event.result, winner))

    def _win(self, job: ScheduledSubjob, task: Task, attempt: Attempt, result: Any) -> None:
        """Make the attempt the winner of its task, and kill the task's other attempts."""
        self._close(attempt, AttemptState.SUCCEEDED)
        stage = job.stage(task.id.kind)
        stage.win(task, attempt, result)
        stage.completion_times.append(self._now)
        stage.record_advance(self._now)
        job.outage = None
        for map_task in filter(None, map(job.task, task.awaited_maps)):
            map_task.unreachable_since = math.inf
        task.awaited_maps = frozenset()
        self._workers.done[attempt.worker] += 1
        if attempt.began:  # The duration of an earlier leader's attempt is unknown.
            stage.durations.append(self._now - backups.began_at(attempt, job))
        won = events.AttemptWon(attempt.id, attempt.worker, attempt.locality, result)
        self._actions.append(won)
        for other in task.running:
            self._kill(other)
        self._advance(job)
        if stage.complete:
            self._places.stage_ended(job, attempt.worker, self._now + self.policy.keep_place_s)

    def _on_attempt_failed(self, event: events.AttemptFailed) -> None:
        job, task, attempt = self._find(event.attempt)
        attempt = attempt or self._adopt(event.attempt, event.worker)
        if not job or not task or not attempt or attempt.state is not AttemptState.RUNNING:
            return
        attempt.usage = event.usage or attempt.usage
        if event.is_final:
            self._close(attempt, AttemptState.FAILED)
            self._end(job, JobState.FAILED, f"{task.id} failed:\n{event.error}")
            return
        lost = [named for named in map(job.task, event.lost) if named and named.id.kind == "map"]
        if event.outage and lost:
            if self._waits_for_pieces(task, lost):
                self._interrupt(job, task, attempt, event.outage, self.policy.backoff_s)
                return
        elif event.outage:
            job.outage = job.outage or Outage(began_at=self._now, seen_at=self._now)
            job.outage.record_interruption(self._now, self.policy)
            if job.outage.is_tolerated(event.outage, self.policy):
                self._interrupt(job, task, attempt, event.outage, job.outage.pause_s(self.policy))
                return
        if not lost:
            self._fail(job, task, attempt, event.error)
            return
        again = attempt.worker in task.unread_on
        task.unread_on = (*task.unread_on, attempt.worker)
        self._lose(attempt, f"it could not read the output of {lost[0].id}: {event.error}")
        for map_task in lost:
            if map_task.winner and map_task.winner.ended <= attempt.began and not job.state.ended:
                self._on_output_unreadable(job, map_task, attempt.worker, again, event.error)

    def _waits_for_pieces(self, reduce: Task, maps: list[Task]) -> bool:
        """Note that the output of these maps is unreachable. Return False once that is too long."""
        reduce.awaited_maps |= {task.id for task in maps}
        for task in maps:
            task.unreachable_since = min(task.unreachable_since, self._now)
        return self._now - min(task.unreachable_since for task in maps) < self.policy.pieces_wait_s

    def _fail(self, job: ScheduledSubjob, task: Task, attempt: Attempt, error: str) -> None:
        """Count a failed attempt, and retry its task after a pause."""
        self._close(attempt, AttemptState.FAILED)
        self._count_failure(job, task, attempt)
        self._workers.failed[attempt.worker] += 1
        self._actions.append(events.FailureCounted(attempt.id, attempt.worker))
        job.first_error = job.first_error or f"{task.id} on {attempt.worker}: {error}"
        self._try_again(job, task, error, retry.backoff_s(task.failures, self.policy))

    def _interrupt(
        self,
        job: ScheduledSubjob,
        task: Task,
        attempt: Attempt,
        outage: events.OutageKind,
        pause_s: float,
    ) -> None:
        """Retry a task after a pause, without counting the attempt against any limit."""
        self._close(attempt, AttemptState.LOST)
        task.interrupted_on = tuple(sorted({*task.interrupted_on, attempt.worker}))
        if not task.running:
            self._queue(job.stage(task.id.kind), task, pause_s, outage)

    def _on_attempt_returned(self, event: events.AttemptReturned) -> None:
        job, task, attempt = self._find(event.attempt)
        if job and task and attempt and attempt.state is AttemptState.RUNNING:
            self._close(attempt, AttemptState.RETURNED)
            self._try_again(job, task, "")

    def _on_output_unreadable(
        self, job: ScheduledSubjob, map_task: Task, worker: str, again: bool, error: str
    ) -> None:
        """Decide whether to rerun a map whose output a reduce on `worker` could not read.

        The output is considered lost if two workers could not read it, if the reduce has failed
        to read on this worker before (`again`), or if there is no other worker. Otherwise this
        worker may just be cut off from the data, so only the reduce is retried.
        """
        unread_by = {*map_task.unread_by, worker}
        map_task.unread_by = tuple(sorted(unread_by))
        if again or len(unread_by) > 1 or not self._workers.any_but(unread_by):
            self._rerun_map(job, map_task, error)

    def _rerun_map(self, job: ScheduledSubjob, map_task: Task, error: str) -> None:
        """Run a finished map again, as its output is lost."""
        map_task.unread_by = ()
        map_task.unreachable_since = math.inf
        job.maps.lose_output(map_task)
        map_task.losses += 1
        self._actions.append(events.OutputLost(map_task.id))
        self._try_again(job, map_task, error)

    def _rerun_reduce(self, job: ScheduledSubjob, task: Task) -> None:
        """Run a finished reduce again, because it may have read a former map attempt's output."""
        if job.state.ended or not task.winner:
            return
        job.superseded.append(events.DiscardResult(task.winner.id, task.result))
        job.reduces.lose_output(task)
        task.losses += 1
        self._actions.append(events.OutputLost(task.id))
        self._try_again(job, task, "map tasks that ran again kept writing different output")

    def _lose_running(self, attempt: Attempt, error: str) -> None:
        """Record an attempt as lost, and also kill it in case its worker is still alive."""
        self._actions.append(events.KillAttempt(attempt.worker, attempt.id))
        self._lose(attempt, error)

    def _lose(self, attempt: Attempt, error: str) -> None:
        """Close an attempt as lost, and retry its task without counting a failure."""
        self._close(attempt, AttemptState.LOST)
        job, task, _ = self._find(attempt.id)
        if job and task:
            task.losses += 1
            self._try_again(job, task, error)

    def _try_again(
        self, job: ScheduledSubjob, task: Task, error: str, backoff_s: float = 0.0
    ) -> None:
        if job.state.ended or task.winner:
            return
        max_losses = self.policy.max_losses
        if task.id.kind == "reduce":
            # Each lost map output can cost two attempts, because two workers must try to read it.
            max_losses += 2 * len(job.maps.tasks)
        if reason := retry.reason_to_give_up(task, job.options.max_attempts, max_losses, error):
            self._end(job, JobState.FAILED, reason)
        elif not task.running:
            self._queue(job.stage(task.id.kind), task, backoff_s)

    def _on_task_killed(self, event: events.TaskKilled) -> None:
        job = self._active.get(event.task.job)
        task = job.task(event.task) if job else None
        if job and task and task.running:
            for attempt in task.running:
                self._kill(attempt)
            self._queue(job.stage(task.id.kind), task)

    # Assignment ----------------------------------------------------------------------------------

    def _assign(self) -> None:
        """Fill free slots. Preempt early reduces whose slots are needed, and fill these too."""
        self._fill_slots()
        while attempt := slow_start.to_preempt(self._active.values(), self._workers):
            self._on_task_killed(events.TaskKilled(attempt.id.task))
            self._fill_slots()

    def _fill_slots(self) -> None:
        while self._workers.any_free and (start := self._choose_next()):
            self._start(*start)

    def _choose_next(self) -> tuple[ScheduledSubjob, Task, Worker] | None:
        """Return the next task to start, with its job and worker. Early reduces come last."""
        jobs = self._in_turn()
        reserved: reservations.Reserved = {}
        not_prefetched = {
            *fairness.not_prefetched(jobs, self._workers.slots),
            *fairness.awaiting_turn(self._active.values(), self._workers.slots),
        }
        for job in fairness.reserving(jobs, self._workers, reserved):
            min_idle = 1 if job in not_prefetched else -math.inf
            if chosen := self._choose(job, job.current, reserved, min_idle):
                return job, *chosen
        for job in jobs:
            if slow_start.may_start(job, jobs):
                if job.reduces.started_at is None:
                    self._open(job.reduces)
                if chosen := self._choose(job, job.reduces, reserved, min_idle=1):
                    return job, *chosen
        return None

    def _choose(
        self, job: ScheduledSubjob, stage: Stage, reserved: reservations.Reserved, min_idle: float
    ) -> tuple[Task, Worker] | None:
        return placement.choose(
            job, stage, self._workers, self._now, self.policy, min_idle, reserved
        )

    def _preempt(self) -> None:
        """Start tasks that have waited too long, by preempting users above their fair share."""
        while self.policy.preempt_after_s and (
            chosen := preemption.choose(self._active, self._workers, self._now, self.policy)
        ):
            for attempt in chosen.victims:
                job = self._active[attempt.id.task.job]
                stage = job.stage(attempt.id.task.kind)
                stage.preempted += 1
                self._kill(attempt, chosen.job.person.name)
                self._try_again(job, stage.tasks[attempt.id.task.index], "")
            self._start(chosen.job, chosen.task, chosen.worker)
            self._assign()

    def _start_backups(self) -> None:
        """Start backups of slow tasks while there are slots for them."""
        reserved: reservations.Reserved = {}
        for job in self._in_turn():
            reservations.add(reserved, job, self._workers)
        for job in list(self._active.values()):
            while backup := self._choose_backup(job, reserved):
                self._start(job, *backup, backup=True)
                job.backups_started += 1

    def _choose_backup(
        self, job: ScheduledSubjob, reserved: reservations.Reserved
    ) -> tuple[Task, Worker] | None:
        """Return the next task to back up and its worker, preempting an early reduce if needed."""
        arguments = job, self._workers, self._now, self.policy
        backup = backups.choose(*arguments, reserved) if self._workers.any_free else None
        if not backup and (attempt := backups.to_preempt(*arguments)):
            self._on_task_killed(events.TaskKilled(attempt.id.task))
            backup = backups.choose(*arguments, reserved)
        return backup
