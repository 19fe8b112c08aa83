"""Simulation plans: the workers, jobs and faults ("trouble") that are generated from a seed."""

from dataclasses import dataclass, replace
from random import Random

from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan.specs import JobSpec, Read, StepSpec

TROUBLE_S = 25.0
"""How long faults are injected. Afterwards everything works, and all remaining jobs must end."""
BIG_EVERY = 250
"""One in this many seeds has 10,000 tasks."""

DIAMOND = ((), (0,), (0,), (1, 2))
GRAPHS = (((),), ((),), ((),), ((), (0,)), ((), (), (0, 1)), DIAMOND)
"""The possible job graphs. Each graph lists, for every step, the steps whose output it reads."""

TROUBLE = {
    "losses": "reports and replies are lost, late or duplicated",
    "crashes": "workers die with everything that they had, and restart",
    "deaths": "workers die permanently",
    "stalls": "workers are silent for a while",
    "failures": "tasks sometimes raise an exception",
    "stragglers": "attempts take twenty times as long",
    "deadly": "attempts kill their worker",
    "gone": "pieces of finished maps become unreadable",
    "hosts": "hosts with their workers and copies are killed, cut off, slow, full or replaced",
    "walls": "of three or more workers, two can't read each other's pieces",
    "wishes": "users kill, pause and resume jobs, kill tasks, and drain workers",
    "masters": "leaders die, or continue as if they still led",
    "commits": "commits fail",
    "outages": "the store is full or unavailable to tasks for a while",
}


@dataclass(frozen=True)
class WorkerPlan:
    name: str
    node: str
    host: str
    slots: int
    speed: float
    prefetch: int
    """Maximum number of attempts that wait for a slot."""
    is_broken: bool = False
    """True if every attempt fails on this worker."""


@dataclass(frozen=True, kw_only=True)
class StepPlan:
    """The tasks of a step, and the errors in its input."""

    map_nodes: tuple[tuple[str, ...], ...]
    reduce_nodes: tuple[tuple[str, ...], ...]
    salt: int = 0
    bad_maps: frozenset[int] = frozenset()
    """Map tasks with a bad record."""
    wide_maps: frozenset[int] = frozenset()
    """Map tasks whose result is too large for the store."""
    needs: tuple[int, ...] = ()
    """The earlier steps whose output this step reads."""
    is_scan: bool = False
    """True if each attempt of a map task reads different records."""

    @property
    def maps(self) -> int:
        return len(self.map_nodes)

    @property
    def reduces(self) -> int:
        return len(self.reduce_nodes)


@dataclass(frozen=True, kw_only=True)
class JobPlan:
    """A job as its user submits it."""

    name: str
    starts_at: float
    steps: tuple[StepPlan, ...]
    max_attempts: int = 4
    priority: float = 1.0
    max_running: int = 0
    slow_start: float = 1.0
    backups: bool = False
    person: str = ""
    skips: bool = False
    """True if bad records may be skipped after some failures."""

    @property
    def must_fail(self) -> bool:
        return not self.skips and any(step.bad_maps for step in self.steps)

    @property
    def spec(self) -> JobSpec:
        reads = ([Read(step=need) for need in step.needs] or [Read()] for step in self.steps)
        return JobSpec(
            name=self.name,
            inputs=(InputSpec("/in"),),
            output="/out",
            steps=tuple(
                StepSpec(reducers=step.reduces, reads=tuple(read))
                for step, read in zip(self.steps, reads)
            ),
            max_attempts=self.max_attempts,
            priority=self.priority,
            max_running=self.max_running,
            slow_start=self.slow_start,
            backups=self.backups,
            skip_bad_records=int(self.skips),
        )


