"""Makes the summary of a run from what the features have put into the results of its tasks."""

import itertools
from collections import Counter
from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from mapreduce.engine.plan import notes
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.hooks import Reporter
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult
from mapreduce.engine.scheduling import usage
from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.features.diagnostics import isolation_cost, profiles, stragglers
from mapreduce.features.environments import library_versions
from mapreduce.features.outcomes import FullResult, HotLine
from mapreduce.features.report import key_inputs
from mapreduce.features.report.summary import (
    ABSENT,
    SkippedRecord,
    StageSummary,
    StepSummary,
    Summary,
)
from mapreduce.features.reuse.report import savings

SKIPPED_LISTED = 1000
"""At most this many skipped records are listed. All are counted."""


class FullSubjobResult(SubjobResult, frozen=True, kw_only=True):
    """A subjob's result together with its contribution to the run's summary.

    Decode stored results as this class, or the additional fields are lost.
    """

    summary: StepSummary = StepSummary()
    skipped: tuple[SkippedRecord, ...] = ()
    notes: tuple[Note, ...] = ()
    profile: tuple[HotLine, ...] = ()
    drawn: tuple[str, ...] = ()


class FullReporter(Reporter):
    def subjob_result(self, run: Run, subjob: Subjob) -> FullSubjobResult:
        return replace(_share(run, subjob), **asdict(subjob.as_result()))

    def summary(self, run: Run, seconds: float) -> Any:
        return msgspec.to_builtins(summarise(run, seconds))


def summarise(run: Run, seconds: float = 0.0) -> Summary:
    """Summarise the finished tasks, as if the run had succeeded after `seconds`."""
    shares = {subjob: _share(run, subjob) for subjob in run.subjobs.values()}
    begun = (sub.step for sub in shares if not sub.sampling and (sub.is_scheduled or sub.result))
    steps = [_step(StageStatus(), StageStatus(), ())] * (max(begun, default=-1) + 1)
    for subjob, share in shares.items():
        if subjob.step < len(steps):
            stages = {
                name: stage for name, stage in share.summary.stages.items() if stage is not ABSENT
            }
            steps[subjob.step] = replace(steps[subjob.step], **stages)
    all_notes = [*run.driver_notes, *(note for share in shares.values() for note in share.notes)]
    # Drop the note about idle slots if a straggler note explains the same stage more exactly.
    explained = {
        (notes.IDLE, note.step, note.subject) for note in all_notes if note.topic == "slow"
    }
    all_notes = [
        note for note in all_notes if (note.topic, note.step, note.subject) not in explained
    ]
    return Summary(
        job=run.spec.name,
        state="succeeded",
        seconds=round(seconds, 3),
        steps=steps,
        counters=run.counters(),
        skipped=[entry for share in shares.values() for entry in share.skipped][:SKIPPED_LISTED],
        notes=list(notes.distinct(sorted(all_notes, key=lambda note: note.step))),
        profile=list(profiles.merged(line for share in shares.values() for line in share.profile)),
        drawn=sorted({key for share in shares.values() for key in share.drawn}),
    )


def _share(run: Run, subjob: Subjob) -> FullSubjobResult:
    """Return a subjob's contribution to the summary, from its winning attempts so far."""
    if subjob.result:
        assert isinstance(subjob.result, FullSubjobResult)
        return subjob.result
    if not subjob.is_scheduled:
        return FullSubjobResult()
    status = subjob.status()
    results = subjob.results()
    summary = _step(status.map, status.reduce, results, run.spec.reuses)
    if subjob.sampling:
        heavy = [key for result in results for key in result.heavy_keys]
        summary = StepSummary(sample=replace(summary.map, usage=_used(results), heavy_keys=heavy))
    skipped = (
        SkippedRecord(subjob.step + 1, entry.input, entry.position, entry.error, entry.item)
        for result in (() if subjob.sampling else results)
        for entry in result.skipped
    )
    return FullSubjobResult(
        summary=summary,
        skipped=tuple(itertools.islice(skipped, SKIPPED_LISTED)),
        notes=_notes(run, subjob, status, results),
        profile=profiles.merged(line for result in results for line in result.profile),
        drawn=tuple(sorted({key for result in results for key in result.drawn})),
    )


def _step(
    maps: StageStatus, reduces: StageStatus, results: Sequence[FullResult], reuses: bool = False
) -> StepSummary:
    cores = Counter(task.shuffle_core for task in results if task.shuffle_core and reduces.total)
    return StepSummary(
        _stage(maps, results[: maps.done], reuses),
        replace(_stage(reduces, results[maps.done :], reuses), shuffle=dict(cores)),
    )


def _stage(tasks: StageStatus, results: Sequence[FullResult], reuses: bool) -> StageSummary:
    stage = StageSummary(
        tasks=tasks.total,
        seconds=round(tasks.seconds or 0.0, 3),
        failed_attempts=tasks.failed_attempts,
        lost_attempts=tasks.lost_attempts,
        localities=tasks.localities,
        usage=_used(results),
    )
    return replace(stage, **savings(results)._asdict()) if reuses else stage


def _used(results: Sequence[FullResult]) -> usage.Usage:
    return usage.total(result.usage for result in results if not result.reused_as)


def _notes(
    run: Run, subjob: Subjob, status: JobStatus, results: Sequence[FullResult]
) -> tuple[Note, ...]:
    """Return a subjob's notes: those of its attempts, and those derived from all results."""
    all_notes = [note for result in results for note in result.notes]
    writers = results[len(subjob.layout.splits) :] if subjob.reducers else results
    if not all(map(_is_about_output, writers)):
        all_notes = [note for note in all_notes if note.subject != notes.OF_ALL_WRITERS]
    all_notes += isolation_cost.notes(results)
    all_notes += library_versions.notes([result for result in results if not result.reused_as])
    if not subjob.sampling and len(results) == len(subjob.layout.splits) + subjob.reducers:
        inputs = run.inputs(subjob.step)
        all_notes += stragglers.notes(subjob.layout.splits, results, _seconds(status), inputs)
        of_keys = key_inputs.warnings(run, subjob, results)
        all_notes += (Note(topic="warning", text=text) for text in of_keys)
    all_notes += subjob.hook_notes(subjob)
    return tuple(replace(note, step=subjob.step + 1) for note in notes.distinct(all_notes))


def _is_about_output(result: FullResult) -> bool:
    return any(note.subject == notes.OF_ALL_WRITERS for note in result.notes)


def _seconds(status: JobStatus) -> float:
    """Return the time from the start of a subjob to the end of its last task."""
    assert status.started_at is not None
    ends = (stage.ended_at or status.started_at for stage in (status.map, status.reduce))
    return max(ends) - status.started_at
