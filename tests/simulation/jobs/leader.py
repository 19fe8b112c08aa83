"""A virtual master for one term: the real tracker, with simulated mailboxes, journal and I/O.

Each request of a run takes some time, and the master may die before or after it takes effect. The
store accepts the writes of any master. Only decisions are refused to an older term; the master then
stops. Until then it believes that it leads.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import msgspec

from dynamo.errors import DynamoError
from mapreduce.cluster.master.stored import journal
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import ReduceTask
from mapreduce.engine.runs import lifecycle, requests, tracker
from mapreduce.engine.runs.journal_entries import Entry
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import RunEvent, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.errors import JobError, TermOver
from mapreduce.features.report.reporter import FullReporter
from mapreduce.features.reuse.reuser import Reuser
from mapreduce.features.skipping import search
from tests.simulation.jobs.messages import Assignment, MapUpdate, Report, ReportReply
from tests.simulation.jobs.plan import WorkerPlan
from tests.simulation.jobs.record import Record
from tests.simulation.jobs.rules import RuleChecker
from tests.simulation.jobs.work import WIDE

if TYPE_CHECKING:
    from tests.simulation.jobs.world import World

TICK_S = 0.25
RETRY_S = 10.0
"""The delay before a failed journal write is retried."""


@dataclass
class Mailbox:
    """The pending reply to a worker's next report. A kill cancels an unsent assignment."""

    session: int = 0
    number: int = 0
    journaled: int = 0
    run: dict[AttemptId, Assignment] = field(default_factory=dict)
    kill: dict[AttemptId, None] = field(default_factory=dict)