@dataclass(frozen=True, kw_only=True)
class Plan:
    """The parameters of one simulation run.

    In the fault fields, an integer is a number of events at random times, and a float is a
    probability.
    """

    seed: int
    workers: tuple[WorkerPlan, ...]
    jobs: tuple[JobPlan, ...]
    task_s: float = 0.7
    """Mean duration of a task."""
    trouble_s: float = TROUBLE_S
    bound_s: float = 150.0
    """Every job must end within this time after fault injection stops."""
    max_losses: int = 1000
    preempt_after_s: float = 0.0
    has_requests: bool = False
    """True if the scheduler is made to give some tasks more than one slot."""
    losses: float = 0.0
    crashes: int = 0
    deaths: int = 0
    stalls: int = 0
    failures: float = 0.0
    stragglers: float = 0.0
    deadly: float = 0.0
    gone: int = 0
    hosts: int = 0
    walls: frozenset[frozenset[str]] = frozenset()
    """Pairs of workers that can't read each other's pieces while faults are injected."""
    wishes: int = 0
    masters: int = 0
    commits: float = 0.0
    outages: int = 0
    cuts: tuple[int, ...] = ()
    """The leader of each term dies after this number of actions."""
    deposes: bool = False
    """If true, a leader interrupted by `cuts` keeps running alongside its successor."""

    def without(self, *kinds: str) -> "Plan":
        """Return a copy of the plan without the given kinds of faults."""
        nothing: dict[str, object] = {**dict.fromkeys(kinds, 0)}
        if "walls" in kinds:
            nothing["walls"] = frozenset()
        return replace(self, **nothing)  # type: ignore[arg-type]

    @classmethod
    def drawn(cls, seed: int) -> "Plan":
        """Generate the plan for a seed, with about half of the kinds of faults enabled."""
        dice = Random(seed)
        if seed % BIG_EVERY == 0:
            return _shared(big(seed, dice))

        def some(*amounts: float) -> float:
            return dice.choice((0, *amounts)) if dice.random() < 0.7 else 0

        workers = _workers(dice, dice.randint(1, 6))
        plan = cls(
            seed=seed,
            workers=workers,
            jobs=tuple(_job(dice, f"job{i}") for i in range(dice.randint(1, 4))),
            max_losses=dice.choice((1000, 1000, 8)),
            losses=some(0.02, 0.1),
            crashes=int(some(1, 3, 8)),
            deaths=int(some(1, 2)),
            stalls=int(some(1, 3, 8)),
            failures=some(0.02, 0.15),
            stragglers=some(0.02, 0.1),
            deadly=some(0.01, 0.05),
            gone=int(some(1, 4, 10)),
            wishes=int(some(1, 4, 8)),
            masters=int(some(1, 2, 4)),
            commits=some(0.3),
            walls=_walls(dice, workers) if dice.random() < 0.3 else frozenset(),
            outages=int(some(1, 3)),
            hosts=int(some(1, 3, 8)),
        )
        return _shared(plan)


def _shared(plan: Plan) -> Plan:
    """Divide the plan's jobs among users, and enable preemption for half of the seeds."""
    dice = Random(f"people of {plan.seed}")
    jobs = tuple(replace(job, person=dice.choice(("ann", "bo", "cy"))) for job in plan.jobs)
    return replace(plan, jobs=jobs, preempt_after_s=dice.choice((0.0, 0.0, 0.5, 3.0)))


def contested(seed: int) -> Plan:
    """Return the seed's plan, changed so that users have more long tasks than there are slots."""
    dice, plan = Random(seed), Plan.drawn(seed)
    long = (_job(dice, f"long{i}", maps=20, reduces=2, bad=0.0) for i in range(4))
    jobs = (*long, _job(dice, "other"))
    return _shared(replace(plan, jobs=jobs, task_s=3.0, bound_s=2000.0))


def big(seed: int, dice: Random, tasks: int = 10_000) -> Plan:
    """Return a plan with many workers, one huge job, a few small jobs and occasional faults."""
    reduces = 20
    long = _job(dice, "long", starts_at=0.0, maps=tasks - reduces, reduces=reduces, bad=0.0)
    return Plan(
        seed=seed,
        workers=_workers(dice, 60),
        jobs=(long, *(_job(dice, f"job{i}", bad=0.0) for i in range(3))),
        bound_s=600.0,
        losses=0.01,
        crashes=12,
        deaths=3,
        stalls=12,
        failures=0.001,
        stragglers=0.005,
        gone=20,
        masters=1,
    )


def cramped(seed: int) -> Plan:
    """Return a plan where early reduces may hold all slots when a worker running maps dies."""
    dice = Random(seed)
    workers = (replace(worker, slots=1, prefetch=0) for worker in _workers(dice, 2))
    job = _job(dice, "job", starts_at=0.0, maps=4, reduces=2, bad=0.0)
    job = replace(job, slow_start=0.05, max_running=0)
    return Plan(seed=seed, workers=tuple(workers), jobs=(job,), task_s=3.0, deaths=1)


def walled(seed: int) -> Plan:
    """Return a plan whose only fault is that two of three workers can't reach each other."""
    dice = Random(seed)
    workers = _workers(dice, 3)
    job = _job(dice, "job", starts_at=0.0, maps=6, reduces=3, bad=0.0)
    nodes = tuple((f"n{i}",) for i in range(3))
    step = StepPlan(map_nodes=2 * nodes, reduce_nodes=nodes)
    job = replace(job, steps=(step,), max_attempts=2, max_running=0, backups=False)
    walls = _walls(dice, workers)
    return Plan(seed=seed, workers=workers, jobs=(job,), walls=walls, trouble_s=300.0, max_losses=8)


