"""The summary of a run, which is written to `_SUCCESS` and returned as `RunResult.summary`.

Fields with default values are omitted when encoded. Earlier versions stored fewer fields.
"""

import msgspec

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.findings import HeavyKey, HotLine


class StageSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    """Statistics of a step's map, reduce or sampling tasks."""

    tasks: int
    seconds: float
    failed_attempts: int
    lost_attempts: int
    localities: dict[str, int]
    usage: Usage | None = None
    """The total resource usage of the winning attempts, excluding reused tasks."""
    shuffle: dict[str, int] = {}
    """How many of the step's tasks used the "compiled" or "python" shuffle; reduce stages only."""
    heavy_keys: list[HeavyKey] = []
    """Keys with too many pairs for one partition. Only a sampling stage sets this field."""
    reused: int | None = None
    """The number of reused tasks, or None in a run without reuse."""
    saved_seconds: float | None = None
    """The time of the reused tasks, added up."""
    reused_despite_changes: int = 0


ABSENT = StageSummary(0, 0.0, 0, 0, {})


class StepSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    map: StageSummary = ABSENT
    reduce: StageSummary = ABSENT
    sample: StageSummary = ABSENT
    """The stage that samples keys to choose the partition boundaries of a total order."""

    @property
    def stages(self) -> dict[str, StageSummary]:
        """The step's stages by name, in the order in which they run."""
        return {"sample": self.sample, "map": self.map, "reduce": self.reduce}


class SkippedRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """A skipped bad record, as listed in the summary. `step` counts from 1."""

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
    drawn: list[str] = []
