"""Lays out the attempts of a run as bars: a row for each worker, time from left to right."""

import heapq
import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from dynamo.cli.views import show, usage_view
from dynamo.cli.views.node_view import in_natural_order
from mapreduce.cluster.history import PastAttempt, PastTask
from mapreduce.features.report.record import JobRecord

WIDTH = 1000.0
"""The width of the whole timeline, in the units of `Bar.x` and `Bar.width`."""
MIN_WIDTH = 1.0
"""The minimum width of a bar, which keeps short attempts visible."""
LANE_HEIGHT = 12
TICKS = 6
STEPS_S = (
    *(0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30),
    *(60, 120, 300, 600, 1200, 1800, 3600, 7200, 14400, 43200, 86400, 172800),
)
"""The candidate intervals between ticks on the time axis."""
UNITS = ((86400, "d"), (3600, "h"), (60, "min"))


class Bar(NamedTuple):
    """The bar of one attempt. `kind` is "map" or "reduce", and `state` is as in `PastAttempt`."""

    attempt: str
    kind: str
    state: str
    x: float
    y: int
    width: float
    text: str


class Row(NamedTuple):
    """The bars of one worker. Attempts that overlap in time are in different lanes."""

    worker: str
    lanes: int
    bars: Sequence[Bar]

    @property
    def height(self) -> int:
        return LANE_HEIGHT * self.lanes


class Tick(NamedTuple):
    """A tick on the time axis: its position in percent of the width, and its label."""

    percent: float
    text: str


class Timeline(NamedTuple):
    rows: Sequence[Row]
    ticks: Sequence[Tick]
    states: Sequence[str]
    """Which states the bars have, for the legend."""
    note: str = ""
    """A caption that is set if the earliest tasks are omitted."""


def of_run(record: JobRecord, tasks: Sequence[PastTask]) -> Timeline:
    """Return the timeline of a job's latest run, cropped if `tasks` lacks the earliest tasks."""
    known = sum(step.map.tasks + step.reduce.tasks for step in record.told[: record.step - 1])
    known += record.map.done + record.reduce.done
    end = record.ended_at or time.time()
    if len(tasks) >= known:
        return draw(tasks, record.steps, record.started_at or 0.0, end)
    start = min((attempt.started_at for task in tasks for attempt in task.attempts), default=end)
    note = f"The last {len(tasks):,} of {known:,} tasks."
    return draw(tasks, record.steps, start, end)._replace(note=note)


def draw(tasks: Iterable[PastTask], steps: int, start: float, end: float) -> Timeline:
    """Lay out the attempts of a run with `steps` steps between two Unix timestamps."""
    by_worker: dict[str, list[tuple[str, str, PastAttempt]]] = {}
    for task in tasks:
        for attempt in filter(has_times, task.attempts):
            step = f"{task.step}/" * (steps > 1 or task.step != "1")
            name = f"{step}{task.task}.{attempt.number}"
            kind = task.task.partition("-")[0]
            by_worker.setdefault(attempt.worker, []).append((name, kind, attempt))
    total_s = max(end - start, 0.1)
    rows = [
        _row(worker, by_worker[worker], start, total_s)
        for worker in sorted(by_worker, key=in_natural_order)
    ]
    states = dict.fromkeys(bar.state for row in rows for bar in row.bars)
    return Timeline(rows, ticks(total_s), list(states))


def has_times(attempt: PastAttempt) -> bool:
    """Return whether an attempt's times are known.

    A new leader knows the results of attempts that ended before it took over, but not their times.
    """
    return attempt.ended_at is not None or attempt.state == "running"


def _row(
    worker: str, attempts: list[tuple[str, str, PastAttempt]], start: float, total_s: float
) -> Row:
    bars = []
    free_at: list[tuple[float, int]] = []
    """A heap of (time at which the lane becomes free, lane)."""
    for name, kind, attempt in sorted(attempts, key=lambda entry: entry[2].started_at):
        began = attempt.started_at - start
        until = total_s if attempt.ended_at is None else attempt.ended_at - start
        if free_at and free_at[0][0] <= began + 1e-3:
            _, lane = heapq.heappop(free_at)
        else:
            lane = len(free_at)
        heapq.heappush(free_at, (until, lane))
        state = "running" if attempt.ended_at is None else attempt.state
        x = min(WIDTH - MIN_WIDTH, max(0.0, WIDTH * began / total_s))
        width = min(WIDTH - x, max(MIN_WIDTH, WIDTH * (until - began) / total_s))
        taken = show.duration(max(0.0, until - began))
        text = f"{name} on {worker}: {state}, {taken}" + ", a backup" * attempt.backup
        if attempt.usage:
            text += f"; {usage_view.text(attempt.usage)}"
        y = LANE_HEIGHT * lane + 1
        bars.append(Bar(name, kind, state, round(x, 1), y, round(width, 1), text))
    return Row(worker, len(free_at), bars)


def ticks(total_s: float) -> list[Tick]:
    """Return at most `TICKS` axis ticks at round times.

    >>> [(tick.percent, tick.text) for tick in ticks(8.0)]
    [(0.0, '0'), (25.0, '2 s'), (50.0, '4 s'), (75.0, '6 s')]
    >>> [tick.text for tick in ticks(400.0)]
    ['0', '2 min', '4 min', '6 min']
    """
    step_s = next((step for step in STEPS_S if total_s / step <= TICKS), total_s / TICKS)
    unit_s, unit = next(((size, name) for size, name in UNITS if step_s >= size), (1, "s"))
    times = [step_s * number for number in range(TICKS) if step_s * number < 0.92 * total_s]
    return [
        Tick(round(100 * at / total_s, 2), f"{at / unit_s:.3g} {unit}" if at else "0")
        for at in times
    ]
