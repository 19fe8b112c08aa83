"""Lists a job's stages for progress displays, with their display names and task counts."""

from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.features.report.record import JobRecord, StepRecord
from mapreduce.features.report.summary import StageSummary

VERIFY = "verify"
"""The pseudo stage in which the master checks reused output. Its unit is MiB, not tasks."""
KEYS = "keys"
"""The pseudo stage that commits a `keys:` output. Its unit is pairs, not tasks."""


def current(job: JobStatus | JobRecord) -> dict[str, StageStatus]:
    """Return the non-empty stages of the current step and of parallel steps, by display name."""
    steps: list[JobStatus | JobRecord | StepRecord] = [job, *job.parallel]
    stages: dict[str, StageStatus] = {}
    for step in steps:
        own = {"sample": step.map} if step.sampling else {"map": step.map, "reduce": step.reduce}
        stages |= {
            _name(name, step.step, job.steps): stage for name, stage in own.items() if stage.total
        }
    return stages


def in_progress(job: JobStatus | JobRecord) -> dict[str, StageStatus]:
    """Return the current stages, plus the pseudo stages `VERIFY` and `KEYS` where they apply."""
    done_mib, total_mib = (size_bytes >> 20 for size_bytes in job.verified_bytes)
    return _counted(VERIFY, done_mib, total_mib) | current(job) | _counted(KEYS, *job.written_keys)


def so_far(record: JobRecord) -> dict[str, StageStatus]:
    """Return the finished and current stages. A stage's live status overrides its summary."""
    now = in_progress(record)
    first = {name: stage for name, stage in now.items() if name == VERIFY}
    past = {name: _ended(stage) for name, stage in summaries(record, record.step).items()}
    return first | past | now


def summaries(record: JobRecord, steps: int | None = None) -> dict[str, StageSummary]:
    """Return the summaries of the non-empty stages of all steps, or of the first `steps`."""
    return {
        _name(name, number, record.steps): stage
        for number, step in enumerate(record.told[:steps], 1)
        for name, stage in step.stages.items()
        if stage.tasks
    }


def _ended(stage: StageSummary) -> StageStatus:
    return StageStatus(
        total=stage.tasks,
        done=stage.tasks,
        seconds=stage.seconds,
        failed_attempts=stage.failed_attempts,
        lost_attempts=stage.lost_attempts,
        localities=stage.localities,
    )


def _counted(name: str, done: int, total: int) -> dict[str, StageStatus]:
    return {name: StageStatus(done=done, total=total)} if total else {}


def _name(stage: str, step: int, steps: int) -> str:
    """Return a stage's display name, which includes the step if the job has several.

    >>> _name("map", 2, 5), _name("map", 1, 1)
    ('2/5 map', 'map')
    """
    return f"{step}/{steps} {stage}" if steps > 1 else stage
