"""Plans for the reuse simulation: successive versions of a job, each an edit of the previous."""

from dataclasses import dataclass, replace
from random import Random
from typing import Literal

import msgspec

from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan.specs import JobSpec
from tests.simulation.jobs.plan import GRAPHS, JobPlan, Plan, StepPlan

FILES = 6
BAD_FILE = FILES - 1
"""The input file that makes the `CARELESS` version of a mapper raise an exception."""
CARELESS = 0
TROUBLE_S = 40.0


@dataclass(frozen=True, kw_only=True)
class Version(JobPlan):
    """One version of the job.

    `name` is the run's name. `code` contains the mapper and reducer versions of each step.
    """

    files: tuple[int, ...]
    code: tuple[tuple[int, int], ...]
    reuse: bool = True

    @property
    def must_fail(self) -> bool:
        first = (code for code, step in zip(self.code, self.steps) if not step.needs)
        return BAD_FILE in self.files and any(mapper == CARELESS for mapper, _ in first)

    @property
    def job(self) -> str:
        return self.name.rpartition("-")[0]

    @property
    def spec(self) -> JobSpec:
        return msgspec.structs.replace(
            super().spec,
            name=self.job,
            inputs=(InputSpec(f"/in/[{''.join(map(str, self.files))}]"),),
            output=f"/out/{self.job}",
            combine_files=False,
            reuse=self.reuse,
        )


@dataclass(frozen=True, kw_only=True)
class ReusePlan(Plan):
    evictions: int = 0
    """The number of times that the cache is trimmed to a random size, or cleared."""
    damages: int = 0
    """The number of times that a cache entry, or a cached piece or chunk, is lost or corrupted."""
    always: Literal["", "evicts", "loses entries"] = ""
    """The cache fault to inject after every request that a later run makes after its lookup."""
    rots_at: float | None = None
    """The time at which all chunks that only the cache references are corrupted."""


def drawn(seed: int) -> ReusePlan:
    """Return a plan with the workers and faults of `Plan.drawn`, and several versions of a job."""
    dice = Random(seed)
    base = Plan.drawn(2 * seed + 1).without("walls", "gone", "hosts", "commits")
    versions = [first_version(dice.choice(GRAPHS), [dice.randint(0, 2) for _ in range(4)])]
    for number in range(1, dice.randint(3, 5)):
        starts_at = versions[-1].starts_at + dice.choice((0.0, 2.0, 10.0, 15.0))
        version = replace(_edited(versions[-1], dice), name=f"job{number}-1", starts_at=starts_at)
        versions.append(version)
    versions[0] = replace(versions[0], reuse=dice.random() < 0.7)
    changed = {"seed": seed, "jobs": tuple(versions), "trouble_s": TROUBLE_S, "task_s": 0.3}
    return ReusePlan(
        **vars(base) | changed,
        evictions=dice.choice((0, 3, 30)),
        damages=dice.choice((0, 0, 5, 20)),
    )


def first_version(graph: tuple[tuple[int, ...], ...], reducers: list[int]) -> Version:
    steps = (
        StepPlan(map_nodes=((),), reduce_nodes=((),) * count, needs=needs)
        for needs, count in zip(graph, reducers)
    )
    code = ((CARELESS, 0),) * len(graph)
    return Version(name="job0-1", starts_at=0.0, steps=tuple(steps), files=(1, 2, 3), code=code)


def _edited(version: Version, dice: Random) -> Version:
    match dice.choice(("nothing", "file", "bad file", "code")):
        case "file":
            files = set(version.files) ^ {dice.randrange(BAD_FILE)}
            return replace(version, files=tuple(sorted(files)) or version.files)
        case "bad file":
            return replace(version, files=tuple(sorted(set(version.files) ^ {BAD_FILE})) or (0,))
        case "code":
            code = list(version.code)
            code[dice.randrange(len(code))] = dice.randrange(2), dice.randrange(2)
            return replace(version, code=tuple(code))
    return version
