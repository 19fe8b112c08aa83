"""Shows jobs in notebooks as HTML, with progress bars and tables. `live` follows a running job.

A record is the master's answer to `job_status`: see `mapreduce.cluster.records.JobRecord`.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from html import escape
from typing import Any

from mapreduce.cluster.connection import Record
from mapreduce.runners.bars import STAGES, keys_stage, label, share_done, stages, verify_stage

STAGE_COLUMNS = ("stage", "done", "running", "waiting", "tasks", "failed attempts", "seconds")
JOB_COLUMNS = ("job", "state", "map", "reduce", "created", "seconds", "output")


class View:
    """A job's record, for IPython's `display`."""

    def __init__(self, record: Record) -> None:
        self._record = record

    def _repr_html_(self) -> str:
        return job(self._record)


@contextmanager
def live(record: Record) -> Iterator[Callable[[Record], object]]:
    """Show a job below the cell. Yields a function that updates the view from a newer record."""
    from IPython.display import display

    shown = display(View(record), display_id=True)

    def update(newer: Record) -> None:
        nonlocal record
        record = newer
        shown.update(View(record))

    try:
        yield update
    finally:
        if record["state"] == "running":
            shown.update(View({**record, "state": "no longer followed, and may still run"}))


def job(record: Record) -> str:
    """The HTML of a job: its state, a bar and a table row for each stage, its counters, and its
    error, if any."""
    title = f"<b>{escape(record['name'])}</b> {escape(_state(record))}"
    shown = verify_stage(record) | stages(record) | keys_stage(record)
    bars = "".join(_bar(name, stage) for name, stage in shown.items())
    rows = [_stage_row(record, stage) for stage in STAGES if record[stage]["total"]]
    parts = [f"<p>{title}</p>", bars, table(STAGE_COLUMNS, rows)]
    if record["counters"]:
        counters = table(("counter", "value"), record["counters"].items())
        parts.append(f"<details><summary>counters</summary>{counters}</details>")
    parts += [f"<p>{escape(one['topic'])}: {escape(one['text'])}</p>" for one in record["notes"]]
    if record["error"]:
        parts.append(f"<pre>{escape(record['error'])}</pre>")
    return "<div>" + "".join(parts) + "</div>"


def jobs(records: Iterable[Record]) -> str:
    return table(JOB_COLUMNS, map(_job_row, records))


def table(columns: Sequence[str], rows: Iterable[Iterable[object]]) -> str:
    """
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


def _bar(name: str, stage: Mapping[str, Any]) -> str:
    """
    >>> _bar("map", {"done": 3, "total": 4, "underway": 0.5})
    '<div>map <progress value="3.5" max="4"></progress> 3 of 4</div>'
    """
    done, total = stage["done"], stage["total"]
    bar = f'<progress value="{share_done(stage):g}" max="{max(total, 1)}"></progress>'
    return f"<div>{escape(name)} {bar} {done:,} of {total:,}</div>"


def _stage_row(record: Record, stage: str) -> tuple[object, ...]:
    counted: dict[str, Any] = record[stage]
    return (
        label("sample" if record["sampling"] else stage, record),
        *(counted[column] for column in ("done", "running", "waiting", "total")),
        counted["failed_attempts"],
        _seconds(counted["seconds"]),
    )


def _job_row(record: Record) -> tuple[object, ...]:
    return (
        record["name"],
        "paused" if record["paused"] else record["state"],
        *(f"{record[stage]['done']}/{record[stage]['total']}" for stage in STAGES),
        time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(record["created_at"])),
        _seconds(_duration(record)),
        record["output"],
    )


def _state(record: Record) -> str:
    duration_s = _duration(record)
    state = "paused" if record["paused"] else str(record["state"])
    return state + ("" if duration_s is None else f" ({duration_s:.1f} s)")


def _duration(record: Record) -> float | None:
    """The duration of the latest run in seconds, up to now if it has not ended."""
    if record["started_at"] is None:
        return None
    return float((record["ended_at"] or time.time()) - record["started_at"])


def _seconds(seconds: float | None) -> str | None:
    return None if seconds is None else f"{seconds:.2f}"
