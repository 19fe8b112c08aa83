"""A job as its page and the list of jobs show it: from its record to texts and lengths."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from dynamo.cli.ui import timeline
from dynamo.cli.views import job_view, show
from dynamo.cli.views.job_view import RUN_CELLS, Record, ended
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.records import JobRecord
from mapreduce.cluster.serverlog import error_summary
from mapreduce.runners import bars
from mapreduce.runners.bars import STAGES


class Stage(NamedTuple):
    """The tasks of a stage. `done` and `underway` are percent of all tasks. `end` is "failed" or
    "killed" if the job has ended before the rest."""

    name: str
    done: float
    underway: float
    text: str
    end: str = ""


def describe(record: Record) -> dict[str, Any]:
    """What the pages draw of a job; `state` also names its style."""
    return {
        "name": record["name"],
        "state": job_view.state(record),
        "headline": headline(record),
        "percent": round(100 * share_done(record), 1),
        "time": show.duration(job_view.seconds(record)) if record["started_at"] else "",
        "owner": job_view.owner(record),
        "created": show.minute(record["created_at"]),
        "output": record["output"],
        "stages": stages(record),
        "notes": notes(record),
    }


def share_done(record: Record) -> float:
    """The part of all tasks that is done, where each step counts the same.

    >>> record = {"state": "running", "step": 2, "steps": 2, "sampling": False}
    >>> share_done({**record, "map": {"total": 3, "done": 1, "underway": 0.5},
    ...             "reduce": {"total": 1, "done": 0, "underway": 0.0}})
    0.6875
    """
    if record["state"] == "succeeded":
        return 1.0
    both = [record[stage] for stage in STAGES]
    total = sum(stage["total"] for stage in both)
    done = sum(stage["done"] + stage["underway"] for stage in both)
    of_step = done / total if total and not record["sampling"] else 0.0
    return float((record["step"] - 1 + of_step) / record["steps"])


def progress(record: Record) -> str:
    """
    >>> stage = {"total": 9, "done": 4, "running": 2, "seconds_left": 8.2, "waits": {}}
    >>> record = {"map": stage, "reduce": stage, "paused": False}
    >>> progress(record)
    '4 of 9 map tasks are done, about 9 s left.'
    >>> stage.update(running=0, seconds_left=None, waits={"for a free slot": 5})
    >>> progress(record)
    '4 of 9 map tasks are done. The next one waits for a free slot.'
    """
    for stage in STAGES:
        counts = record[stage]
        if counts["done"] < counts["total"]:
            done = f"{counts['done']:,} of {counts['total']:,} {stage} tasks are done"
            reason = next(iter(counts["waits"]), "")
            if reason and not counts["running"] and not record["paused"]:
                waits = "The next one waits" if reason.startswith("for ") else "None can start:"
                return f"{done}. {waits} {reason}."
            left = counts["seconds_left"]
            return f"{done}." if left is None else f"{done}, about {rough_duration(left)} left."
    done, total = record.get("verified_bytes", (0, 0))
    return "Checking the output that is reused." if done < total else "Planning the tasks."


def rough_duration(seconds: float) -> str:
    """An estimate, without digits that it can't know.

    >>> rough_duration(0.3), rough_duration(75.2), rough_duration(7200)
    ('1 s', '2 min', '2.0 h')
    """
    if seconds < 60:
        return f"{int(seconds) + 1} s"
    return f"{int(seconds / 60) + 1} min" if seconds < 3600 else f"{seconds / 3600:.1f} h"


def headline(record: Record) -> str:
    """What has happened to a job, in one sentence."""
    taken = show.duration(job_view.seconds(record))
    match record["state"]:
        case "new":
            return "Created, but not started."
        case "succeeded":
            records = show.number_of(record["output_records"], "record")
            return f"Done in {taken}: {records}, {show.size(record['output_bytes'])}."
        case "failed":
            return f"Failed after {taken}: {error_summary(record['error'])}"
        case "killed":
            return f"Killed after {taken}. None of its output is visible."
    if record["committing"]:
        return "All tasks are done. The output is being written."
    return f"Paused. {progress(record)}" if record["paused"] else progress(record)


def stages(record: Record) -> list[Stage]:
    none_waits = {"waiting": 0} if ended(record) else {}
    past = job_view.ended_stages(record["told"][: record["step"] - 1], record["steps"])
    return [
        *(
            Stage(name, round(100 * mib["done"] / mib["total"], 2), 0.0, job_view.verify_text(mib))
            for name, mib in bars.verify_stage(record).items()
        ),
        *(Stage(name, 100.0, 0.0, job_view.stage_text(counts)) for name, counts in past),
        *(
            Stage(
                name=name,
                done=round(100 * counts["done"] / counts["total"], 2),
                underway=round(100 * counts["underway"] / counts["total"], 2),
                text=job_view.stage_text({**counts, **none_waits}),
                end=str(record["state"]) if counts["started_at"] and ended(record) else "",
            )
            for name, counts in bars.stages(record).items()
            if counts["total"]
        ),
        *(
            Stage(name, round(100 * keys["done"] / keys["total"], 2), 0.0, job_view.keys_text(keys))
            for name, keys in bars.keys_stage(record).items()
        ),
    ]


def notes(record: Record) -> dict[str, list[str]]:
    """The texts of the notes, by topic."""
    texts: dict[str, list[str]] = {}
    for note in record["notes"]:
        texts.setdefault(note["topic"], []).append(job_view.note_text(note, record["steps"]))
    return texts


def counters(record: Record) -> Mapping[str, str]:
    """Counters in words, and with units.

    >>> counters({"counters": {"map_input_bytes": 2048, "bad_lines": 1200}})
    {'map input bytes': '2.0 KiB', 'bad lines': '1,200'}
    """
    counts: Mapping[str, Any] = record["counters"]
    return {
        name.replace("_", " "): show.size(n) if name.endswith("_bytes") else f"{n:,}"
        for name, n in counts.items()
    }


# Past runs, side by side -------------------------------------------------------------------------

RUNS = 4
"""How many runs are compared."""


def describe_runs(
    records: Sequence[JobRecord], tasks: Sequence[Iterable[PastTask]]
) -> list[dict[str, Any]]:
    """Each run with its time line; all of them have the same scale."""
    starts = [record.started_at or 0.0 for record in records]
    ends = [record.ended_at or 0.0 for record in records]
    shown_s = max((end - start for start, end in zip(starts, ends)), default=0.0)
    return [
        {
            "name": record.run,
            "started": show.moment(start),
            "state": record.state.value,
            "headline": headline(msgspec.to_builtins(record)),
            "timeline": timeline.draw(of_run, record.steps, start, start + shown_s),
        }
        for record, start, of_run in zip(records, starts, tasks)
    ]


def compare_runs(records: Sequence[JobRecord]) -> list[dict[str, Any]]:
    """The figures of `mapreduce history`, and the counters: a row for each, with a cell for each
    run."""
    figures = [
        {name: cell(record) for name, cell in RUN_CELLS.items() if name not in ("run", "state")}
        for record in records
    ]
    counted = [counters(msgspec.to_builtins(record)) for record in records]
    rows = []
    for columns in (figures, counted):
        for name in dict.fromkeys(name for column in columns for name in column):
            cells = [str(column.get(name, "")) for column in columns]
            rows.append({"name": name, "cells": cells, "differs": len(set(cells)) > 1})
    return rows
