"""Tests of result reuse in the virtual cluster (`tests/simulation/jobs/reuse`).

Every output must equal that of a fresh run, despite dying masters, evictions and cache damage. The
simulation must also detect bugs that are injected into the real code.
"""

import contextlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

import pytest

from dynamo.errors import CorruptData
from dynamo.files.catalog import jobs, sharing
from mapreduce.cluster.master.stored import runs
from mapreduce.engine.runs.requests import SaveWhole
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.usercode.fingerprints.prints import CodePrint
from mapreduce.features.reuse import effects
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.store_cache import StoreCache
from mapreduce.features.reuse.fingerprints import TaskPrints
from tests.simulation.jobs.lifecycle_faults import DEPOSES, without
from tests.simulation.jobs.plan import DIAMOND, diamond
from tests.simulation.jobs.reuse.plan import BAD_FILE, ReusePlan, drawn, first_version
from tests.simulation.jobs.reuse.world import simulate
from tests.simulation.jobs.world import Run
from tests.support import lengths


@lengths.seeds(in_ci=13, long=39)
def test_result_reuse_violates_no_invariant_under_random_faults(seeds: range) -> None:
    counted: Counter[str] = Counter()
    for seed in seeds:
        run = simulate(drawn(seed))
        assert not run.violations, (seed, run.violations)
        counted += run.world.counted
    for happened in "leaders", "two leaders", "evictions", "damages", "repeats", "failed":
        assert counted[happened], happened


class Case(NamedTuple):
    """Two versions of a fork-and-join job. The second starts after the first has ended."""

    first: dict[str, object]
    second: dict[str, object]
    most_tasks: int
    """The maximum number of tasks that the second run may execute."""
    trouble: dict[str, object] = {}  # noqa: RUF012

    def run(self, **cuts: object) -> Run:
        version = replace(first_version(DIAMOND, [2, 0, 1, 1]), max_attempts=2)
        later = replace(version, name="job1-1", starts_at=20.0)
        versions = replace(version, **self.first), replace(later, **self.second)
        fields = {"jobs": versions, "task_s": 0.01, **self.trouble, **cuts}
        return simulate(ReusePlan(**vars(diamond()) | fields))

    def cut(self, deposes: bool, every: int) -> Iterator[Run]:
        """Yield runs whose first leader is interrupted at points that are `every` actions apart.

        The latest interruption comes first.
        """
        for actions in range(self.run().world.leader.actions, 0, -every):
            yield self.run(cuts=(actions,), deposes=deposes)

    def is_right(self, run: Run) -> bool:
        has_succeeded = run.world.records["job1-1"].state is JobState.SUCCEEDED
        is_lean = run.world.tasks_that_ran()["job1-1"] <= self.most_tasks
        return not run.violations and has_succeeded and (is_lean or bool(run.world.plan.cuts))


TASKS = 11
BRANCH = {"code": ((0, 0), (0, 0), (0, 1), (0, 0))}
CASES = {
    "nothing": Case({}, {}, 0),
    "the last reducer": Case({}, {"code": ((0, 0),) * 3 + ((0, 1),)}, 1),
    "one branch": Case({}, BRANCH, 1 + 3),
    "a new file": Case({}, {"files": (0, 1, 2, 3)}, TASKS - 2),
    "a failure without the option": Case(
        {"files": (1, 2, 3, BAD_FILE), "reuse": False}, {}, TASKS - 3
    ),
    "rotten parts": Case({}, BRANCH, TASKS, {"rots_at": 19.0}),
    "evictions": Case({}, BRANCH, TASKS, {"always": "evicts"}),
    "lost entries": Case({}, {}, 0, {"always": "loses entries"}),
}


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_only_tasks_affected_by_a_change_run_again(case: Case) -> None:
    run = case.run()
    assert case.is_right(run), (run.violations, run.world.tasks_that_ran())


@pytest.mark.long
@lengths.each(name=["lost entries", "evictions", "a failure without the option"], deposes=DEPOSES)
def test_job_with_reuse_succeeds_when_its_leader_is_interrupted(name: str, deposes: bool) -> None:
    for run in CASES[name].cut(deposes, every=17):
        assert CASES[name].is_right(run), (run.world.plan.cuts, run.violations)


# Bugs injected into the real reuse code ----------------------------------------------------------

FAULTS = {
    "code does not count": (CodePrint, "digest", "the same"),
    "input does not count": (TaskPrints, "_version", lambda self, part: "the same"),
    "results keep their numbers": (effects, "as_reused", lambda result, wanted: result),
    "whole steps are not stored": without(SaveWhole),
    "no marks": (sharing, "mark", lambda store, manifests: None),
    "the collector ignores the cache": (jobs, "cached", lambda store, r: set()),
    "uses are not stored": (StoreCache, "_use", lambda self, found: dict(found)),
    "eviction ignores running jobs": (eviction, "_running", lambda store, runs: set()),
    "parts are not checked": (StoreCache, "_are_intact", lambda self, part: True),
    "a failed run deletes saved pieces": (runs, "has_cached", lambda store, run: False),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
def test_simulation_detects_bugs_injected_into_result_reuse(
    fault, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(*fault)
    whole = CASES["lost entries"]
    runs = chain(
        ((case, case.run()) for case in CASES.values()),
        ((whole, run) for run in whole.cut(deposes=False, every=5)),
    )
    # A new leader may detect the bug itself, when it finds that the stored run is incomplete.
    with contextlib.suppress(CorruptData):
        assert not all(case.is_right(run) for case, run in runs)
