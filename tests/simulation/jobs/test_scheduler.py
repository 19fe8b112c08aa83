"""The scheduler in a virtual cluster violates no invariant, and results match a sequential run.

The modules in `tests/simulation/jobs/`: `plan` has the parameters of a seed; `world` has clock,
store and elections; `worker` and `leader` drive the tracker; `users` and `trouble` disturb it;
`work` has the jobs; `rules`, `shares` and `record` check what must hold.
`make simulate-jobs SEED=7` prints the events of one seed, SEEDS=10000 runs many.
"""

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable

import pytest

from mapreduce.cluster.master.stored import journal
from mapreduce.engine.runs import lifecycle
from mapreduce.engine.scheduling import fairness, retry
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.scheduling.stages import ScheduledSubjob
from tests.simulation.jobs.__main__ import main
from tests.simulation.jobs.plan import (
    BIG_EVERY,
    TROUBLE,
    JobPlan,
    Plan,
    StepPlan,
    contested,
    crowded,
    sick,
    walled,
)
from tests.simulation.jobs.world import World, simulate, simulate_seed
from tests.support import lengths
from tests.support.waiting import DEADLINE_S


@lengths.seeds(quick=10, in_ci=100, long=500)
def test_scheduler_violates_no_invariant_under_random_faults(seeds: range) -> None:
    for seed in seeds:
        run = simulate_seed(seed)
        assert not run.violations, run.report


@pytest.mark.long
def test_scheduler_violates_no_invariant_with_ten_thousand_tasks() -> None:
    plan = Plan.drawn(BIG_EVERY)
    assert sum(step.maps + step.reduces for step in plan.jobs[0].steps) >= 10_000
    run = simulate(plan)
    assert not run.violations, run.report


@lengths.seeds(in_ci=10, long=30)
def test_without_faults_each_job_succeeds_unless_its_input_is_bad(seeds: range) -> None:
    for seed in seeds:
        run = simulate(Plan.drawn(seed).without(*TROUBLE))
        assert not run.violations, run.report
        for name, record in run.world.records.items():
            expected = "failed" if record.plan.must_fail else "succeeded"
            assert record.state.value == expected, (name, run.report)


@pytest.mark.parametrize("seed", lengths.first(range(1, 21), quick=2, in_ci=20))
def test_the_attempts_of_a_killed_job_are_gone_within_two_seconds(seed: int) -> None:
    step = StepPlan(map_nodes=((),) * 50, reduce_nodes=((),))
    job = JobPlan(name="job", starts_at=0.0, steps=(step,))
    world = World(Plan(seed=seed, workers=Plan.drawn(seed).workers, jobs=(job,), task_s=1000.0))
    attempts: list[int] = []

    def count() -> None:
        attempts.append(sum(len(worker.running) for worker in world.workers.values()))

    killed_at = 3.0 + seed / 20
    world.at(killed_at, count)
    world.at(killed_at, lambda: world.users.kill(world.records["job"]))
    world.at(killed_at + 2.0, count)
    world.run()
    before, after = attempts
    assert before > after == 0


@lengths.seeds(quick=3, in_ci=10, long=30)
def test_map_output_unreachable_from_one_worker_is_not_recomputed(
    seeds: range,
) -> None:
    for seed in seeds:
        run = simulate(walled(seed))
        assert not run.violations, run.report
        assert run.world.records["job"].state.value == "succeeded", run.report
        assert run.world.leader is not None
        maps = run.world.leader.scheduler.tasks("job.1")[:6]
        states = {attempt.state for task in maps for attempt in task.attempts}
        assert "spoiled" not in states, run.report


def longest_of_small_jobs(seed: int) -> float:
    """Return the seconds that the slowest small job takes while a long job fills all slots."""
    run = simulate(crowded(seed))
    assert not run.violations, run.report
    took = {n: r.ended_at - r.plan.starts_at for n, r in run.world.records.items()}
    assert took.pop("long") > 20.0
    return max(took.values())


@lengths.seeds(in_ci=3, long=10)
def test_a_short_job_does_not_wait_for_a_long_one(seeds: range) -> None:
    assert all(longest_of_small_jobs(seed) < 15.0 for seed in seeds)


