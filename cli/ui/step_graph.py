"""The steps of a job as a graph: a box for each input and each step, with its state."""

import re
from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

from dynamo.cli.ui import graph_layout
from dynamo.cli.views import show
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import JobSpec, StepSpec
from mapreduce.features.report.record import JobRecord, StepRecord, shown_state

STEPS_LIMIT = 100
"""No graph is drawn for a job with more steps than this."""
LINE_HEIGHT = 18
LINE_CHARACTERS = 29
NAME_LINES = 4


class Box(NamedTuple):
    """A node of the graph, representing a step or its input files.

    `state` is "input", "waiting", "reused" or a job state. `text` is the unabridged
    description, and `percent` is the progress of the step's tasks.
    """

    title: str
    state: str
    text: str
    names: Sequence[str] = ()
    details: Sequence[str] = ()
    percent: float = 0.0

    @property
    def height(self) -> int:
        lines = 1 + len(self.names) + len(self.details)
        return LINE_HEIGHT * lines + (12 if self.state == "input" else 24)


class Graph(NamedTuple):
    boxes: Mapping[Hashable, Box]
    drawing: graph_layout.Drawing


def of_job(record: JobRecord, spec: JobSpec) -> Graph | None:
    """Return a job's step graph, or None if the job has more than `STEPS_LIMIT` steps."""
    if len(spec.steps) > STEPS_LIMIT:
        return None
    plan = ExecutionPlan(spec)
    boxes: dict[Hashable, Box] = {}
    reads: dict[Hashable, Sequence[Hashable]] = {}
    for index, step in enumerate(spec.steps):
        inputs = zip(plan.inputs(index, str), plan.input_steps(index))
        paths = tuple(dict.fromkeys(source.path for source, writer in inputs if writer is None))
        if paths:
            boxes[paths] = _input(paths)
            reads[paths] = ()
        boxes[index] = _step(record, index + 1, step)
        reads[index] = (*plan.needs(index), *([paths] if paths else []))
    heights = {node: box.height for node, box in boxes.items()}
    return Graph(boxes, graph_layout.draw(reads, heights))


def _input(paths: Sequence[str]) -> Box:
    first = paths[0]
    title = first if len(first) <= LINE_CHARACTERS else f"…{first[1 - LINE_CHARACTERS :]}"
    more = [f"and {len(paths) - 1:,} more"] if len(paths) > 1 else []
    return Box(title, "input", "\n".join([*paths[:10], *["…"] * (len(paths) > 10)]), details=more)


def _step(record: JobRecord, number: int, step: StepSpec) -> Box:
    stages = [s for past in record.told[number - 1 : number] for s in (past.map, past.reduce)]
    done, total, underway = _tasks(record, number, sum(stage.tasks for stage in stages))
    reused = sum(stage.reused or 0 for stage in stages)
    state = "reused" if 0 < total == reused else _state(record, number, done, total)
    details = [f"{done:,} of {show.number_of(total, 'task')}"] if total else []
    if reused:
        saved = show.duration(sum(stage.saved_seconds or 0.0 for stage in stages))
        details.append(f"{reused:,} reused, {saved} saved")
    names = [name for name in (step.mapper, step.reducer) if name]
    notes = [note.text for note in record.notes if note.step == number]
    text = "\n".join([f"step {number}: {state}", *names, *details, *notes])
    percent = 100 * (done + underway) / total if total else 100.0 * (state == "succeeded")
    return Box(f"step {number}", state, text, _lines(names), details, round(percent, 1))


def _tasks(record: JobRecord, number: int, recorded_tasks: int) -> tuple[int, int, float]:
    """Return a step's finished tasks, total tasks, and the summed progress of running tasks."""
    begun: list[JobRecord | StepRecord] = [record, *record.parallel]
    step = next((candidate for candidate in begun if candidate.step == number), None)
    if step is None:
        return recorded_tasks, recorded_tasks, 0.0
    total = step.map.total + step.reduce.total
    if step.sampling:  # the counts are of sampling tasks; the step's real tasks have not begun
        return 0, total, 0.0
    return step.map.done + step.reduce.done, total, step.map.underway + step.reduce.underway


def _state(record: JobRecord, number: int, done: int, total: int) -> str:
    job_state = shown_state(record)
    named = re.match(r"(?:the result of )?step (\d+)", record.error)
    if job_state == "failed" and named and int(named[1]) == number:
        return "failed"
    is_last = number == record.steps
    if job_state == "succeeded" or (0 < total == done and not is_last):
        return "succeeded"
    if not total:
        return "waiting"
    return "killed" if job_state == "failed" and named else job_state


def _lines(names: Sequence[str]) -> list[str]:
    """Return a line for each class or pipeline operation of a step, shortened to fit its box.

    >>> _lines(["flat_map(str.split) > count_by(str.lower)", "sum"])
    ['flat_map(str.split)', 'count_by(str.lower)', 'sum']
    """
    lines = [part for name in names for part in re.split(" [>|] ", name)]
    if len(lines) > NAME_LINES:
        lines[NAME_LINES - 2 : -1] = [f"… {len(lines) - NAME_LINES + 1} more"]
    return [
        line if len(line) <= LINE_CHARACTERS else f"{line[: LINE_CHARACTERS - 1]}…"
        for line in lines
    ]
