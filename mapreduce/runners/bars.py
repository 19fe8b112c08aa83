"""Progress bars. On stderr they are shown only on a terminal, to keep pipes and logs clean."""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import msgspec

from mapreduce.runners import notebook_bar
from mapreduce.terminal import safe_name

if TYPE_CHECKING:  # keeps the start of commands fast, which import this module
    from mapreduce.runners.result import Progress
    from mapreduce.scheduling.status import JobStatus

STAGES = ("map", "reduce")


def stages(status: "JobStatus | Mapping[str, Any]") -> dict[str, Mapping[str, Any]]:
    """Stage -> the fields of its `mapreduce.scheduling.status.StageStatus`, for stages that have
    tasks, in the current step and those beside it. `status` is the status of a job or its
    record."""
    record = status if isinstance(status, Mapping) else msgspec.to_builtins(status)
    found = {}
    for step in (record, *record.get("parallel", ())):
        of_job = {"step": step["step"], "steps": record["steps"]}
        if step["sampling"]:
            found[label("sample", of_job)] = step["map"]
        else:
            found |= {label(stage, of_job): step[stage] for stage in STAGES if step[stage]["total"]}
    return found


def keys_stage(status: "JobStatus | Mapping[str, Any]") -> dict[str, Mapping[str, Any]]:
    """The commit of an output keys:PREFIX like one of `stages`, with pairs in the place of tasks.
    It is empty before that commit, and for other outputs.

    >>> keys_stage({"written_keys": (3, 8)})
    {'keys': {'done': 3, 'total': 8, 'underway': 0}}
    """
    record = status if isinstance(status, Mapping) else msgspec.structs.asdict(status)
    done, total = record.get("written_keys", (0, 0))
    return {"keys": {"done": done, "total": total, "underway": 0}} if total else {}


def verify_stage(status: "JobStatus | Mapping[str, Any]") -> dict[str, Mapping[str, Any]]:
    """The master's check of reused output like one of `stages`, with MiB in the place of tasks.
    It is empty for less than one MiB.

    >>> verify_stage({"verified_bytes": (3 << 20, 8 << 20)})
    {'verify': {'done': 3, 'total': 8, 'underway': 0}}
    """
    record = status if isinstance(status, Mapping) else msgspec.structs.asdict(status)
    done, total = (size_bytes >> 20 for size_bytes in record.get("verified_bytes", (0, 0)))
    return {"verify": {"done": done, "total": total, "underway": 0}} if total else {}


def share_done(stage: Mapping[str, Any]) -> float:
    """How much of a stage is done, in tasks. Running tasks count with the share of their input
    that they have read.

    >>> share_done({"done": 3, "underway": 0.25})
    3.25
    """
    done: float = stage["done"] + stage["underway"]
    return done


def label(stage: str, record: Mapping[str, Any]) -> str:
    """
    >>> label("map", {"step": 2, "steps": 5}), label("map", {"step": 1, "steps": 1})
    ('2/5 map', 'map')
    """
    return f"{record['step']}/{record['steps']} {stage}" if record["steps"] > 1 else stage


def in_one_bar(status: "JobStatus") -> tuple[str, float]:
    """The first stage that is not done, and the share of the job that is: all steps count alike,
    and so do the stages of a step."""
    shown = verify_stage(status) | stages(status) | keys_stage(status)
    left = (f"{name} {one['done']:,} of {one['total']:,}" for name, one in shown.items()
            if one["done"] < one["total"])  # fmt: skip
    own = [] if status.sampling else [one for one in (status.map, status.reduce) if one.total]
    of_step = sum((one.done + one.underway) / one.total / len(own) for one in own)
    return next(left, "running"), (status.step - 1 + of_step) / status.steps


@contextmanager
def job_bars() -> "Iterator[Callable[[JobStatus | Mapping[str, Any]], None]]":
    """Show a bar for each stage. Yields a function that updates them from the job's status or
    record."""
    from rich.console import Console
    from rich.progress import (
        BarColumn,
        MofNCompleteColumn,
        Progress,
        TaskProgressColumn,
        TextColumn,
        TimeElapsedColumn,
    )

    console = Console(stderr=True)
    with Progress(
        TextColumn("{task.description:<7}"),
        BarColumn(),
        TaskProgressColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        console=console,
        disable=not console.is_terminal,
    ) as progress:
        bars = {}

        def show(status: "JobStatus | Mapping[str, Any]") -> None:
            for name, stage in (verify_stage(status) | stages(status) | keys_stage(status)).items():
                total = stage["total"] or None
                if name not in bars:
                    bars[name] = progress.add_task(name, total=total)
                progress.update(bars[name], completed=share_done(stage), total=total)

        yield show


@contextmanager
def copy_bar(
    title: str, total_bytes: int | None = None, *, shown: bool = True
) -> Iterator[Callable[[int], None]]:
    """Show the progress of a copy, whose size may be unknown. Yields a function to call with the
    size of each copied block, from any thread."""
    if not shown or not sys.stderr.isatty():
        yield lambda moved: None
        return
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn

    columns = [
        TextColumn("{task.description}", markup=False),
        DownloadColumn(),
        TransferSpeedColumn(),
    ]
    if total_bytes is not None:
        columns.insert(1, BarColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
        bar = progress.add_task(safe_name(title), total=total_bytes)
        yield lambda moved: progress.advance(bar, moved)


@contextmanager
def progress_callback(progress: "Progress | bool | None") -> "Iterator[Progress]":
    """Yields the function to call with the job's status: `progress` itself if it is a function, or
    for True one that updates progress bars. A notebook has its bar by default."""
    if callable(progress):
        yield progress
    elif progress is not False and notebook_bar.is_here():
        with notebook_bar.shown() as update:
            yield lambda status: update(*in_one_bar(status))
    elif progress:
        with job_bars() as show:
            yield show
    else:
        yield lambda status: None