def test_simulation_detects_unfair_first_in_first_out_scheduling(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def first_in_first_out(jobs: Iterable[ScheduledSubjob]) -> list[ScheduledSubjob]:
        return sorted((job for job in jobs if job.has_room), key=lambda job: job.started_at)

    monkeypatch.setattr(fairness, "in_turn", first_in_first_out)
    assert any("which has less" in simulate(crowded(seed)).report for seed in range(1, 11))


@lengths.seeds(in_ci=4, long=12)
def test_slots_are_shared_fairly_among_competing_users(seeds: range) -> None:
    counted: Counter[str] = Counter()
    for seed in seeds:
        run = simulate(contested(seed))
        assert not run.violations, run.report
        counted.update(run.world.counted)
    assert all(counted[event] for event in ("turns between people", "taken back", "leaders"))


@pytest.mark.long
def test_every_kind_of_fault_occurs_in_some_job_simulation() -> None:
    """The simulation would prove little if its faults never occurred."""
    missing = {
        *("messages lost", "messages duplicated", "crashes", "deaths", "deadly", "stragglers"),
        *("drains", "pieces lost", "pieces missing", "skipped", "interrupted", "outages too long"),
        *("leaders", "two leaders", "killed in a commit", "decisions refused", "replies refused"),
        *("reported again", "adopted", "early", "preempted", "backups", "returned"),
        *("Pause(paused=True)", "Pause(paused=False)", str(lifecycle.Kill()), "TaskKilled"),
        *("host killed", "host cut off", "host slow", "host full", "host replaced"),
        *("succeeded", "failed", "killed"),
    }
    for seed in range(1, 101):
        missing -= set(+simulate_seed(seed).world.counted)
        if not missing:
            return
    pytest.fail(f"these did not occur in any seed: {', '.join(sorted(missing))}")


# A broken worker, and a result that can't be stored ----------------------------------------------


@pytest.mark.guarantee("a worker is broken")
@lengths.seeds(in_ci=8, long=100)
def test_broken_worker_and_oversized_result_do_not_stop_other_jobs(seeds: range) -> None:
    for seed in seeds:
        run = simulate(sick(seed).without(*TROUBLE))
        assert not run.violations, run.report
        ends = {name: record.state.value for name, record in run.world.records.items()}
        assert ends.pop("wide") == "failed", run.report
        assert set(ends.values()) == {"succeeded"}, run.report


@lengths.seeds(in_ci=8, long=100)
def test_broken_worker_and_oversized_result_violate_no_invariant_under_faults(seeds: range) -> None:
    for seed in seeds:
        run = simulate(sick(seed))
        assert not run.violations, run.report


WITHOUT_REMEDY = {
    "no attempt is kept": (retry, "kept_for", lambda *_: [], "is the last attempt"),
    "each put is repeated": (journal, "is_outage", lambda error: True, "never ended"),
    "the job goes on": (Scheduler, "_on_journal_failed", lambda *_: None, "lacks an entry"),
}


@pytest.mark.slow
@pytest.mark.parametrize("fault", WITHOUT_REMEDY)
def test_simulation_detects_a_removed_retry_or_journal_safeguard(
    monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    *patch, violation = WITHOUT_REMEDY[fault]
    monkeypatch.setattr(*patch)
    runs = (simulate(sick(seed).without(*TROUBLE)) for seed in range(1, 50))
    assert any(violation in run.report for run in runs)


# A seed always gives the same run ----------------------------------------------------------------


def events(seed: int) -> list[str]:
    lines: list[str] = []
    World(Plan.drawn(seed), log=lines.append).run()
    return lines


@pytest.mark.slow
def test_job_simulation_does_not_depend_on_pythonhashseed() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.simulation.jobs", "--seed", "7"],
        env={**os.environ, "PYTHONHASHSEED": "1"},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=True,
    )
    assert done.stdout.splitlines()[1:-1] == events(7)
    assert events(7) != events(8)


# Output of the command ---------------------------------------------------------------------------


def test_command_prints_a_summary_line_for_several_seeds(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["--seed", "3", "--seeds", "4", "--processes", "1"]) == 0
    assert "4 seeds, 0 failed" in capsys.readouterr().out


def test_help_lists_the_kinds_of_faults(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--help"])
    shown = capsys.readouterr().out
    assert all(text in shown for text in TROUBLE.values())
