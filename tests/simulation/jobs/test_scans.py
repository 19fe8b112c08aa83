"""Tests of jobs over key scans, where each attempt of a map task reads different records.

All reducers must use the output of the same map attempt.
"""

from dataclasses import replace
from itertools import count

import pytest

from mapreduce.cluster.master.stored import journal
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.stages import ScheduledSubjob
from tests.simulation.jobs.plan import BIG_EVERY, JobPlan, Plan, StepPlan, diamond
from tests.simulation.jobs.world import World, simulate
from tests.support import lengths


def scanning(plan: Plan) -> Plan:
    def of_job(job: JobPlan) -> JobPlan:
        return replace(job, steps=tuple(replace(one, is_scan=not one.needs) for one in job.steps))

    return replace(plan, jobs=tuple(map(of_job, plan.jobs)))


def one_scan(seed: int, **trouble) -> Plan:
    """Return a plan whose scan job has more reducers than slots.

    Some reducers therefore finish before others have started.
    """
    step = StepPlan(map_nodes=((),) * 4, reduce_nodes=((),) * 9, is_scan=True)
    job = JobPlan(name="job", starts_at=0.0, steps=(step,), slow_start=0.05, backups=True)
    return replace(diamond(seed), jobs=(job,), **trouble)


def troubled(seed: int) -> Plan:
    return one_scan(seed, task_s=3.0, bound_s=1000.0, gone=4, crashes=3, masters=4, losses=0.02)


def check_succeeds(plan: Plan):
    run = simulate(plan)
    assert not run.violations, (plan, run.violations)
    assert run.world.records["job"].state is JobState.SUCCEEDED
    return run.world


@lengths.seeds(quick=2, in_ci=20, long=400)
def test_scan_jobs_violate_no_invariant_under_random_faults(seeds):
    for seed in (seed for seed in seeds if seed % BIG_EVERY):
        assert not simulate(scanning(Plan.drawn(seed))).violations, seed


@lengths.seeds(quick=2, in_ci=20, long=400)
def test_a_scan_survives_dead_workers_dead_leaders_and_lost_pieces(seeds):
    for seed in seeds:
        check_succeeds(troubled(seed))


@pytest.mark.slow
@pytest.mark.parametrize("deposes", [False, True])
def test_scan_job_succeeds_wherever_its_leader_is_interrupted(deposes):
    for actions in count(1):
        if not check_succeeds(one_scan(1, cuts=(actions,), deposes=deposes)).counted["cuts"]:
            break
    assert actions > 20


def test_scan_job_without_faults_reads_each_partition_once():
    world = check_succeeds(scanning(diamond()))
    tasks = [one.task for one in world.attempts if one.task.job == "job.1"]
    assert sorted(map(str, tasks)) == ["map-00000", "map-00001", "reduce-00000"]


@pytest.mark.slow
def test_simulation_detects_reducers_that_read_different_map_attempts(monkeypatch):
    monkeypatch.setattr(ScheduledSubjob, "outdated_reduces", lambda job: [])
    violations = (one for seed in range(1, 50) for one in simulate(troubled(seed)).violations)
    assert "differs from a sequential run" in str(next(violations))


def test_a_new_leader_keeps_the_finished_reduces_of_a_scan():
    world, done = World(one_scan(1, task_s=3.0)), []

    def replace_the_leader() -> None:
        entries = journal.read(world.keys, "job.1")
        done.extend(one for one in entries if one.attempt.task.kind == "reduce")
        if done:
            world.leader.die()
            world.elect()
        else:
            world.after(0.1, replace_the_leader)

    world.at(0.1, replace_the_leader)
    world.run()
    winners = world.records["job"].published["job.1"]
    assert done and {entry.attempt for entry in done} <= set(winners)
