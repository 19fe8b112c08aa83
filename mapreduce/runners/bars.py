"""Progress bars. On stderr they are shown only on a terminal, to keep pipes and logs clean."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from mapreduce.runners import notebook_bar
from mapreduce.terminal import safe_name

if TYPE_CHECKING:  # keeps the start of commands fast, which import this module
    from mapreduce.engine.scheduling.status import JobStatus
    from mapreduce.runners.result import Progress


def in_one_bar(status: "JobStatus") -> tuple[str, float]:
    """The first stage that is not done, and the share of the job that is: all steps count alike,
    and so do the stages of a step."""
    from mapreduce.features.report.stages import in_progress

    left = (f"{name} {one.done:,} of {one.total:,}" for name, one in in_progress(status).items()
            if one.done < one.total)  # fmt: skip
    own = [] if status.sampling else [one for one in (status.map, status.reduce) if one.total]
    of_step = sum((one.done + one.underway) / one.total / len(own) for one in own)
    return next(left, "running"), (status.step - 1 + of_step) / status.steps


@contextmanager
def job_bars() -> "Iterator[Progress]":
    """Show a bar for each stage. Yields a function that updates them from the job's status."""
    from rich.console import Console
    from rich.progress import (
        BarColumn,
        MofNCompleteColumn,
        Progress,
        TaskProgressColumn,
        TextColumn,
        TimeElapsedColumn,
    )

    from mapreduce.features.report.stages import in_progress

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

        def show(status: "JobStatus") -> None:
            for name, stage in in_progress(status).items():
                if name not in bars:
                    bars[name] = progress.add_task(name, total=stage.total)
                done = stage.done + stage.underway
                progress.update(bars[name], completed=done, total=stage.total)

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
    elif progress and _may_be_a_terminal():
        with job_bars() as show:
            yield show
    else:
        yield lambda status: None


def _may_be_a_terminal() -> bool:
    """False if rich, which is slow to import, would surely take stderr for none."""
    is_forced = "FORCE_COLOR" in os.environ or "TTY_COMPATIBLE" in os.environ
    return is_forced or (sys.stderr is not None and sys.stderr.isatty())
