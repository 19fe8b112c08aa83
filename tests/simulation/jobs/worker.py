"""A virtual worker, which runs attempts and reports their outcomes until they are durable.

The worker follows the rules of `mapreduce.cluster.worker.server`. It accepts a reply only if the
reply arrives in time, comes from the leader that received the report, and is not from an outdated
term. An outcome is reported until the leader replies. It is reported again to a new leader, unless
it is already in the journal.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptId,
    AttemptReturned,
    AttemptSucceeded,
    OutageKind,
)
from tests.simulation.jobs.messages import (
    Assignment,
    AttemptOutcome,
    KnownMaps,
    MapUpdate,
    Report,
    ReportReply,
)
from tests.simulation.jobs.plan import WorkerPlan
from tests.simulation.jobs.rules import check
from tests.simulation.jobs.work import BadRecord, PiecesMissing, ReduceInput

if TYPE_CHECKING:
    from tests.simulation.jobs.leader import Leader
    from tests.simulation.jobs.world import World

REPORT_S = 0.5
REPLY_TIMEOUT_S = 1.5
STUCK_S = 0.5
"""An attempt is considered long-running after this many seconds."""
SEARCH_SHARE = 0.5
"""The probability that a worker looks up the leader before a report, while faults are injected."""


@dataclass(slots=True)
class Running:
    """An attempt that is running or waiting for a slot.

    A reduce has read `input`, and knows the first `count` entries of the leader's list of finished
    maps.
    """

    assignment: Assignment
    term: int
    """The term of the leader that assigned this attempt."""
    unread: list[AttemptId]
    count: int
    began: float | None = None
    seconds: float = 0.0
    input: ReduceInput | None = None
    waits: bool = False
    """True if this reduce is waiting only for the output of unfinished maps."""

    def progress(self, now: float) -> float:
        return 0.0 if self.began is None else min(1.0, (now - self.began) / self.seconds)

    @property
    def needs_updates(self) -> bool:
        """True for a reduce that may not know all finished maps."""
        if self.assignment.attempt.task.kind == "map":
            return False
        return self.input is None or not self.input.complete


@dataclass(slots=True)
class Outcome:
    event: AttemptOutcome
    first_report: int = 0
    """The number of the first report that sent this outcome to the current leader, or 0."""
    has_reply: bool = False


@dataclass
class Worker:
    world: World
    plan: WorkerPlan
    leader: Leader | None = None
    alive: bool = True
    is_gone: bool = False
    """True if the worker has died permanently."""
    stalled_until: float = 0.0
    draining: bool = False
    session: int = 1
    number: int = 0
    last_reply: int = 0
    """The number of the newest report whose reply was carried out."""
    replied_at: float = 0.0
    term: int = 0
    running: dict[AttemptId, Running] = field(default_factory=dict)
    outcomes: dict[AttemptId, Outcome] = field(default_factory=dict)
    reported_at: dict[int, float] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return self.plan.name

    # Starts and crashes --------------------------------------------------------------------------

    def beat(self) -> None:
        """Report, and schedule the next report."""
        self.world.after(REPORT_S, self.beat)
        if self.alive and self.stalled_until <= self.world.now:
            is_silent = self.world.now - self.replied_at > REPLY_TIMEOUT_S
            if is_silent or self.world.chance(SEARCH_SHARE):
                self.find_leader()
            self._return_waiting()
            self.report()

    def crash(self) -> None:
        self.world.log(self.name, "dies")
        self.alive = False
        self.running.clear()
        self.outcomes.clear()

    def restart(self) -> None:
        if not self.alive and not self.is_gone:
            self.world.log(self.name, "is back")
            self.alive, self.draining = True, False
            self.session += 1
            self.number, self.last_reply, self.term = 0, 0, 0
            self.reported_at.clear()
            self.find_leader()

    def stall(self, seconds: float) -> None:
        self.world.log(self.name, f"stalls for {seconds:.1f} s")
        self.stalled_until = self.world.now + seconds

    def find_leader(self) -> None:
        """Look up the leader. Outcomes that are not journaled are resent to a new leader."""
        leader = self.world.some_leader()
        if leader is not self.leader:
            self.leader = leader
            self.world.counted["reported again"] += len(self.outcomes)
            for outcome in self.outcomes.values():
                outcome.first_report, outcome.has_reply = 0, False
            for running in self.running.values():
                running.count = 0
        self.replied_at = self.world.now

    # Reports and replies -------------------------------------------------------------------------

    def report(self) -> None:
        if self.leader is None or not self.alive or self.stalled_until > self.world.now:
            return
        self.number += 1
        self.reported_at[self.number] = self.world.now
        self.world.send(self.leader.receive, self._next_report())

    def _next_report(self) -> Report:
        now = self.world.now
        finished = [outcome for outcome in self.outcomes.values() if not outcome.has_reply]
        for outcome in finished:
            outcome.first_report = outcome.first_report or self.number
        return Report(
            self.name,
            self.session,
            self.number,
            tuple(self.running),
            tuple((a, r.progress(now)) for a, r in self.running.items()),
            self.prefetch,
            self.draining,
            tuple(outcome.event for outcome in finished),
            tuple(
                KnownMaps(attempt, running.count)
                for attempt, running in self.running.items()
                if running.needs_updates
            ),
        )

    def receive(self, leader: Leader, reply: ReportReply) -> None:
        """Apply the leader's reply, unless the reply is late or outdated."""
        if not self.alive or reply.session != self.session or leader is not self.leader:
            return
        if self.stalled_until > self.world.now:
            self.world.at(self.stalled_until, self.receive, leader, reply)
            return
        if reply.term < self.term:
            self.world.counted["replies refused"] += 1
            self.find_leader()
            return
        reported_at = self.reported_at.pop(reply.number, 0.0)
        is_late = self.world.now - reported_at > REPLY_TIMEOUT_S
        if reply.number <= self.last_reply or is_late:
            return
        self.term, self.last_reply, self.replied_at = reply.term, reply.number, self.world.now
        self._update_outcomes(reply)
        self._carry_out(reply)

    def _update_outcomes(self, reply: ReportReply) -> None:
        for attempt, outcome in list(self.outcomes.items()):
            if 0 < outcome.first_report <= reply.journaled:
                del self.outcomes[attempt]
            elif 0 < outcome.first_report <= reply.number:
                outcome.has_reply = True

    def _carry_out(self, reply: ReportReply) -> None:
        for attempt in reply.kill:
            self.running.pop(attempt, None)
        for assignment in reply.run:
            self._accept(assignment)
        for update in reply.updates:
            self._update_maps(update)
        self._fill_slots()

    # Attempts ------------------------------------------------------------------------------------

    @property
    def prefetch(self) -> int:
        """The number of attempts that may queue for a slot on this worker."""
        return self.plan.prefetch if self.world.has_trouble and not self._is_stuck else 0

    @property
    def _is_stuck(self) -> bool:
        """True if a long-running attempt occupies every slot."""
        long_ago = self.world.now - STUCK_S
        stuck = [r for r in self.running.values() if r.began is not None and r.began < long_ago]
        return len(stuck) == self.plan.slots

    def _accept(self, assignment: Assignment) -> None:
        if assignment.attempt not in self.running:
            same_term = all(running.term == self.term for running in self.running.values())
            has_room = len(self.running) < self.plan.slots + self.plan.prefetch
            # The leader may not yet know what a previous leader has just assigned.
            check(has_room or not same_term, f"{self.name} has more attempts than slots")
            running = Running(assignment, self.term, list(assignment.maps), assignment.count)
            self.running[assignment.attempt] = running

    def _fill_slots(self) -> None:
        while waiting := [r for r in self.running.values() if r.began is None]:
            if len(self.running) - len(waiting) == self.plan.slots:
                break
            self._begin(waiting[0])

    def _return_waiting(self) -> None:
        """Hand back attempts queued behind long-running attempts, so they can run elsewhere."""
        if self._is_stuck:
            for attempt in [a for a, r in self.running.items() if r.began is None]:
                self.world.counted["returned"] += 1
                self._end(AttemptReturned(attempt, self.name))

    def _begin(self, running: Running) -> None:
        world, attempt = self.world, running.assignment.attempt
        running.began, running.seconds = world.now, world.duration(self.plan.speed)
        if attempt.task.kind == "reduce":
            running.input = world.reduce_input(running.assignment, self.name)
        if self.plan.is_broken:
            world.after(0.05, self._on_time_over, running, self.session)
        elif self._read(running):
            world.after(running.seconds, self._on_time_over, running, self.session)

    def _update_maps(self, update: MapUpdate) -> None:
        running = self.running.get(update.attempt)
        if running and running.count <= update.count:
            running.unread += update.maps
            running.count = update.count
            if self._read(running) and running.waits:
                self._on_time_over(running, self.session)

    def _read(self, running: Running) -> bool:
        """Read new pieces. Returns False if that fails, which ends the attempt."""
        if running.input:
            unread, running.unread = running.unread, []
            try:
                running.input.read(unread, self.world.store)
            except PiecesMissing as error:
                self.world.counted["pieces missing"] += 1
                # The nodes of every second map's pieces don't answer, instead of lacking them.
                outage = OutageKind.UNAVAILABLE if error.maps[0].index % 2 else None
                attempt = running.assignment.attempt
                self._end(AttemptFailed(attempt, self.name, str(error), error.maps, outage=outage))
                return False
        return True

    def _on_time_over(self, running: Running, session: int) -> None:
        """Decide an attempt's outcome once its simulated duration has elapsed."""
        attempt = running.assignment.attempt
        if session != self.session or self.running.get(attempt) is not running:
            return
        plan = self.world.plan
        if self.world.chance(plan.deadly):
            self.world.counted["deadly"] += 1
            self.crash()
            self.world.after(self.world.dice.uniform(0.5, 4.0), self.restart)
        elif self.plan.is_broken:
            self._fail(running, "the worker lacks a file")
        elif self.world.chance(plan.failures):
            self._fail(running, "the task raised an exception")
        elif running.input and not running.input.complete:
            running.waits = True
        elif outage := self.world.store.outage:
            self.world.counted["interrupted"] += 1
            self._end(AttemptFailed(attempt, self.name, f"the store is {outage}", outage=outage))
        else:
            self._finish(running)

    def _finish(self, running: Running) -> None:
        attempt, store = running.assignment.attempt, self.world.store
        try:
            if running.input:
                result = running.input.reduce(store)
            else:
                result = self.world.run_map(running.assignment, self.name)
        except BadRecord as error:
            self._fail(running, str(error))
        else:
            self._end(AttemptSucceeded(attempt, self.name, result))

    def _fail(self, running: Running, error: str) -> None:
        self._end(AttemptFailed(running.assignment.attempt, self.name, error))

    def _end(self, event: AttemptOutcome) -> None:
        del self.running[event.attempt]
        self.outcomes[event.attempt] = Outcome(event)
        self._fill_slots()
        self.report()
