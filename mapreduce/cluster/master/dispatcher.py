"""The driver of the scheduler during one term of the leading master.

Requests of users (`client_service`) and reports of workers (`worker_service`) become events here.
All tables are used in gevent's hub only, so there are no locks. Calls to the store run in threads,
so the hub never blocks.

Another master may already lead while this one still works. So results of tasks are in the journal
before they count, the masters decide together how a run ends (`decisions`), and nothing is deleted
that a later leader might choose (`cleanup_queue`).
"""

import contextlib
import logging
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

import gevent
import msgspec
from gevent.event import Event as Signal
from gevent.lock import Semaphore
from gevent.pool import Group

from dynamo.errors import UNDECODABLE, CorruptData, DynamoError
from dynamo.store import Store
from mapreduce.cluster import history, records
from mapreduce.cluster.consensus.election import Election, Undecided
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import replacement, rewritten_parts, runs, takeover
from mapreduce.cluster.master.cleanup_queue import CleanupQueue
from mapreduce.cluster.master.decisions import Decisions
from mapreduce.cluster.master.journal import Journal
from mapreduce.cluster.master.mailbox import Mailbox
from mapreduce.cluster.master.masterlog import MasterLog
from mapreduce.cluster.master.threads import Threads
from mapreduce.cluster.records import JobRecord
from mapreduce.data.outputs import Part
from mapreduce.errors import JobFailed, OutputExists, TermOver
from mapreduce.jobs import schemas
from mapreduce.jobs.progress import AttemptProgress
from mapreduce.jobs.run import Run
from mapreduce.jobs.specs import TaskResult
from mapreduce.scheduling import events
from mapreduce.scheduling.events import AttemptId, JobState
from mapreduce.scheduling.scheduler import Policy, Scheduler

log = logging.getLogger("mapreduce.master")

TICK_S = 0.2
PAUSE_S = 0.5
"""A tick that is late by more than this shows that the process was paused."""
THREADS = 8
REMEMBERED_SUBJOBS = 20
"""The last subjobs that have ended stay in the scheduler, for late results."""
CLEANUP_TRIES = 10
CLEANUP_RETRY_S = 1.0
LATE_CLEANUP_S = 3.0
"""Killed attempts may write pieces for this long; then a run is cleaned up a second time."""
FORGET_S = 1.0
"""How often the leader drops what no master needs any more."""
SECOND_LOAD_S = 15.0
"""By then the store has accepted or refused all jobs that the last leader was storing."""


