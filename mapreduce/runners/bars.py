"""Progress bars. On stderr they are shown only on a terminal, to keep pipes and logs clean."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import TYPE_CHECKING, TextIO

from mapreduce.terminal import safe_name

if TYPE_CHECKING:  # commands import this module, and these imports would slow their start
    import rich.progress

    from mapreduce.engine.scheduling.status import JobStatus
    from mapreduce.runners.result import Progress


def in_one_bar(status: "JobStatus") -> tuple[str, float]:
    """Return a label and the completed fraction, to show a whole job as one progress bar.

    The label names the first unfinished stage. All steps have equal weight in the fraction, and
    so do the stages of a step.
    """
    from mapreduce.features.report.stages import in_progress

    left = (
        f"{name} {stage.done:,} of {stage.total:,}"
        for name, stage in in_progress(status).items()
        if stage.done < stage.total
    )
    stages = (
        [] if status.sampling else [stage for stage in (status.map, status.reduce) if stage.total]
    )
    step_fraction = sum(
        (stage.done + stage.underway) / stage.total / len(stages) for stage in stages
    )
    return next(left, "running"), (status.step - 1 + step_fraction) / status.steps


@contextmanager
def job_bars(*, transient: bool = False) -> "Iterator[Progress]":
    """Show a bar for each stage, and yield a function that updates them from a `JobStatus`.

    `transient` bars disappear at the end.
    """
    from rich.progress import (
        BarColumn,
        MofNCompleteColumn,
        TaskProgressColumn,
        TextColumn,
        TimeElapsedColumn,
    )

    from mapreduce.features.report.stages import in_progress
    from mapreduce.runners.time_left import TimeLeft

    with _drawn(
        TextColumn("{task.description:<7}"),
        BarColumn(),
        TaskProgressColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        TextColumn("{task.fields[left]}"),
        transient=transient,
    ) as progress:
        bars = {}
        time_left = TimeLeft()

        def show(status: "JobStatus") -> None:
            stages = in_progress(status)
            for name, stage in stages.items():
                if name not in bars:
                    bars[name] = progress.add_task(name, total=stage.total, left="")
                done = stage.done + stage.underway
                left = time_left.of(name, stage, monotonic())
                progress.update(bars[name], completed=done, total=stage.total, left=left)
            # Complete the bars of earlier stages, which may have ended between two updates.
            if status.state in ("running", "succeeded"):
                for past in (bar for bar in progress.tasks if bar.description not in stages):
                    progress.update(past.id, completed=past.total, left="", visible=not transient)

        yield show


@contextmanager
def copy_bar(
    title: str, total_bytes: int | None = None, *, shown: bool = True
) -> Iterator[Callable[[int], None]]:
    """Show a progress bar for a copy, whose total size may be unknown.

    Yields a function to call, from any thread, with the size of each copied block.
    """
    if not shown or not is_terminal(sys.stderr):
        yield lambda moved: None
        return
    from rich.progress import BarColumn, DownloadColumn, TextColumn, TransferSpeedColumn

    columns = [
        TextColumn("{task.description}", markup=False),
        DownloadColumn(),
        TransferSpeedColumn(),
    ]
    if total_bytes is not None:
        columns.insert(1, BarColumn())
    with _drawn(*columns, transient=True) as progress:
        bar = progress.add_task(safe_name(title), total=total_bytes)
        yield lambda moved: progress.advance(bar, moved)


@contextmanager
def labelled_bar() -> Iterator[Callable[[str, float], None]]:
    """Show a bar, and yield a function that sets its label and completed fraction.

    The bar pulses until the fraction is above 0.
    """
    from rich.progress import BarColumn, TextColumn

    with _drawn(BarColumn(), TextColumn("{task.description}"), transient=True) as progress:
        bar = progress.add_task("", total=None)
        yield lambda label, done: progress.update(
            bar, description=label, completed=done, total=1 if done else None
        )


@contextmanager
def _drawn(
    *columns: "rich.progress.ProgressColumn", transient: bool
) -> "Iterator[rich.progress.Progress]":
    from rich.console import Console
    from rich.progress import Progress

    console = Console(stderr=True, soft_wrap=True)
    with Progress(
        *columns,
        console=console,
        transient=transient,
        disable=not console.is_terminal,
        # Redirection prints the program's stdout above the bars, on stderr. If stdout is a
        # file, the lines would be missing from that file.
        redirect_stdout=is_terminal(sys.stdout) and is_terminal(sys.stderr),
    ) as progress:
        # Keep the cursor visible, because a killed program could not restore it.
        console.show_cursor()
        yield progress


def is_terminal(stream: TextIO | None) -> bool:
    """Return True if the stream is a terminal; False if not, or if closed or without `isatty`."""
    try:
        return stream is not None and stream.isatty()
    except (AttributeError, ValueError):
        return False


def can_be_drawn() -> bool:
    """Return True if rich might treat stderr as a terminal, without the slow import of rich."""
    return "FORCE_COLOR" in os.environ or "TTY_COMPATIBLE" in os.environ or is_terminal(sys.stderr)
