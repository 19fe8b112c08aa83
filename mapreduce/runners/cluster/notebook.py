"""Shows jobs in notebooks as HTML, with progress bars and tables. `live` follows a running job."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from html import escape

from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import StageStatus
from mapreduce.features.report import stages
from mapreduce.features.report.record import JobRecord, seconds, shown_state

STAGE_COLUMNS = ("stage", "done", "running", "waiting", "tasks", "failed attempts", "seconds")
JOB_COLUMNS = ("job", "state", "map", "reduce", "created", "seconds", "output")


@contextmanager
def live(record: JobRecord) -> Iterator[Callable[[JobRecord], object]]:
    """Show a job below the cell. Yields a function that updates the view from a newer record."""
    from IPython.display import HTML, display

    shown = display(HTML(job(record)), display_id=True)

    def update(newer: JobRecord) -> None:
        nonlocal record
        record = newer
        shown.update(HTML(job(record)))

    try:
        yield update
    finally:
        if record.state is JobState.RUNNING:
            shown.update(HTML(job(record, "no longer followed, and may still run")))


def job(record: JobRecord, state: str = "") -> str:
    """Render a job's state, stages, counters, notes and error as HTML."""
    taken = "" if (taken_s := seconds(record)) is None else f" ({taken_s:.1f} s)"
    title = f"<b>{escape(record.name)}</b> {state or shown_state(record)}{taken}"
    bars = "".join(_bar(name, stage) for name, stage in stages.in_progress(record).items())
    rows = [_stage_row(name, stage) for name, stage in stages.current(record).items()]
    parts = [f"<p>{title}</p>", bars, table(STAGE_COLUMNS, rows)]
    if record.counters:
        counters = table(("counter", "value"), record.counters.items())
        parts.append(f"<details><summary>counters</summary>{counters}</details>")
    parts += [f"<p>{escape(str(note))}</p>" for note in record.notes]
    if record.error:
        parts.append(f"<pre>{escape(record.error)}</pre>")
    return "<div>" + "".join(parts) + "</div>"


def jobs(records: Iterable[JobRecord]) -> str:
    return table(JOB_COLUMNS, map(_job_row, records))


def table(columns: Sequence[str], rows: Iterable[Iterable[object]]) -> str:
    """Render rows as an HTML table.

    >>> table(("key", "value"), [("a<b", 1200)])
    '<table><tr><th>key</th><th>value</th></tr><tr><td>a&lt;b</td><td>1,200</td></tr></table>'
    """
    head = "".join(f"<th>{escape(column)}</th>" for column in columns)
    body = "".join(
        "<tr>" + "".join(f"<td>{escape(_cell(cell))}</td>" for cell in row) + "</tr>"
        for row in rows
    )
    return f"<table><tr>{head}</tr>{body}</table>"


def _cell(cell: object) -> str:
    if cell is None:
        return "-"
    return f"{cell:,}" if isinstance(cell, int) else str(cell)


def _bar(name: str, stage: StageStatus) -> str:
    """Render a stage's progress bar as HTML.

    >>> _bar("map", StageStatus(done=3, total=4, underway=0.5))
    '<div>map <progress value="3.5" max="4"></progress> 3 of 4</div>'
    """
    bar = f'<progress value="{stage.done + stage.underway:g}" max="{stage.total}"></progress>'
    return f"<div>{escape(name)} {bar} {stage.done:,} of {stage.total:,}</div>"


def _stage_row(name: str, stage: StageStatus) -> tuple[object, ...]:
    counts = stage.done, stage.running, stage.waiting, stage.total, stage.failed_attempts
    return name, *counts, _seconds(stage.seconds)


def _job_row(record: JobRecord) -> tuple[object, ...]:
    step = f", step {record.step} of {record.steps}" if record.steps > 1 and record.run else ""
    return (
        record.name,
        shown_state(record) + step,
        *(f"{stage.done}/{stage.total}" for stage in (record.map, record.reduce)),
        time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(record.created_at)),
        _seconds(seconds(record)),
        record.output,
    )


def _seconds(taken_s: float | None) -> str | None:
    return None if taken_s is None else f"{taken_s:.2f}"