class Dispatcher:
    """Jobs and workers of a cluster during one term of its leader. Call `start` before use; it
    can't be used after `stop`. Every method is called in the hub."""

    def __init__(
        self,
        store: Store,
        election: Election,
        term: int,
        policy: Policy | None = None,
        name: str = "",
        *,
        sandboxed: bool = False,
    ) -> None:
        self._sandboxed = sandboxed
        """True if all workers run tasks in a sandbox."""
        self.store = store
        self.election = election
        self.term = term
        self.scheduler = Scheduler(policy)
        self.threads = Threads(THREADS)
        self.journal = Journal(store, term, self.threads, election.resign)
        self.decisions = Decisions(election, term, self.threads)
        self._master_log = MasterLog(name, term, self.scheduler, store, self.threads)
        self.records: dict[str, JobRecord] = {}
        self.reserved: set[str] = set()
        """Names of jobs that are being created, looked up or removed."""
        self.runs: dict[str, Run] = {}
        self.notes: dict[str, tuple[AttemptProgress, ...]] = {}
        """The progress of each worker's running attempts, from its last report."""
        self.closing: set[str] = set()
        """Runs that have ended, and whose final records are not in the store yet."""
        self.knows_all_jobs = False
        """True once `records` has all jobs, also those that the last leader has stored late."""
        self._unsettled: set[str] = set()
        """Runs whose decisions may be needed: the store does not say yet how they have ended."""
        self._unneeded: list[str] = []
        """Keys that are deleted soon."""
        self._closed: dict[str, JobRecord] = {}
        """The final records of those `runs` that are in the store."""
        self._handled_at = time.monotonic()
        """When the scheduler handled its last event; there is one every tick at least."""
        self._last_workers: tuple[str, ...] = ()
        """The workers of the last leader."""
        self.run_ended = Signal()
        """Set for a moment when a run ends."""
        self._saving = Semaphore()
        """Held while a record is saved, so that the newest is saved last."""
        self._subjobs: dict[str, Run] = {}
        """The runs, by the names of their subjobs in the scheduler."""
        self._ended: deque[str] = deque()
        self.mailboxes: dict[str, Mailbox] = {}
        self._work = Group()
        self._cleanup = CleanupQueue(store, self.journal, self.decisions, self.threads, self.spawn)

    def start(self) -> None:
        """Load all jobs, continue those that are running, and start the scheduler's clock.

        Raises `TermOver` if another master already leads.
        """
        self.records.update(self.threads.call(records.load, self.store))
        newest = max((record.term for record in self.records.values()), default=0)
        if newest >= self.term:
            self.election.raise_above(newest)
            raise TermOver(self.term)
        for record in self.records.values():
            if record.revision and record.state is JobState.NEW:
                self.reserved.add(record.name)
                self.spawn(self._finish_replacement, record)
        running = [r for r in self.records.values() if r.state is JobState.RUNNING]
        if running:
            self._last_workers = self.threads.call(takeover.last_workers, self.store)
        for record in sorted(running, key=lambda record: record.started_at or 0.0):
            self._take_over(record)
        self.spawn(self._load_again)
        self.spawn(self._tick)
        self.spawn(self._cleanup.delete)
        self.spawn(self._forget)
        self.spawn(self._master_log.run)
        self.spawn(takeover.save_workers, self.store, self.threads, self.scheduler.workers)

    def _finish_replacement(self, record: JobRecord) -> None:
        """Delete what is left of a replaced job, as the last leader may have died before that."""
        with self.reserving(record.name):
            self.threads.call(replacement.finish, self.store, record)

    def stop(self) -> None:
        """End the term. Running jobs stay unchanged in the store."""
        self.journal.stop()
        self._work.kill(block=False)
        self.threads.close()

    def spawn(self, work: Callable[..., None], *args: Any) -> None:
        """Run `work` in its own greenlet, which ends with the term."""

        def run() -> None:
            with contextlib.suppress(TermOver):
                work(*args)

        self._work.spawn(run)

    def mailbox(self, worker: str) -> Mailbox:
        return self.mailboxes.setdefault(worker, Mailbox())

    def save(self, name: str) -> bool:
        """Save the current record of a job. Returns False if the job was removed."""
        with self._saving:
            if record := self.records.get(name):
                record = msgspec.structs.replace(record, term=self.term)
                return self.threads.call(records.save, self.store, record)
        return False

    def begin(self, run: Run, started: events.JobStarted) -> None:
        self._add_run(run)
        self._start_subjob(run, started)

    def _add_run(self, run: Run) -> None:
        self.runs[run.id] = run
        self._unsettled.add(run.id)

    def is_running(self, run: Run) -> bool:
        """True if the scheduler has the run's current subjob, and it has not ended."""
        return run.job in self._subjobs and not self.scheduler.status(run.job).state.ended

    @contextlib.contextmanager
    def reserving(self, name: str) -> Iterator[None]:
        """Keep other calls from creating, looking up or removing a job during the block."""
        self.reserved.add(name)
        try:
            yield
        finally:
            self.reserved.discard(name)

    def find(self, name: str) -> None:
        """Take over a job that the last leader stored and acknowledged only after this one had
        loaded all jobs."""
        if name in self.records or name in self.reserved:
            return
        with self.reserving(name):
            record = self.threads.call(records.read, self.store, name)
            if record is None or record.term >= self.term:
                return
            if record.state is JobState.RUNNING:
                self._take_over(record)
            else:
                self.records[name] = record

    def _forget(self) -> None:
        """Drop the journals of runs that have ended, and the decisions about them, also those of
        earlier leaders."""
        while True:
            gevent.sleep(FORGET_S)
            keys, self._unneeded = self._unneeded, []
            with contextlib.suppress(DynamoError):  # they go with the job
                self.threads.call(self.store.multi_delete, keys, durable=False)
            if self.knows_all_jobs:
                with contextlib.suppress(Undecided):  # it is tried again
                    self.decisions.forget(lambda run: run not in self._unsettled)

    def _load_again(self) -> None:
        """Find jobs that were stored late even if no user asks for them."""
        while not self.knows_all_jobs:
            gevent.sleep(SECOND_LOAD_S)
            with contextlib.suppress(DynamoError):
                for name in self.threads.call(records.load, self.store):
                    self.find(name)
                self.knows_all_jobs = True

    def _take_over(self, record: JobRecord) -> None:
        """Continue a run of an earlier leader, or end it as that leader had decided."""
        try:
            resumed = self.threads.call(
                takeover.resume, self.store, record, self.term, self.decisions.entries
            )
        except (CorruptData, *UNDECODABLE, LookupError) as error:
            log.warning("run %s can't be continued: %s", record.run, error)
            resumed = None
        if resumed is None:
            self.records[record.name] = records.unrecoverable(record)
            self.save(record.name)
            return
        run, started, self.records[record.name] = resumed
        self._add_run(run)
        if ended := next(filter(None, map(self.decisions.ended, run.all_phases)), None):
            state, reason = ended
            reason = self._retract(run, reason)  # first, as it finds out whether parts must stay
            for done in started.done:
                self._cleanup.add(run, done.attempt, done.result)
            self._end_unstarted(run, state, reason)
        else:
            self._start_subjob(run, msgspec.structs.replace(started, workers=self._last_workers))

    # Driving the scheduler -----------------------------------------------------------------------

    def handle(self, event: events.Event) -> None:
        """Pass an event to the scheduler, and perform the actions that it returns."""
        self._master_log.log(event)
        now = time.monotonic()
        paused_s, self._handled_at = now - self._handled_at - TICK_S, now
        if paused_s > PAUSE_S:  # reports that arrived during the pause have not been read yet
            self.handle(events.ProcessPaused(paused_s))
        for action in self.scheduler.handle(event, now):
            self._master_log.log(action)
            self._perform(action)

    def _tick(self) -> None:
        while True:
            gevent.sleep(TICK_S)
            self.handle(events.Tick())
            for run in self._subjobs.values():
                for worker, update in run.map_output_updates(self.scheduler.map_results):
                    self.mailbox(worker).update_reduce(update)

    def resend_updates(self, attempt: AttemptId, worker: str) -> None:
        """Send a reduce attempt the complete list of pieces: it has missed an update, or an earlier
        leader has started it."""
        if run := self._subjobs.get(attempt.task.job):
            run.updates.started(attempt, worker, None)

    def _perform(self, action: events.Action) -> None:
        match action:
            case events.RunAttempt(worker=worker, attempt=attempt, failures=failures):
                run = self._subjobs[attempt.task.job]
                task = run.task_spec(attempt, self.scheduler.map_results, failures)
                self.mailbox(worker).run(run.subjob_spec, task)
                if task.maps_left:
                    run.updates.started(attempt, worker, task.known_maps)
            case events.AttemptWon(attempt=attempt, result=result):
                self.journal.append(action)
                if attempt.task.kind == "map":
                    self._subjobs[attempt.task.job].map_won(result)
            case events.KillAttempt(worker=worker, attempt=attempt):
                self.mailbox(worker).kill(attempt)
                known_run = self._subjobs.get(attempt.task.job)
                if known_run and known_run.id in self._closed:
                    # Its worker was paused, and the attempt may have written after the cleanup.
                    self.spawn(self._clean_up_late, known_run, self._closed[known_run.id])
            case events.DiscardResult(attempt=attempt, result=result, winner=winner):
                if winner:
                    self.journal.append(winner)
                if known_run := self._subjobs.get(attempt.task.job):
                    self._cleanup.add(known_run, attempt, result)
            case events.OutputLost() | events.FailureCounted():
                self.journal.append(action)
            case events.CommitJob(job=job):
                self.spawn(self._commit, self._subjobs[job])
            case events.JobEnded(job=job, state=state):
                run = self._subjobs[job]
                if state is JobState.SUCCEEDED and not run.is_last:
                    self.spawn(self._next_subjob, run)
                else:
                    self._end(run)

    # The subjobs of a run ------------------------------------------------------------------------

    def _start_subjob(self, run: Run, started: events.JobStarted) -> None:
        self._subjobs[run.job] = run
        record = self.records[run.spec.name]
        self.handle(msgspec.structs.replace(started, paused=record.paused))
        if self.records[run.spec.name].kill_wanted:
            self.handle(events.JobKilled(run.job))

    def _commit(self, run: Run) -> None:
        """Commit the output of the current subjob. Every later leader would commit the same: it
        finds the winners in the journal, and the last ones in the decision."""
        entries = self.journal.last_entries(run.job)
        results = self.scheduler.results(run.job)
        record, status = self.records[run.spec.name], self.scheduler.status(run.job)
        try:
            rewritten = self._unify_schemas(run, run.output_parts(results))
        except Exception as error:
            self.handle(events.CommitFailed(run.job, str(error)))
            return
        seconds = time.time() - (record.started_at or time.time())
        proposed = run.job_summary(status, results, seconds)
        summary = self.decisions.commit(run.job, proposed, entries, rewritten)
        if summary is None:
            self.handle(events.CommitFailed(run.job, "an earlier master has ended the job"))
            return
        try:
            if rewritten := self.decisions.rewritten(run.job):
                run.rewritten = self.threads.call(rewritten_parts.read, self.store, rewritten)
            self.threads.call(runs.commit, self.store, run, results, summary)
        except OutputExists as error:  # another cluster's job has written there, and keeps it
            self.handle(events.CommitFailed(run.job, str(error)))
        except Exception as error:
            self.decisions.retract(run.job)
            self.handle(events.CommitFailed(run.job, self._retract(run, str(error))))
        else:
            self.handle(events.JobCommitted(run.job))

    def _unify_schemas(self, run: Run, parts: list[Part]) -> bytes:
        """Call `rewritten_parts.write`, unless there is no need or an earlier leader has."""
        if self.decisions.is_decided(run.job) or not schemas.differing(parts):
            return b""
        return self.threads.call(rewritten_parts.write, self.store, run, parts, self._sandboxed)

    def _retract(self, run: Run, reason: str) -> str:
        """Remove the visible output of a commit that failed for `reason`. Returns the reason, with
        a note if something could not be removed."""
        try:
            self.threads.call(runs.retract, self.store, run, reason)
        except JobFailed as failed:
            return str(failed)
        return reason

    def _next_subjob(self, run: Run) -> None:
        status, results = self.scheduler.status(run.job), self.scheduler.results(run.job)
        past = self._record_end(run)
        self._remember(run.job)
        subjob = run.job
        run.advance(status, results)
        try:
            self.threads.call(history.keep_tasks, self.store, run.spec.name, run.id, subjob, past)
            started = self.threads.call(runs.plan_next, self.store, run, self.term)
        except Exception as error:
            killed = self.records[run.spec.name].kill_wanted
            reason = f"step {run.phase.step + 1} could not be planned: {error}"
            self._end_unstarted(run, JobState.KILLED if killed else JobState.FAILED, reason)
        else:
            self._start_subjob(run, started)

    # The end of a run ----------------------------------------------------------------------------

    def _end_unstarted(self, run: Run, state: JobState, error: str) -> None:
        """End a run whose current subjob has not been started in the scheduler."""
        record = msgspec.structs.replace(
            self.records[run.spec.name],
            state=state,
            error=error,
            ended_at=time.time(),
            told=run.state.steps,
            kill_wanted=False,
        )
        self.records[run.spec.name] = record
        self._begin_to_close(run, record, [])

    def _end(self, run: Run) -> None:
        past = self._record_end(run)
        record = self.records[run.spec.name]
        is_traceable = runs.is_traceable(run, record, past)
        results = self.scheduler.map_results(run.job) if is_traceable else None
        self._begin_to_close(run, record, past, results)
        self._remember(run.job)

    def _record_end(self, run: Run) -> list[PastTask]:
        """Update the job's record, as the current subjob has ended. Returns the subjob's tasks."""
        past = history.of_subjob(run.job, run.id, self.scheduler.tasks(run.job))
        record = records.refreshed(self.records[run.spec.name], run, self.scheduler)
        self.records[run.spec.name] = history.with_slowest(record, past)
        return past

    def _remember(self, subjob: str) -> None:
        """Keep a subjob that has ended, and drop the oldest one."""
        self._ended.append(subjob)
        if len(self._ended) > REMEMBERED_SUBJOBS:
            oldest = self._ended.popleft()
            self.scheduler.forget(oldest)
            run = self._subjobs.pop(oldest)
            if run.job == oldest:  # the run's last subjob
                self.runs.pop(run.id, None)
                self._closed.pop(run.id, None)

    def _begin_to_close(
        self,
        run: Run,
        record: JobRecord,
        past: list[PastTask],
        results: list[TaskResult] | None = None,
    ) -> None:
        """Announce the end of a run. `results` are those of its maps if it is traceable."""
        self.closing.add(run.id)
        self._master_log.ended(run.job, record.state, record.error)
        self.run_ended.set()
        self.run_ended.clear()
        self.spawn(self._close, run, record, past, results)

    def _close(
        self, run: Run, record: JobRecord, past: list[PastTask], results: list[TaskResult] | None
    ) -> None:
        """Clean up after a run that has ended, and then save its final record. In this order, a new
        leader repeats the cleanup if this master fails in between."""
        subjob, is_clean = run.job, False
        try:
            if record.state is not JobState.SUCCEEDED:
                self.decisions.end(subjob, record.state, record.error)
            self._cleanup.await_end(run)
            is_clean = results is not None and self.threads.call(
                runs.delete_pieces, self.store, run, results
            )
            ended = history.of_end(record, subjob, past) | self._master_log.close(run.id)
            self._clean_up(self._save_end, run, record, ended, is_clean)
        finally:
            self.closing.discard(run.id)
        if run.id in self.runs:
            self._closed[run.id] = record
        if not is_clean:
            self._clean_up_late(run, record)

    def _clean_up_late(self, run: Run, record: JobRecord) -> None:
        gevent.sleep(LATE_CLEANUP_S)
        self._clean_up(self._clean_up_again, run, record)

    def _clean_up(self, work: Callable[..., None], run: Run, *args: Any) -> None:
        """Do some of the cleanup after a run, `CLEANUP_TRIES` times at most."""
        for _ in range(CLEANUP_TRIES):
            try:
                work(run, *args)
                return
            except TermOver:
                raise
            except DynamoError as error:
                log.warning("can't clean up after run %s yet: %s", run.id, error)
                gevent.sleep(CLEANUP_RETRY_S)

    def _save_end(
        self, run: Run, record: JobRecord, ended: dict[str, bytes], is_clean: bool
    ) -> None:
        self.threads.call(self.store.multi_put, ended)
        self.threads.call(runs.sweep, self.store, run, record, not is_clean)
        if not self.save(record.name):
            self.threads.call(self.store.multi_delete, ended)
        self.journal.flush()  # what it has not written yet would not be deleted
        unneeded = self.threads.call(runs.unneeded_keys, self.store, run, record, self.journal)
        self._unneeded += unneeded
        self._unsettled.discard(run.id)

    def _clean_up_again(self, run: Run, record: JobRecord) -> None:
        self.threads.call(records.clean_up_everywhere, self.store, run.id)
        self.threads.call(runs.sweep_parts, self.store, run, record.state)
        current = self.records.get(record.name)
        if current and current.run == run.id:  # else a newer run may write there
            self.threads.call(runs.delete_leftovers, self.store, run)
