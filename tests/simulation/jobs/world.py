"""A virtual cluster that is generated from a seed: clock, network, store, servers and users.

Time is virtual. The plan's faults are injected first. Afterwards everything works, and every job
must end. Finally the cluster must be completely idle.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable
from itertools import count
from random import Random
from typing import Any, NamedTuple

from dynamo.store import MemoryStore
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, JobStarted
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler
from mapreduce.features.outcomes import FullResult
from tests.simulation.jobs.leader import Leader
from tests.simulation.jobs.messages import Assignment
from tests.simulation.jobs.plan import JobPlan, Plan, StepPlan
from tests.simulation.jobs.record import Record
from tests.simulation.jobs.rules import Violation, check
from tests.simulation.jobs.trouble import FaultInjector
from tests.simulation.jobs.users import Users
from tests.simulation.jobs.work import ReduceInput, Store, run_map
from tests.simulation.jobs.worker import Worker

SETTLING_S = 12.0
"""The time that workers are given to learn that all jobs have ended."""
MAX_STRAGGLER_S = 40.0
"""The maximum duration of a straggler, so that jobs without backup tasks also end in time."""
PROBE = "probe"


class Run(NamedTuple):
    """A finished simulation and its rule violations."""

    world: World
    violations: tuple[Violation, ...]

    @classmethod
    def of(cls, world: World) -> Run:
        """Run `world` up to its first violation."""
        try:
            world.run()
        except Violation as violation:
            return cls(world, (violation,))
        except Exception as error:
            error.add_note(
                f"in the simulation of seed {world.plan.seed}: {command(world.plan.seed)}"
            )
            raise
        return cls(world, ())

    @property
    def report(self) -> str:
        seed = self.world.plan.seed
        details = f"for its events: {command(seed)}"
        return "\n".join([f"seed {seed}", *map(str, self.violations), details])


def simulate(plan: Plan, scheduler: type[Scheduler] = Scheduler) -> Run:
    return Run.of(World(plan, scheduler))


def simulate_seed(seed: int) -> Run:
    return simulate(Plan.drawn(seed))


def command(seed: int) -> str:
    """Return the shell command that prints the events of a seed."""
    return f"make simulate-jobs SEED={seed}"


class World:
    """The simulated cluster for a plan. `run` raises `Violation` if a rule is broken."""

    def __init__(
        self,
        plan: Plan,
        scheduler: type[Scheduler] = Scheduler,
        log: Callable[[str], None] | None = None,
    ) -> None:
        self.plan = plan
        self.dice = Random(plan.seed)
        self.now = 0.0
        self.has_trouble = True
        self.store = Store(walls=plan.walls)
        self.keys = MemoryStore()
        """The store in which masters keep layouts, journals and results."""
        self.records: dict[str, Record] = {}
        self.users = Users(self)
        self.trouble = FaultInjector(self)
        self.workers = {worker.name: Worker(self, worker) for worker in plan.workers}
        self.leader: Leader | None = None
        self.former: list[Leader] = []
        """Earlier leaders that may still believe that they lead."""
        self.term = 0
        """The newest leader's term. Writes from older terms are refused."""
        self.attempts: set[AttemptId] = set()
        """All attempts that any leader has assigned."""
        self.failed_commits: set[str] = set()
        self.counted: Counter[str] = Counter()
        """How often each kind of event has happened, for tests of the simulation itself."""
        # Use short delays, because simulated tasks are short and many should get backup attempts.
        self.policy = Policy(
            max_losses=plan.max_losses,
            full_store_wait_s=6.0,
            pieces_wait_s=2.0,
            reservation_wait_s=2.0,
            backup_after_s=1.0,
            preempt_after_s=plan.preempt_after_s,
        )
        self._make_scheduler = scheduler
        self._log = log
        self._agenda: list[tuple[float, int, Callable[..., None], tuple[Any, ...]]] = []
        self._order = count()

    def run(self) -> None:
        """Run until all jobs have ended and the cluster is idle again."""
        self._begin()
        bound = self.plan.trouble_s + self.plan.bound_s
        while not self._have_all_ended():
            if self.now > bound:
                remaining = (n for n, record in self.records.items() if not record.state.ended)
                raise Violation(f"never ended: {', '.join(remaining)}")
            self._step()
        self._settle()
        self._probe()

    def _have_all_ended(self) -> bool:
        ended = sum(record.state.ended for record in self.records.values())
        return ended == len(self.plan.jobs)

    def _begin(self) -> None:
        self.elect()
        for worker in self.workers.values():
            worker.leader = self.leader
            self.after(self.dice.uniform(0.0, 0.5), worker.beat)
        for job in self.plan.jobs:
            self.at(job.starts_at, self.users.submit, job)
        self.trouble.schedule()

    # Time and messages ---------------------------------------------------------------------------

    def at(self, when: float, call: Callable[..., None], *args: Any) -> None:
        heapq.heappush(self._agenda, (max(when, self.now), next(self._order), call, args))

    def after(self, seconds: float, call: Callable[..., None], *args: Any) -> None:
        self.at(self.now + seconds, call, *args)

    def send(self, deliver: Callable[..., None], *args: Any) -> None:
        """Send a message, which may be lost, late or duplicated."""
        if self.chance(self.plan.losses):
            self.counted["messages lost"] += 1
            return
        self.after(self._latency(), deliver, *args)
        if self.chance(self.plan.losses):
            self.counted["messages duplicated"] += 1
            self.after(self._latency(), deliver, *args)

    def _latency(self) -> float:
        late = self.chance(self.plan.losses)
        return self.dice.uniform(0.3, 8.0) if late else self.dice.uniform(0.001, 0.02)

    def chance(self, probability: float) -> bool:
        return self.has_trouble and probability > 0 and self.dice.random() < probability

    def duration(self, speed: float) -> float:
        """Return a random duration for an attempt."""
        seconds = self.dice.expovariate(1.0) * self.plan.task_s / speed + 0.01
        if self.chance(self.plan.stragglers):
            self.counted["stragglers"] += 1
            seconds = min(20 * seconds, MAX_STRAGGLER_S)
        return seconds

    def log(self, who: str, what: str) -> None:
        if self._log:
            self._log(f"{self.now:8.3f}  {who:<5} {what}")

    def _step(self) -> None:
        self.now, _, call, args = heapq.heappop(self._agenda)
        call(*args)

    def _until(self, when: float) -> None:
        while self._agenda and self._agenda[0][0] <= when:
            self._step()
        self.now = when

    # Masters -------------------------------------------------------------------------------------

    def elect(self) -> None:
        """Start a new leader, even if the previous leader still believes that it leads."""
        self.term += 1
        self.leader = Leader(self, self.term, self._make_scheduler(self.policy))
        self.leader.lead()

    def some_leader(self) -> Leader | None:
        """Return the master that a worker finds, which may be a deposed leader."""
        if self.former and self.former[-1].alive and self.chance(0.5):
            return self.former[-1]
        return self.leader

    @property
    def has_two_leaders(self) -> bool:
        return any(leader.alive for leader in self.former)

    # Task execution ------------------------------------------------------------------------------

    def new_record(self, job: JobPlan) -> Record:
        return Record(self, job)

    def run_map(self, assignment: Assignment, worker: str) -> FullResult:
        attempt = assignment.attempt
        self.store.place(attempt, self.workers[worker].plan.host)
        return run_map(self.step(attempt), attempt, assignment.skipping, self.store, worker)

    def reduce_input(self, assignment: Assignment, worker: str) -> ReduceInput:
        return ReduceInput(self.step(assignment.attempt), assignment.attempt, worker)

    def step(self, attempt: AttemptId) -> StepPlan:
        subjob = attempt.task.job
        job = self.records[store_keys.run_of(subjob)].plan
        return job.steps[int(subjob.rpartition(".")[2]) - 1]

    # Final checks --------------------------------------------------------------------------------

    def _settle(self) -> None:
        """Check that nothing is left of the jobs: no attempts, and no unused output."""
        if self.has_trouble:
            self.trouble.end()
        self._until(self.now + SETTLING_S)
        assert self.leader
        for worker in self.workers.values():
            check(not worker.running, f"{worker.name} still runs {list(worker.running)}")
        check(not self.leader.watch.open, f"these still hold slots: {self.leader.watch.open}")
        for status in self.leader.scheduler.workers():
            check(status.running == 0, f"a slot of {status.name} has leaked")
        for run in self.leader.tracker.runs():
            check(run.is_closed, f"{run.id} was not closed")
            for name in filter(self.leader.scheduler.knows, run.subjobs):
                check(not self.leader.scheduler.running(name), f"tasks of {name} still run")
        used = {a for r in self.records.values() for parts in r.published.values() for a in parts}
        left = [a for a in self.store.parts if a not in used and self.leader.watch.has_seen(a)]
        check(not left, f"unused output was not discarded: {left}")

    def _probe(self) -> None:
        """Check that a job with one task for each slot starts all of them immediately."""
        assert self.leader
        slots = sum(worker.plan.slots for worker in self.workers.values() if worker.alive)
        probe = JobStarted(PROBE, ((),) * slots, (), backups=False)
        actions = self.leader.scheduler.handle(probe, self.now)
        check(len(actions) == slots, f"{slots} free slots got {len(actions)} tasks")
