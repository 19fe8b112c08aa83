"""A virtual master: it drives the scheduler for one term, like
`mapreduce.cluster.master.dispatcher`.

Effects that another master or the outside could see wait for the journal. Everything that was
decided before must be durable before a result is discarded, a job is committed or ended, or an
outcome is acknowledged. The journal accepts writes of any master. What a master writes after its
term is read by later leaders, before the entries of its successor. But effects that can't be undone
are refused to an older term. The master then stops; until then it believes that it leads.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from mapreduce.scheduling.events import (
    Action,
    AttemptId,
    AttemptWon,
    CommitFailed,
    CommitJob,
    DiscardResult,
    Event,
    FailureCounted,
    JobCommitted,
    JobEnded,
    JobKilled,
    JobStarted,
    JobState,
    KillAttempt,
    OutputLost,
    RunAttempt,
    TaskId,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.scheduling.scheduler import Scheduler
from tests.simulation.jobs.messages import Assignment, MapUpdate, Report, ReportReply
from tests.simulation.jobs.plan import SKIPPING_AFTER, JobPlan, WorkerPlan
from tests.simulation.jobs.rules import Watch
from tests.simulation.jobs.work import Result

if TYPE_CHECKING:
    from tests.simulation.jobs.world import World

TICK_S = 0.25
ATTEMPTS_OF_A_TERM = 1000
"""A leader's attempts have higher numbers than those of the leaders before it."""
Entry = AttemptWon | OutputLost | FailureCounted
"""A journal entry: a task is done, its output is lost, or an attempt has failed."""


@dataclass
class Record:
    """What the store has about a job. All masters read and write it."""

    plan: JobPlan
    state: JobState = JobState.RUNNING
    journal: dict[int, list[Entry]] = field(default_factory=lambda: defaultdict(list))
    """Term -> its entries, in order."""
    takeovers: int = -1
    """How often the job was taken over by a new leader; -1 before its start."""
    paused: bool = False
    kill_requested: bool = False
    winners: list[Result] | None = None
    """The results that make up the job's output; decided only once."""
    ended_at: float = 0.0

    def done(self) -> tuple[AttemptWon, ...]:
        """The finished tasks in the journal."""
        done: dict[TaskId, AttemptWon] = {}
        for term in sorted(self.journal):
            for entry in self.journal[term]:
                if isinstance(entry, AttemptWon):
                    done[entry.attempt.task] = entry
                elif isinstance(entry, OutputLost):
                    done.pop(entry.task, None)
        return tuple(done.values())

    def failed(self) -> tuple[FailureCounted, ...]:
        """The failed attempts in the journal."""
        entries = (entry for term in sorted(self.journal) for entry in self.journal[term])
        return tuple(entry for entry in entries if isinstance(entry, FailureCounted))


@dataclass
class Mailbox:
    """What a worker's next report will be answered with. A kill removes an unsent assignment."""

    session: int = 0
    number: int = 0
    journaled: int = 0
    run: dict[AttemptId, Assignment] = field(default_factory=dict)
    kill: dict[AttemptId, None] = field(default_factory=dict)


