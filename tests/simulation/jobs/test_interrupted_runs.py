"""Tests of the real job lifecycle, with the leader interrupted after each action in turn.

Bugs are also injected into the lifecycle, and the simulation must detect them.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, count

import pytest

from mapreduce.engine.runs import journal_entries, requests
from mapreduce.engine.runs.cleanup import Cleaner
from mapreduce.engine.runs.run import Run as JobRun
from tests.simulation.jobs.lifecycle_faults import DEPOSES, without
from tests.simulation.jobs.plan import Plan, diamond
from tests.simulation.jobs.world import Run, World, simulate
from tests.support import lengths

pytestmark = pytest.mark.slow

SEEDS = 200


def succeeding(plan: Plan) -> Run:
    return simulate(plan)


def failing(plan: Plan) -> Run:
    """Simulate a job in which one of two parallel steps has a bad record."""
    [job] = plan.jobs
    first, left, *others = job.steps
    steps = first, replace(left, bad_maps=frozenset({0})), *others
    return simulate(replace(plan, jobs=(replace(job, steps=steps, max_attempts=2),)))


def killed(plan: Plan) -> Run:
    world = World(plan)
    world.at(3.0, lambda: world.users.kill(world.records["job"]))
    return Run.of(world)


def not_committing(plan: Plan) -> Run:
    """Simulate a single-step job whose commits often fail."""
    [job] = plan.jobs
    return simulate(replace(plan, jobs=(replace(job, steps=job.steps[:1]),), commits=0.7))


EXPECTED_STATES = {
    succeeding: {"succeeded"},
    failing: {"failed"},
    killed: {"killed"},
    not_committing: {"succeeded", "failed"},
}


def interrupted_runs(
    scenario, *, before: tuple[int, ...] = (), deposes: bool = False
) -> Iterator[Run]:
    """Yield runs in which a leader is interrupted after its first action, its second, and so on.

    `before` gives the number of actions after which each earlier leader is interrupted.
    """
    for actions in count(1):
        run = scenario(replace(diamond(), cuts=(*before, actions), deposes=deposes))
        yield run
        if run.world.counted["cuts"] <= len(before):
            return


@lengths.each(scenario=list(EXPECTED_STATES), deposes=DEPOSES)
def test_job_ends_correctly_wherever_its_leader_is_interrupted(scenario, deposes):
    runs = list(interrupted_runs(scenario, deposes=deposes))
    for run in runs:
        assert not run.violations, (run.world.plan.cuts, run.violations)
    assert len(runs) > 20
    assert {run.world.records["job"].state.value for run in runs} <= EXPECTED_STATES[scenario]


@pytest.mark.long
@lengths.each(first=[3, 25, 45, 70], deposes=DEPOSES)
def test_job_succeeds_when_the_second_leader_is_also_interrupted(first, deposes):
    for run in interrupted_runs(succeeding, before=(first,), deposes=deposes):
        assert not run.violations, (run.world.plan.cuts, run.violations)
        assert run.world.records["job"].state.value == "succeeded"


def test_independent_steps_run_at_the_same_time():
    world, together = World(replace(diamond(), task_s=2.0)), set()

    def look() -> None:
        attempts = (attempt for worker in world.workers.values() for attempt in worker.running)
        together.add(frozenset(attempt.task.job for attempt in attempts))
        world.after(0.1, look)

    world.at(0.0, look)
    world.run()
    assert {steps for steps in together if len(steps) > 1} == {frozenset({"job.2", "job.3"})}


# Bugs injected into the real lifecycle -----------------------------------------------------------


def deletes_at_once(self):
    yield from requests.Delete(list(self._unused))
    self._unused.clear()


def begins_too_early(self):
    waiting = (subjob for subjob in self.subjobs.values() if not subjob.is_begun)
    return [one for one in waiting if not one.needs or any(need.result for need in one.needs)]


def forgets_a_reader(self):
    begun = (one for one in self.subjobs.values() if one.result)
    return [need for one in begun for need in one.needs if need.has_files]


FAULTS = {
    "no decision": without(requests.Decide, lambda request: request.proposal),
    "a decision without the last entries": without(requests.LastEntries, lambda request: ()),
    "no decision to retract": without(requests.DecideRetraction),
    "no conclusion": without(requests.Conclude),
    "no retraction": without(requests.Retract),
    "no publishing": without(requests.Publish),
    "no stored layout": without(requests.SaveLayout),
    "no stored result": without(requests.SaveResult),
    "no stored takeover": without(requests.SaveTakeover),
    "no confirmed term": without(requests.ConfirmTerm),
    "no final record": without(requests.SaveEnd),
    "deleting before the decision": (Cleaner, "_delete_unused", deletes_at_once),
    "a join that waits for one step": (JobRun, "ready", begins_too_early),
    "deleting after the first reader": (JobRun, "unread", forgets_a_reader),
    "an ignored journal": (journal_entries, "replay", lambda *_, **__: ((), ())),
}
FIRST_RUNS = {
    "no decision to retract": lambda: interrupted_runs(not_committing),
    "no retraction": lambda: interrupted_runs(not_committing),
    "no stored takeover": lambda: [simulate(Plan.drawn(10))],
}
"""The runs to try first for each bug that only a few runs expose."""


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("fault", FAULTS)
def test_simulation_detects_bugs_injected_into_the_job_lifecycle(fault, monkeypatch):
    monkeypatch.setattr(*FAULTS[fault])
    scenarios = succeeding, not_committing, failing, killed
    cuts = (
        interrupted_runs(scenario, deposes=deposes)
        for scenario in scenarios
        for deposes in (True, False)
    )
    seeds = (simulate(Plan.drawn(seed)) for seed in range(1, SEEDS))
    assert any(run.violations for run in chain(FIRST_RUNS.get(fault, list)(), *cuts, seeds))