def sick(seed: int) -> Plan:
    """Return the seed's plan with a broken worker, and a job whose result is too large to store.

    Every attempt fails on the broken worker, while the other workers are busy.
    """
    dice = Random(seed)
    broken, *sound = (replace(one, slots=1) for one in _workers(dice, dice.randint(2, 3)))
    jobs = [_job(dice, f"job{i}", maps=dice.randint(1, 4), bad=0.0) for i in range(3)]
    wide = _job(dice, "wide", maps=3, bad=0.0)
    steps = (replace(wide.steps[0], wide_maps=frozenset({dice.randrange(3)})),)
    return replace(
        Plan.drawn(seed),
        workers=(replace(broken, is_broken=True), *sound),
        jobs=(*jobs, replace(wide, steps=steps)),
        walls=frozenset(),
        task_s=4.0,
        bound_s=600.0,
    )


def crowded(seed: int) -> Plan:
    """Return a fault-free plan in which one job fills all slots and small jobs arrive later."""
    dice = Random(seed)
    small = (
        _job(dice, f"small{i}", starts_at=dice.uniform(3.0, 15.0), maps=3, reduces=2, bad=0.0)
        for i in range(3)
    )
    jobs = (_job(dice, "long", starts_at=0.0, maps=300, reduces=2, bad=0.0), *small)
    same = (replace(job, priority=1.0, max_running=0) for job in jobs)
    return Plan(seed=seed, workers=_workers(dice, 4), jobs=tuple(same))


def diamond(seed: int = 1) -> Plan:
    """Return a fault-free plan with one small job whose steps fork and join."""
    two = (("n0",), ("n1",))
    steps = (StepPlan(map_nodes=two, reduce_nodes=two[:1], needs=needs) for needs in DIAMOND)
    job = JobPlan(name="job", starts_at=0.0, steps=tuple(steps))
    return Plan(seed=seed, workers=_workers(Random(seed), 2), jobs=(job,), task_s=0.2)


def _walls(dice: Random, workers: tuple[WorkerPlan, ...]) -> frozenset[frozenset[str]]:
    if len(workers) < 3:
        return frozenset()
    return frozenset({frozenset(worker.name for worker in dice.sample(workers, 2))})


def _workers(dice: Random, count: int) -> tuple[WorkerPlan, ...]:
    return tuple(
        WorkerPlan(
            name=f"w{i}",
            node=f"n{i}",
            host=f"h{i // 2}",
            slots=dice.randint(1, 4),
            speed=dice.choice((1.0, 1.0, 0.5)),
            prefetch=dice.choice((0, 0, 2)),
        )
        for i in range(count)
    )


def _job(
    dice: Random,
    name: str,
    starts_at: float | None = None,
    maps: int | None = None,
    reduces: int | None = None,
    bad: float = 0.15,
) -> JobPlan:
    """Generate a random job. If `maps` is given, the job has a single step."""
    graph = dice.choice(GRAPHS) if maps is None else GRAPHS[0]
    steps = (_step(dice, needs, maps, reduces, bad / len(graph)) for needs in graph)
    return JobPlan(
        name=name,
        starts_at=dice.uniform(0.0, 15.0) if starts_at is None else starts_at,
        steps=tuple(steps),
        max_attempts=dice.choice((2, 4, 4, 6)),
        priority=dice.choice((1.0, 1.0, 2.0, 0.5)),
        max_running=dice.choice((0, 0, 0, 1, 3)) if (maps or 0) < 100 else 0,
        slow_start=dice.choice((1.0, 0.05, 0.5)),
        backups=dice.random() < 0.7,
        skips=dice.random() < 0.7,
    )


def _step(
    dice: Random, needs: tuple[int, ...], maps: int | None, reduces: int | None, bad: float
) -> StepPlan:
    maps = dice.randint(0, 4 if needs else 10) if maps is None else maps
    return StepPlan(
        salt=dice.randrange(1000),
        map_nodes=_places(dice, maps),
        reduce_nodes=_places(dice, dice.randint(0, 3) if reduces is None else reduces),
        bad_maps=frozenset({dice.randrange(maps)} if maps and dice.random() < bad else ()),
        needs=needs,
    )


def _places(dice: Random, count: int) -> tuple[tuple[str, ...], ...]:
    """Choose for each task up to three nodes that store its data. Some nodes have no worker."""
    nodes = [f"n{i}" for i in range(8)]
    return tuple(tuple(dice.sample(nodes, dice.randint(0, 3))) for _ in range(count))