class Master:
    def __init__(self, world: World, term: int, scheduler: Scheduler) -> None:
        self.world = world
        self.term = term
        self.scheduler = scheduler
        self.watch = Watch(world, scheduler, str(self))
        self.alive = True
        self.write_s = 0.1
        """Maximum duration of a write to the journal."""
        self._mail: dict[str, Mailbox] = {}
        self._finished: defaultdict[str, list[AttemptId]] = defaultdict(list)
        """The finished maps of each job, in the order in which early reduces learn of them."""
        self._waiting: list[tuple[Callable[..., Any], tuple[Any, ...]]] = []
        """Calls that wait until everything decided before them is durable."""
        self._writing = False

    def __str__(self) -> str:
        return f"m{self.term}"

    def lead(self) -> None:
        """Take over all running jobs from the store, and start the clock."""
        self.world.log(str(self), "leads")
        for record in self.world.records.values():
            if record.state is JobState.RUNNING:
                self.start(record)
        self._tick()

    def die(self) -> None:
        self.world.log(str(self), "stops")
        self.alive = False

    def start(self, record: Record) -> None:
        """Start a job, or take it over from an earlier leader."""
        job = record.plan
        record.takeovers += 1
        if record.winners is not None:
            self._if_leading(self._publish, record)
            return
        done = record.done()
        finished = [d.attempt for d in done if d.attempt.task.kind == "map"]
        self._finished[job.name] += finished
        self.handle(
            JobStarted(
                job.name,
                job.map_nodes,
                job.reduce_nodes,
                job.max_attempts,
                hosts={worker.node: worker.host for worker in self.world.plan.workers},
                priority=job.priority,
                max_running=job.max_running,
                slow_start=job.slow_start,
                backups=job.backups,
                done=done,
                failed=record.failed(),
                first_attempt=record.takeovers * ATTEMPTS_OF_A_TERM + 1,
                resumed=record.takeovers > 0,
                workers=tuple(self.world.workers),
                paused=record.paused,
            )
        )
        if record.kill_requested:
            self.handle(JobKilled(job.name))

    def _tick(self) -> None:
        if self.alive:
            self.handle(Tick())
            self.world.after(TICK_S, self._tick)

    # Reports -------------------------------------------------------------------------------------

    def receive(self, report: Report) -> None:
        worker = self.world.workers[report.worker]
        if not self.alive:
            worker.find_leader()
            return
        mail = self._mail.setdefault(report.worker, Mailbox())
        if report.session > mail.session:
            if mail.session:
                self.handle(WorkerLost(report.worker))
            mail.session, mail.number, mail.journaled = report.session, 0, 0
        for outcome in report.finished:
            self.handle(outcome)
        if report.session == mail.session and report.number > mail.number:
            mail.number = report.number
            self.handle(_worker_reported(report, worker.plan))
            self._after_journal(self._acknowledge, mail, report.session, report.number)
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

    # The scheduler -------------------------------------------------------------------------------

    def handle(self, event: Event) -> None:
        if self.alive:
            actions = self.scheduler.handle(event, self.world.now)
            self.watch.check(event, actions)
            for action in actions:
                self._perform(action)

    def _perform(self, action: Action) -> None:
        match action:
            case RunAttempt(worker=worker, attempt=attempt):
                self.world.log(str(self), f"assigns {attempt} of {attempt.task.job} to {worker}")
                self._mail[worker].run[attempt] = self._assignment(action)
            case KillAttempt(worker=worker, attempt=attempt):
                mail = self._mail.setdefault(worker, Mailbox())
                if mail.run.pop(attempt, None) is None:
                    mail.kill[attempt] = None
            case AttemptWon(attempt=attempt):
                self._won(action)
            case FailureCounted(attempt=attempt):
                self._after_journal(self._journal(attempt.task.job).append, action)
            case OutputLost(task=task):
                self.world.log(str(self), f"has lost the output of {task} of {task.job}")
                self._after_journal(self._journal(task.job).append, action)
            case DiscardResult(attempt=attempt, winner=winner):
                if winner:
                    self._after_journal(self._journal(attempt.task.job).append, winner)
                self._if_leading(self.world.discard, attempt)
            case CommitJob(job=job):
                self._if_leading(self._commit, self.world.records[job])
            case JobEnded(job=job, state=state):
                self.world.log(str(self), f"{job} is {state}")
                self._if_leading(self.world.end, self.world.records[job], action)

    def _won(self, won: AttemptWon) -> None:
        task = won.attempt.task
        self.world.log(str(self), f"{won.attempt} of {task.job} has won")
        if task.kind == "map":
            self._finished[task.job].append(won.attempt)
        self._after_journal(self._journal(task.job).append, won)

    def _journal(self, job: str) -> list[Entry]:
        return self.world.records[job].journal[self.term]

    def _assignment(self, run: RunAttempt) -> Assignment:
        job = run.attempt.task.job
        skipping = self.world.records[job].plan.skips and run.failures >= SKIPPING_AFTER
        if run.attempt.task.kind == "map":
            return Assignment(run.attempt, skipping)
        maps = tuple(result.attempt for result in self.scheduler.map_results(job))
        return Assignment(run.attempt, skipping, maps, len(self._finished[job]))

    # The journal ---------------------------------------------------------------------------------

    def _after_journal(self, call: Callable[..., Any], *args: Any) -> None:
        """Call it when everything that was decided so far is durable."""
        self._waiting.append((call, args))
        if not self._writing:
            self._write()

    def _if_leading(self, call: Callable[..., Any], *args: Any) -> None:
        """The same, but only if this master still leads then."""
        self._after_journal(self._call_if_leading, call, args)

    def _call_if_leading(self, call: Callable[..., Any], args: tuple[Any, ...]) -> None:
        if self.term == self.world.term:
            call(*args)
        elif self.alive:
            self.world.counted["decisions refused"] += 1
            self.die()

    def _write(self) -> None:
        """Write everything that was decided since the last write began."""
        self._writing = True
        batch, self._waiting = self._waiting, []
        self.world.after(self.world.dice.uniform(0.05, 1.0) * self.write_s, self._written, batch)

    def _written(self, batch: list[tuple[Callable[..., Any], tuple[Any, ...]]]) -> None:
        for call, args in batch:
            if not self.alive:
                return
            call(*args)
        self._writing = False
        if self._waiting:
            self._write()

    def _commit(self, record: Record) -> None:
        job = record.plan.name
        if self.world.chance(self.world.plan.commits):
            self.world.failed_commits.add(job)
            self.handle(CommitFailed(job, "no quorum"))
            return
        winners = self.scheduler.map_results(job) + self.scheduler.reduce_results(job)
        record.winners = record.winners or winners
        if self.world.trouble.may_kill(self):
            return
        self._if_leading(self._publish, record)

    def _publish(self, record: Record) -> None:
        """Make the output visible. This can be repeated, because the output is decided."""
        self.world.commit(record)
        if self.world.trouble.may_kill(self):
            return
        job = record.plan.name
        if self.scheduler.knows(job):
            self.handle(JobCommitted(job))
        else:
            self.world.end(record, JobEnded(job, JobState.SUCCEEDED))


def _worker_reported(report: Report, plan: WorkerPlan) -> WorkerReported:
    return WorkerReported(
        report.worker,
        plan.node,
        plan.slots,
        report.running,
        host=plan.host,
        draining=report.draining,
        progress=report.progress,
        prefetch=report.prefetch,
    )
