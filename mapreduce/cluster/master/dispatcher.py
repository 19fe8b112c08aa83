"""The core of the leading master, which drives `mapreduce.engine.runs.tracker` for one term.

Users' requests (`client_service`) and workers' reports (`worker_service`) become events here.
Actions go to the workers' mailboxes, to the journal, and to each run's `RunDriver`. All state is
used only in gevent's event loop (the *hub*), so it needs no locks. Calls to the store run in
threads, so the event loop never blocks.

Threads can outlive the term, and the process may be paused before any write. So writes go through
a `FencedStore`, which makes them lose to those of later leaders. The journal and the log don't
need that, because their keys contain the term.
"""

import contextlib
import functools
import logging
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import gevent
import msgspec
from gevent.event import Event as Signal
from gevent.lock import Semaphore
from gevent.pool import Group

from dynamo.errors import DynamoError
from dynamo.fencing import FencedStore
from dynamo.store import Store
from mapreduce.cluster import records
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.master import abandoned
from mapreduce.cluster.master.auxiliary_tasks import Errands
from mapreduce.cluster.master.calls import replacement
from mapreduce.cluster.master.calls.mailbox import Mailbox
from mapreduce.cluster.master.job_table import JobTable
from mapreduce.cluster.master.masterlog import MasterLog
from mapreduce.cluster.master.outages import is_outage, retry
from mapreduce.cluster.master.run_driver import RunDriver
from mapreduce.cluster.master.stored import restarts, runs
from mapreduce.cluster.master.stored.decisions import RETRY_S, Decisions, is_undecided
from mapreduce.cluster.master.stored.journal import Journal
from mapreduce.cluster.master.stored.roster import Roster
from mapreduce.cluster.master.table_commit_queue import TableTurns
from mapreduce.cluster.master.threads import Threads
from mapreduce.cluster.master.vault import Vault
from mapreduce.cluster.records import JobRecord
from mapreduce.cluster.serverlog import in_one_line
from mapreduce.engine.runs import lifecycle, piece_deletion, tracker
from mapreduce.engine.runs.requests import Commit, Conclusion
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.tracker import RunEvent, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.errors import JobError, TermOver
from mapreduce.features.diagnostics.idle_slots import IdleWatch
from mapreduce.features.report.reporter import FullReporter
from mapreduce.features.reuse.cluster.entries import Limits
from mapreduce.features.reuse.cluster.fingerprinting import Fingerprinter
from mapreduce.features.reuse.cluster.keeper import CacheKeeper
from mapreduce.features.reuse.reuser import Reuser

log = logging.getLogger("mapreduce.master")

T = TypeVar("T")

TICK_S = 0.2
PAUSE_S = 0.5
"""A tick that is late by more than this shows that the process was paused."""
THREADS = 256
"""The maximum number of threads for blocking calls. It is high so that jobs whose file system
hangs don't hold up other jobs. Threads start on demand."""
RESTART_S = 1.0
FORGET_S = 1.0
"""How often the leader deletes the journals and decisions of ended runs."""
PENDING_DELETIONS_S = 10.0
"""How often the leader retries the deletions of pieces that a replica has missed."""
SECOND_LOAD_S = 15.0
"""The delay before a new leader reloads all jobs. By then the store has accepted or refused every
job that the previous leader was still storing."""


