"""The summary of a run. As plain data it is `_SUCCESS` and `RunResult.summary`.

A field that has its default is left out there. Earlier versions have stored fewer fields.
"""

import msgspec

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.outcomes import HeavyKey, HotLine


class StageSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    """The map, the reduce or the sampling tasks of a step."""

    tasks: int
    seconds: float
    failed_attempts: int
    lost_attempts: int
    localities: dict[str, int]
    usage: Usage | None = None
    """That of the winning attempts of this run."""
    shuffle: dict[str, int] = {}
    """Of a reduce stage: the step's finished tasks by their shuffle, "compiled" or "python"."""
    heavy_keys: list[HeavyKey] = []
    """Of a sampling."""
    reused: int | None = None
    """None in a run without reuse."""
    saved_seconds: float | None = None
    """The time of the reused tasks, added up."""
    reused_despite_changes: int = 0


ABSENT = StageSummary(0, 0.0, 0, 0, {})


class StepSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    map: StageSummary = ABSENT
    reduce: StageSummary = ABSENT
    sample: StageSummary = ABSENT
    """The sampling for a total order."""

    @property
    def stages(self) -> dict[str, StageSummary]:
        """By name, in the order in which they run."""
        return {"sample": self.sample, "map": self.map, "reduce": self.reduce}


class SkippedRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """A `mapreduce.features.outcomes.Skipped`, with its step, which counts from 1."""

    step: int
    input: str
    position: str
    error: str
    item: str = ""


class Summary(msgspec.Struct, frozen=True, omit_defaults=True):
    job: str
    state: str
    seconds: float
    steps: list[StepSummary]
    counters: dict[str, int]
    skipped: list[SkippedRecord] = []
    notes: list[Note] = []
    profile: list[HotLine] = []
