"""The job simulation with workers of different capacities, and steps that request resources.

Two more rules apply: no worker is overcommitted, and a large task starts while small tasks still
wait. Every job must end, which shows that there is no deadlock.
"""

import math
from dataclasses import replace
from random import Random

import msgspec
import pytest

from mapreduce.engine.scheduling import events, reservations
from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.engine.scheduling.scheduler import Scheduler
from tests.simulation.jobs.plan import JobPlan, Plan, StepPlan, WorkerPlan
from tests.simulation.jobs.rules import check
from tests.simulation.jobs.world import simulate
from tests.support import lengths


def scheduler_with(capacities: dict[str, Capacity], requests: dict[str, Resources]):
    """Return a scheduler class that applies these capacities and requests, and checks them."""

    class Checked(Scheduler):
        def handle(self, event: events.Event, now: float) -> list[events.Action]:
            if isinstance(event, events.WorkerReported):
                event = msgspec.structs.replace(event, capacity=capacities[event.worker])
            elif isinstance(event, events.JobStarted) and event.job in requests:
                event = msgspec.structs.replace(event, request=requests[event.job])
            actions = super().handle(event, now)
            for run in actions:
                if isinstance(run, events.RunAttempt) and requests.get(run.attempt.task.job):
                    self._check_room(run.worker)
            return actions

        def _check_room(self, name: str) -> None:
            worker, has = self._workers.get(name), capacities[name]
            asked = [requests.get(one.task.job, Resources()) for one in worker.attempts]
            slots = sum(math.ceil(one.cpus * worker.slots / has.cpus) or 1 for one in asked if one)
            check(slots <= worker.slots, f"{name} has too few CPUs for {asked}")
            for field in ("memory_bytes", "gpus"):
                needed = sum(getattr(one, field) for one in asked)
                check(needed <= getattr(has, field), f"{name} has too few {field} for {asked}")

    return Checked


def drawn(seed: int):
    """Return a seed's plan and a scheduler class with random capacities and requests.

    No worker dies permanently, because a request may fit only that worker.
    """
    plan, dice = Plan.drawn(seed).without("deaths"), Random(-seed)
    capacities = {
        worker.name: Capacity(worker.slots * dice.randint(1, 3), 100, dice.randint(0, 3))
        for worker in plan.workers
    }
    requests = {}
    for job in plan.jobs:
        for step in range(len(job.steps)):
            most = msgspec.structs.astuple(dice.choice(list(capacities.values())))[:3]
            amounts = (dice.choice((0, dice.randint(0, amount), amount)) for amount in most)
            requests[f"{job.name}.{step + 1}"] = Resources(*amounts if dice.random() < 0.6 else ())
    return replace(plan, bound_s=900.0, has_requests=True), scheduler_with(capacities, requests)


@lengths.seeds(quick=5, in_ci=40, long=200)
def test_jobs_with_resource_requests_violate_no_invariant(seeds: range) -> None:
    for seed in seeds:
        run = simulate(*drawn(seed))
        assert not run.violations, run.report


def test_simulation_detects_a_scheduler_that_ignores_resource_requests(monkeypatch) -> None:
    monkeypatch.setattr("mapreduce.engine.scheduling.resources.Claim.lacks", lambda *_: (0, 0, 0))
    reports = (simulate(*drawn(seed)).report for seed in range(1, 25))
    assert any("has too few" in report for report in reports)


def small_tasks_done_before_the_large_one(seed: int) -> int:
    workers = tuple(WorkerPlan(f"w{n}", f"n{n}", "", 6, 1.0, prefetch=seed % 2) for n in range(2))
    small = JobPlan(name="small", starts_at=0.0, steps=(_maps(600),))
    large = JobPlan(name="large", starts_at=3.0, steps=(_maps(1),))
    capacities = {worker.name: Capacity(cpus=6) for worker in workers}
    scheduler = scheduler_with(capacities, {"large.1": Resources(cpus=6)})
    run = simulate(
        Plan(seed=seed, workers=workers, jobs=(small, large), has_requests=True), scheduler
    )
    assert not run.violations, run.report
    tasks = run.world.leader.scheduler.tasks
    began = tasks("large.1")[0].attempts[0].started_at
    return sum(task.attempts[-1].ended_at < began for task in tasks("small.1"))


def _maps(count: int) -> StepPlan:
    return StepPlan(map_nodes=((),) * count, reduce_nodes=())


@pytest.mark.parametrize("seed", lengths.first(range(1, 5), in_ci=2))
def test_reservation_keeps_small_tasks_from_starving_a_large_task(seed, monkeypatch) -> None:
    assert small_tasks_done_before_the_large_one(seed) < 150
    monkeypatch.setattr(reservations, "wanted", lambda *_: None)
    assert small_tasks_done_before_the_large_one(seed) > 550