class Dispatcher:
    """Manages a cluster's jobs and workers during one leader term.

    It is usable between `start` and `stop`. Call its public methods only in gevent's event loop.
    """

    def __init__(
        self,
        store: Store,
        election: Election,
        term: int,
        policy: Policy | None = None,
        name: str = "",
        *,
        sandboxed: bool = False,
        cache_limits: Limits | None = None,
    ) -> None:
        self.sandboxed = sandboxed
        """True if all workers run tasks in a sandbox."""
        self.store: Store = FencedStore(store, self._confirm_write, election.written_at)
        self.election = election
        self.term = term
        self.scheduler = Scheduler(policy)
        self.threads = Threads(THREADS)
        self.journal = Journal(store, term, self.threads, election.resign, self.handle)
        self.decisions = Decisions(election, term, self.threads)
        self.roster = Roster(self.store, self.threads)
        self.table_turns = TableTurns()
        self.vault = Vault(self.decisions)
        self.master_log = MasterLog(name, term, self.scheduler, store, self.threads)
        self.tracker = Tracker(self.scheduler, self._observe, Reuser, FullReporter())
        self.cache_keeper = CacheKeeper(
            self.store, self.threads, cache_limits or Limits(), self._ended_runs
        )
        self.silences = abandoned.Silences()
        self.errands = Errands(self)
        self.fingerprinter = Fingerprinter(self.errands, self.vault)
        self.records = JobTable()
        self.reserved: set[str] = set()
        """Names of jobs that are being created, looked up or removed."""
        self._drivers: dict[str, RunDriver] = {}
        """The driver of each run in the tracker, by run id."""
        self.notes: dict[str, tuple[AttemptProgress, ...]] = {}
        """The progress of each worker's running attempts, from its last report."""
        self.has_loaded = False
        """True once `start` has filled `records` from the store."""
        self.knows_all_jobs = False
        """True once `records` has all jobs, including any that the previous leader stored late."""
        self._unsettled: set[str] = set()
        """Runs whose Raft decisions must be kept, because their final record is not stored yet."""
        self._discarded: list[str] = []
        """The half-done runs of another release, which this leader replaces."""
        self._unneeded: list[str] = []
        """Store keys of ended runs, which `_forget` deletes in its next round."""
        self._handled_at = time.monotonic()
        """When the last event was handled. A gap well over `TICK_S` reveals a paused process."""
        self.run_ended = Signal()
        """Wakes all waiting calls whenever a run ends."""
        self._saving = Semaphore()
        """Held while a record is saved, so that the newest is saved last."""
        self.mailboxes: dict[str, Mailbox] = {}
        self.libraries_differ = False
        """True if the workers don't all have the same libraries installed."""
        self._work = Group()
        self._is_stopped = False

    def start(self) -> None:
        """Load all jobs, continue those that are running, and start the scheduler's clock.

        Raises `TermOver` if another master already leads.
        """
        newest = self._load_records()
        if newest >= self.term:
            self.election.raise_above(newest)
            raise TermOver(self.term)
        for record in self.records.in_state(JobState.NEW, JobState.RUNNING):
            if record.revision:
                self.reserved.add(record.name)
                self.spawn(self._finish_replacement, record)
        running = self.records.in_state(JobState.RUNNING)
        if running:
            self.roster.load()
        for record in sorted(running, key=lambda record: record.started_at or 0.0):
            self._take_over(record)
        self.table_turns.open()
        for loop in (
            self._load_again,
            self._tick,
            self._forget,
            self._repeat_deletions,
            self.master_log.run,
            self.cache_keeper.run,
            self.roster.save_changes,
            lambda: self.roster.drop_lost(self.scheduler.workers),
        ):
            self.spawn(_restarting, loop)

    def _load_records(self) -> int:
        """Fill `records` from the store, and return the newest term that has written a record."""
        newest = 0
        batches = records.load_batches(self.store)
        while (batch := self.threads.call(lambda: next(batches, None))) is not None:
            self.check_term()
            self.records.update(batch)
            newest = max([newest, *(record.term for record in batch.values())])
        self.has_loaded = True
        return newest

    def _finish_replacement(self, record: JobRecord) -> None:
        """Delete the remains of a replaced job, in case the previous leader died first."""
        with self.reserving(record.name):
            self.threads.call(replacement.finish, self.store, record)

    def stop(self) -> None:
        """End the term. Running jobs stay unchanged in the store."""
        self._is_stopped = True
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
        if worker not in self.mailboxes:
            self.mailboxes[worker] = Mailbox()
        return self.mailboxes[worker]

    def save(self, name: str) -> bool:
        """Save the current record of a running job. Returns False if the job was removed."""
        with self._saving:
            if record := self.records.get(name):
                if record.state.ended:  # `save_end` stores this record after the cleanup
                    return True
                record = msgspec.structs.replace(record, term=self.term)
                return self.threads.call(records.save, self.store, record)
        return False

    def save_later(self, name: str) -> None:
        """Call `save` in the background, and repeat the call until the store accepts the record."""

        def save() -> None:
            with contextlib.suppress(DynamoError):
                retry(lambda: self.save(name), is_outage, RESTART_S)

        self.spawn(save)

    def save_end(self, record: JobRecord, write: Callable[[], object]) -> None:
        """Call `write` in a thread to store the end of a run, unless its job was removed.

        On a full store the job can be removed between two such calls, but not during a call.
        """
        while record.name in self.reserved:
            gevent.sleep(RETRY_S)
        current = self.records.get(record.name)
        if current and current.run == record.run:
            with self.reserving(record.name):
                self._saving.wait()  # an older record may still be on its way to the store
                self.threads.call(write)

    def _ended_runs(self) -> list[str]:
        return [*self._discarded, *(run.id for run in self.tracker.runs() if run.end)]

    def begin(self, run: Run) -> None:
        """Start a run that is planned and stored."""
        self._add(run, lifecycle.Begin())

    def _add(self, run: Run, first: lifecycle.Event) -> None:
        record = self.records[run.spec.name]
        run.paused = record.paused
        run.kill_wanted = record.kill_wanted
        run.takeovers = record.takeovers
        run.person = records.person(record)
        self._drivers[run.id] = RunDriver(self, run)
        self._unsettled.add(run.id)
        if record.is_attached:
            self.silences.begin(run.id)
        self.handle(RunEvent(run, first))
        if run.update and isinstance(self.decisions.of(run)[0].get(run.last.name), Commit):
            self.table_turns.resume(run)

    def settle(self, run: Run, unneeded: list[str]) -> None:
        """Schedule the deletion of a run's decisions and `unneeded` keys once its end is stored."""
        self._unneeded += unneeded
        self._unsettled.discard(run.id)

    def check_term(self) -> None:
        """Raise `TermOver` if this master knows that it no longer leads."""
        if self.election.leader_info.term != self.term:
            raise TermOver(self.term)

    def _confirm_write(self, written_at: float) -> None:
        """Raise `TermOver` unless a majority confirms the term. Called in threads."""

        def confirm() -> None:
            if self._is_stopped:
                raise TermOver(self.term)
            self.check_term()
            self.election.confirm_write(self.term, written_at)

        retry(confirm, is_undecided, RETRY_S, time.sleep)

    @contextlib.contextmanager
    def reserving(self, name: str) -> Iterator[None]:
        """Keep other calls from creating, looking up or removing a job during the block."""
        self.reserved.add(name)
        try:
            yield
        finally:
            self.reserved.discard(name)

    def find(self, name: str) -> None:
        """Load a job that is not in `records` from the store, and take it over if it is running.

        The previous leader may have stored the job after this leader loaded all jobs.
        """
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
        """Periodically delete the journals and decisions of ended runs, and unused secrets."""
        while True:
            gevent.sleep(FORGET_S)
            self._drivers = {run.id: self._drivers[run.id] for run in self.tracker.runs()}
            keys = self._unneeded
            self._unneeded = []
            if keys:
                with contextlib.suppress(DynamoError):  # removing the job deletes them anyway
                    self.threads.call(self.store.multi_delete, keys, durable=False)
            if self.knows_all_jobs:
                self.decisions.forget(lambda run: run not in self._unsettled)
                self.vault.forget(lambda job: job in self.records or job in self.reserved)

    def _repeat_deletions(self) -> None:
        while True:
            gevent.sleep(PENDING_DELETIONS_S)
            with contextlib.suppress(DynamoError):  # the next round retries the deletions
                self.threads.call(piece_deletion.repeat_pending, self.store)

    def _load_again(self) -> None:
        """Reload all jobs after a delay, to find any that the previous leader stored late."""
        while not self.knows_all_jobs:
            gevent.sleep(SECOND_LOAD_S)
            with contextlib.suppress(DynamoError):
                for name in self.threads.call(records.load, self.store, self.records):
                    self.find(name)
                self.knows_all_jobs = True

    def _take_over(self, record: JobRecord) -> None:
        """Continue a run of an earlier leader. Returns when the scheduler has its subjobs.

        If the run has to start again instead, that happens in the background.
        """
        age_s = time.time() - (record.started_at or time.time())
        self.records[record.name] = msgspec.structs.replace(record, term=self.term)
        try:
            spec, code = self.threads.call(records.read_spec, self.store, record.name)
            spec = records.with_reuse(spec, record.reuse_options)
            run = runs.new_run(record.run, spec, code, self.scheduler)
            run.is_of_other_release = restarts.is_of_other_release(record)
            if run.is_of_other_release and run.last.name not in self.decisions.of(run)[0]:
                self.spawn(self._restart, run)
            else:
                self._add(run, lifecycle.TakeOver(age_s, self.roster.inherited))
        except Exception as error:
            self.tracker.drop(record.run)
            if isinstance(error, TermOver) or is_outage(error):
                del self.records[record.name]  # so that `find` tries it again
                raise
            log.warning("run %s can't be continued: %s", record.run, error)
            decided = self.decisions.end_of(record.run, record.steps)
            record = records.unrecoverable(self.records[record.name], str(error), decided)
            if ended_at := self.decisions.ended_at(record.run):
                record = msgspec.structs.replace(record, ended_at=ended_at)
            self.records[record.name] = record
            self._unsettled.add(record.run)
            self.spawn(self._save_unrecoverable, record)

    def _restart(self, old: Run) -> None:
        """Replace a half-done run of another release by a new run, or else end the job."""
        name = old.spec.name
        call = self.threads.call
        run = old
        self._discarded.append(old.id)
        try:
            self._with_retries(
                name, lambda: call(restarts.discard, self.store, old, self.records[name])
            )
            arguments = self.store, self.records[name], self.scheduler
            with self.vault.url_variables_of(old.spec):
                run = self._with_retries(name, lambda: call(restarts.plan, *arguments))
            self.records[name] = restarts.new_record(self.records[name], run.id)
            self._with_retries(name, lambda: self.save(name))
        except TermOver:
            raise
        except Exception as error:
            log.warning("run %s can't start again: %s", old.id, error)
            self._end_restart(name, (old, run), error)
        else:
            self.decisions.confirm()  # otherwise two leaders might both begin the new run
            self.begin(run)

    def _with_retries(self, name: str, call: Callable[[], T]) -> T:
        """Repeat a step of a job's restart during a store outage, until a user kills the job."""

        def show(reason: str) -> None:
            record = self.records[name]
            self.records[name] = msgspec.structs.replace(record, commit_waits_for=reason)

        def should_retry(error: DynamoError) -> bool:
            show(f"the store: {in_one_line(str(error))}")
            return is_outage(error) and not self.records[name].kill_wanted

        try:
            return retry(call, should_retry, RESTART_S)
        finally:
            show("")

    def _end_restart(self, name: str, recorded: tuple[Run, ...], error: Exception) -> None:
        """End a job that could not start again. Its stored record names a run in `recorded`."""
        ids = {run.id for run in recorded}
        self._unsettled |= ids
        end = End(JobState.FAILED, f"the job could not start again after an upgrade: {error}")
        if self.records[name].kill_wanted:
            end = End(JobState.KILLED)
        for run in recorded:
            self.decisions.decide(run.last.name, end)
            self.decisions.conclude(run.id, Conclusion(end, keep_parts=True))
        record = self.records[name] = records.unrecoverable(self.records[name], "", end)
        self._save_unrecoverable(record)
        self._unsettled -= ids

    def _save_unrecoverable(self, record: JobRecord) -> None:
        write = functools.partial(records.save, self.store, record)
        retry(lambda: self.save_end(record, write), is_outage, RESTART_S)
        self._unsettled.discard(record.run)

    # Driving the tracker -------------------------------------------------------------------------

    def handle(self, event: events.Event | RunEvent) -> None:
        """Pass an event to the tracker, and perform the actions that it returns."""
        now = time.monotonic()
        paused_s = now - self._handled_at - TICK_S
        self._handled_at = now
        if paused_s > PAUSE_S:  # reports that arrived during the pause have not been read yet
            self.handle(events.ProcessPaused(paused_s))
        for action in self.tracker.handle(event, now):
            self._perform(action)

    def _observe(self, event: events.Event, actions: list[events.Action]) -> None:
        self.master_log.observe(event, actions)
        self.errands.observe(actions)

    def _tick(self) -> None:
        idle = IdleWatch(self.scheduler)
        while True:
            gevent.sleep(TICK_S)
            self.handle(events.Tick())
            for run in filter(None, map(self.tracker.run, self.silences.add(TICK_S))):
                self.handle(
                    RunEvent(run, lifecycle.Kill(interrupted=True, reason=abandoned.REASON))
                )
            progress = (entry for reported in self.notes.values() for entry in reported)
            idle.look(self.tracker.runs(), progress, time.monotonic())

    def _perform(self, action: tracker.Action) -> None:
        match action:
            case tracker.Assign():
                self.assign(action)
            case events.KillAttempt(worker=worker, attempt=attempt):
                self.mailbox(worker).kill(attempt)
            case tracker.SendUpdate(worker, update):
                self.mailbox(worker).update_reduce(update)
            case tracker.Ask(run) if self.tracker.is_loading(run):
                self._answer(action)  # not spawned, so that errors propagate to `_take_over`
            case tracker.Ask():
                self.spawn(self._answer, action)
            case tracker.RunEnded(run):
                self._drivers[run.id].ended()
                self.silences.end(run.id)
                self.run_ended.set()
                self.run_ended.clear()
            case _:
                self.journal.append(action)

    def assign(self, assignment: tracker.Assign) -> None:
        """Queue a task for its worker, with the job's environment variables filled in."""
        worker, subjob, task = assignment
        if self.libraries_differ:
            subjob = msgspec.structs.replace(subjob, compares_libraries=True)
        try:
            if subjob.spec.env or subjob.spec.secrets:
                subjob = msgspec.structs.replace(subjob, spec=self.vault.opened(subjob.spec))
        except JobError as error:
            self.spawn(self.handle, events.AttemptFailed(task.attempt, worker, str(error)))
        else:
            self.mailbox(worker).run(subjob, task)

    def _answer(self, ask: tracker.Ask) -> None:
        run, request = ask
        try:
            answer = lifecycle.Answer(request, self._drivers[run.id].perform(request))
        except TermOver:
            raise
        except Exception as error:
            log.warning("run %s: %s has failed: %s", run.id, type(request).__name__, error)
            answer = lifecycle.Answer(request, error=error)
        self.handle(RunEvent(run, answer))


def _restarting(loop: Callable[[], None]) -> None:
    """Run a background loop, and restart it after errors so that one job can't break it for all."""
    while True:
        try:
            return loop()
        except TermOver:
            raise
        except Exception:
            log.exception("a loop of the leader has failed, and starts again")
            gevent.sleep(RESTART_S)