class Leader:
    def __init__(self, world: World, term: int, scheduler: Scheduler) -> None:
        self.world = world
        self.term = term
        self.scheduler = scheduler
        self.watch = RuleChecker(world, scheduler, str(self))
        self.tracker = Tracker(scheduler, self._observe, Reuser, FullReporter())
        self.alive = True
        self.write_s = 0.1
        """Maximum duration of a call to the store or to the other masters."""
        self.actions = 0
        """The number of actions performed. A request is counted when made and again when done."""
        self._mail: defaultdict[str, Mailbox] = defaultdict(Mailbox)
        self._finished: defaultdict[str, list[AttemptId]] = defaultdict(list)
        """The finished maps of each subjob, in the order in which early reduces learn of them."""
        self._unwritten: list[Entry] = []
        self._refused: dict[str, str] = {}
        """Maps each subjob with a refused journal entry to the reason for the refusal."""
        self._sequences: Counter[str] = Counter()
        self._waiting: list[tuple[Callable[..., Any], tuple[Any, ...]]] = []
        """Calls that wait until all earlier entries are in the journal."""
        self._writing = False

    def __str__(self) -> str:
        return f"m{self.term}"

    def lead(self) -> None:
        """Take over all running jobs, and start the clock."""
        self.world.log(str(self), "leads")
        for record in self.world.records.values():
            if record.state is JobState.RUNNING:
                workers = tuple(self.world.workers)
                self.handle(RunEvent(self._run_of(record), lifecycle.TakeOver(0.0, workers)))
        self._tick()

    def die(self) -> None:
        self.world.log(str(self), "stops")
        self.alive = False

    def start(self, record: Record) -> None:
        """Start a new job."""
        run = self._run_of(record)
        record.begin(run, self.term)
        self.handle(RunEvent(run, lifecycle.Begin()))

    def tell(self, record: Record, event: lifecycle.Event) -> None:
        """Forward a user's request to the job's run."""
        if run := self.tracker.run(record.plan.name):
            self.handle(RunEvent(run, event))

    def _run_of(self, record: Record) -> Run:
        run = record.new_run(self.scheduler)
        run.paused, run.kill_wanted = record.paused, record.kill_requested
        run.takeovers, run.person = record.takeovers, record.plan.person
        return run

    def _tick(self) -> None:
        if self.alive:
            self.handle(events.Tick())
            self.world.after(TICK_S, self._tick)

    # Reports -------------------------------------------------------------------------------------

    def receive(self, report: Report) -> None:
        worker = self.world.workers[report.worker]
        if not self.alive or any(map(self.tracker.is_loading, self.tracker.runs())):
            worker.find_leader()
            return
        mail = self._mail[report.worker]
        if report.session > mail.session:
            if mail.session:
                self.handle(events.WorkerLost(report.worker))
            mail.session, mail.number, mail.journaled = report.session, 0, 0
        for outcome in report.finished:
            self.handle(outcome)
        if report.session == mail.session and report.number > mail.number:
            mail.number = report.number
            self.handle(_worker_reported(report, worker.plan))
            self._after_journal(self._acknowledge, mail, report.session, report.number)
            if self.alive:
                self.world.send(worker.receive, self, self._reply(mail, report))

    def _acknowledge(self, mail: Mailbox, session: int, number: int) -> None:
        if mail.session == session:
            mail.journaled = max(mail.journaled, number)

    def _reply(self, mail: Mailbox, report: Report) -> ReportReply:
        kill, run = tuple(mail.kill), tuple(mail.run.values())
        mail.kill.clear()
        mail.run.clear()
        updates = tuple(
            MapUpdate(known.attempt, tuple(finished[known.count :]), len(finished))
            for known in report.known_maps
            if len(finished := self._finished[known.attempt.task.job]) > known.count
        )
        return ReportReply(
            self.term, report.session, report.number, mail.journaled, kill, run, updates
        )

    def _observe(self, event: events.Event, actions: list[events.Action]) -> None:
        self.watch.check(event, actions)
        # Early reduces that a previous leader started need to learn of the finished maps.
        if isinstance(event, events.JobStarted):
            maps = (won.attempt for won in event.done if won.attempt.task.kind == "map")
            self._finished[event.job] += maps

    # Actions -------------------------------------------------------------------------------------

    def handle(self, event: events.Event | RunEvent) -> None:
        for action in self.tracker.handle(event, self.world.now) if self.alive else ():
            if self.alive:
                self._perform(action)
                self._count(action)

    def _count(self, action: tracker.Action) -> None:
        self.actions += 1
        self.world.trouble.after_action(self, action)

    def _perform(self, action: tracker.Action) -> None:
        match action:
            case tracker.Assign(worker, _, task):
                attempt = task.attempt
                self.world.log(str(self), f"assigns {attempt} of {attempt.task.job} to {worker}")
                self._mail[worker].run[attempt] = self._assignment(action)
            case events.KillAttempt(worker=worker, attempt=attempt):
                if self._mail[worker].run.pop(attempt, None) is None:
                    self._mail[worker].kill[attempt] = None
            case tracker.Ask(_, requests.FlushJournal()):
                self._after_journal(self._answer, action)
            case tracker.Ask(_, requests.LastEntries(subjob)) if self._has_wide(subjob.name):
                self._after_journal(self._answer, action)
            case tracker.Ask(_, requests.Wait(seconds)):
                self.world.after(seconds, self._answer, action)
            case tracker.Ask():
                self.world.after(self._latency_s(), self._answer, action)
            case tracker.RunEnded(run):
                self.world.log(str(self), f"{run.id} is {run.end.state}")
                self.world.records[run.id].announce(run)
            case events.AttemptWon() | events.OutputLost() | events.FailureCounted():
                self._append(action)

    def _assignment(self, assign: tracker.Assign) -> Assignment:
        task, job = assign.task, assign.subjob.name
        pieces = task.pieces if isinstance(task, ReduceTask) else ()
        maps = (AttemptId(TaskId(job, "map", one.map_index), one.attempt) for one in pieces)
        count = len(self._finished[job])
        return Assignment(
            task.attempt, search.is_due(assign.subjob.spec, task), tuple(maps), count, assign
        )

    def _answer(self, ask: tracker.Ask) -> None:
        if not self.alive:
            return
        run, request = ask
        self.world.log(str(self), f"{run.id}: {type(request).__name__}")
        try:
            if isinstance(request, requests.LastEntries):
                answer = lifecycle.Answer(request, self._last_entries(request.subjob.name))
            else:
                result = self.world.records[run.id].perform(request, run, self.term)
                answer = lifecycle.Answer(request, result)
        except TermOver:
            self.world.counted["decisions refused"] += 1
            self.die()
            return
        except DynamoError as error:
            answer = lifecycle.Answer(request, error=error)
        self._count(ask)
        self.handle(RunEvent(run, answer))

    def _latency_s(self) -> float:
        return self.world.dice.uniform(0.05, 1.0) * self.write_s

    # The journal ---------------------------------------------------------------------------------

    def _append(self, entry: Entry) -> None:
        self.world.log(str(self), f"notes {type(entry).__name__} in {_job(entry)}")
        if isinstance(entry, events.AttemptWon) and entry.attempt.task.kind == "map":
            self._finished[_job(entry)].append(entry.attempt)
        self._unwritten.append(entry)
        self._after_journal(lambda: None)

    def _has_wide(self, subjob: str) -> bool:
        """Return whether an unwritten journal entry is too large to include in a decision."""
        won = (one for one in self._unwritten if isinstance(one, events.AttemptWon))
        return any(_job(one) == subjob and one.result.worker is WIDE for one in won)

    def _last_entries(self, subjob: str) -> list[Entry]:
        if subjob in self._refused:
            self.world.failed_commits.add(subjob)
            raise JobError(self._refused[subjob])
        return [one for one in self._unwritten if _job(one) == subjob]

    def _after_journal(self, call: Callable[..., Any], *args: Any) -> None:
        self._waiting.append((call, args))
        if not self._writing:
            self._write()

    def _write(self) -> None:
        """Write all entries that were appended since the last write began."""
        self._writing = True
        calls, self._waiting = self._waiting, []
        # Journal writes are slow, so that any call that does not wait for them overtakes them.
        self.world.after(3 * self._latency_s(), self._written, len(self._unwritten), calls)

    def _written(self, count: int, calls: list[tuple[Callable[..., Any], tuple[Any, ...]]]) -> None:
        if not self.alive:
            return
        items = {}
        for job in dict.fromkeys(map(_job, self._unwritten[:count])):
            entries = [entry for entry in self._unwritten[:count] if _job(entry) == job]
            key = store_keys.journal(job, self.term, self._sequences[job])
            items[job] = {key: msgspec.msgpack.encode(entries)}
        try:
            refused = journal.put(self.world.keys, items)
        except DynamoError:
            self.world.after(RETRY_S, self._written, count, calls)
            return
        self._sequences.update(items.keys())
        del self._unwritten[:count]
        self._refused |= refused
        for job, reason in refused.items():
            self.handle(events.JournalFailed(job, reason))
        for call, args in calls:
            call(*args)
        self._writing = False
        if self._waiting:
            self._write()


def _job(entry: Entry) -> str:
    return (entry.task if isinstance(entry, events.OutputLost) else entry.attempt.task).job


def _worker_reported(report: Report, plan: WorkerPlan) -> events.WorkerReported:
    return events.WorkerReported(
        report.worker,
        plan.node,
        plan.slots,
        report.running,
        host=plan.host,
        draining=report.draining,
        progress=report.progress,
        prefetch=report.prefetch,
    )
