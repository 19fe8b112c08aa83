"""Formats a job's notes (advice and warnings) as (topic, message) pairs."""

from collections.abc import Iterator, Sequence
from itertools import groupby

from dynamo.cli.views import show
from mapreduce.features.report.record import JobRecord


def each(record: JobRecord) -> Iterator[tuple[str, str]]:
    """Yield (topic, text) for each note of a job.

    If the job has several steps, a note about one step begins with that step's number.
    """
    for note in record.notes:
        yield note.topic, _about(record, [note.step], note.text)


def joined(record: JobRecord) -> Iterator[tuple[str, str]]:
    """Yield the notes, merging identical notes and those about fully reused steps."""
    reused = _reused_steps(record)
    if len(reused) > 1:
        stages = [s for step in reused for s in record.told[step - 1].stages.values()]
        tasks = sum(stage.tasks for stage in stages)
        saved = show.duration(sum(stage.saved_seconds or 0.0 for stage in stages))
        text = f"all {tasks:,} tasks reused, which saved {saved} of work"
        yield "reuse", f"steps {_ranges(reused)}: {text}"
    steps: dict[tuple[str, str], list[int]] = {}
    for note in record.notes:
        if not (note.topic == "reuse" and len(reused) > 1 and note.step in reused):
            steps.setdefault((note.topic, note.text), []).append(note.step)
    for (topic, text), numbers in steps.items():
        yield topic, _about(record, numbers, text)


def _reused_steps(record: JobRecord) -> list[int]:
    return [
        number
        for number, step in enumerate(record.told, 1)
        if step.map.tasks and all((s.reused or 0) == s.tasks for s in step.stages.values())
    ]


def _about(record: JobRecord, steps: Sequence[int], text: str) -> str:
    """Prefix a note with its steps, unless it concerns the whole job (step 0 or the only step)."""
    if record.steps == 1 or 0 in steps:
        return text
    return f"{'step' if len(set(steps)) == 1 else 'each of steps'} {_ranges(steps)}: {text}"


def _ranges(numbers: Sequence[int]) -> str:
    """Format numbers as a list of ranges.

    >>> _ranges([1, 2, 3, 5, 7, 8])
    '1-3, 5, 7-8'
    """
    groups = groupby(enumerate(sorted(set(numbers))), lambda pair: pair[1] - pair[0])
    runs = [[number for _, number in group] for _, group in groups]
    return ", ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)
