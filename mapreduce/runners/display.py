"""The progress display on stderr while a program waits for a job.

The table lists what each value of `progress` shows, and whether advice is printed. The advice
is about idle slots, and about the reason why none of the job's tasks can start.

    progress    a terminal          a log                                     advice
    None        bars after 3 s      nothing; as True in `mapreduce cluster`   yes
    True        bars                a line each minute                        yes
    a function  nothing             nothing                                   yes
    False       nothing             nothing                                   no

A notebook shows its own bar instead of terminal bars or log lines.
"""

import contextlib
import functools
import sys
import threading
from collections.abc import Iterator
from time import monotonic

from mapreduce.engine.processes import inheritance
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.features.report.stages import in_progress
from mapreduce.runners import bars, notebook_bar
from mapreduce.runners.result import Progress
from mapreduce.runners.time_left import TimeLeft, roughly
from mapreduce.terminal import safe_name

BARS_AFTER_S = 3.0
LINE_INTERVAL_S = 60.0
REASON_AFTER_S = 10.0


class Display:
    """A progress callback that passes each job status to several views.

    If a `Display` is passed as `progress`, `opened` uses it unchanged and adds no further views.
    """

    def __init__(self, *views: Progress) -> None:
        self._views = views

    def __call__(self, status: JobStatus) -> None:
        for view in self._views:
            view(status)


@contextlib.contextmanager
def opened(progress: Progress | bool | None, *, is_inline: bool = False) -> Iterator[Display]:
    """Open the display that `progress` selects, and yield the callback for each job status."""
    if isinstance(progress, Display):
        yield progress
    elif progress is False:
        yield Display()
    else:
        with contextlib.ExitStack() as ending:
            yield Display(*_views(progress, is_inline, ending), _Advice(), _WaitReason())


def _views(
    progress: Progress | bool | None, is_inline: bool, ending: contextlib.ExitStack
) -> Iterator[Progress]:
    if callable(progress):
        yield progress
    elif notebook_bar.is_here():
        update = ending.enter_context(notebook_bar.shown())
        yield lambda status: update(*bars.in_one_bar(status))
    elif progress:
        yield ending.enter_context(bars.job_bars()) if bars.can_be_drawn() else _LogLines()
    elif is_inline:  # a debugger may need the terminal
        return
    elif not bars.is_terminal(sys.stderr):
        yield from [_LogLines()] if inheritance.allocation() else ()
    elif threading.current_thread() is threading.main_thread():
        yield _LateBars(ending)


class _LateBars:
    """The default progress bars, which appear after `BARS_AFTER_S` and disappear at the end."""

    def __init__(self, ending: contextlib.ExitStack) -> None:
        self._ending = ending
        self._due_at = monotonic() + BARS_AFTER_S
        self._show: Progress | None = None

    def __call__(self, status: JobStatus) -> None:
        if self._show is None and monotonic() >= self._due_at and not status.state.ended:
            self._show = self._ending.enter_context(bars.job_bars(transient=True))
        if self._show is not None:
            self._show(status)


class _LogLines:
    """A progress view for logs, which prints one line every `LINE_INTERVAL_S`."""

    def __init__(self) -> None:
        self._began_at = self._printed_at = monotonic()
        self._left = TimeLeft()

    def __call__(self, status: JobStatus) -> None:
        now = monotonic()
        stages = in_progress(status)
        left = {name: self._left.of(name, stage, now) for name, stage in stages.items()}
        if now < self._printed_at + LINE_INTERVAL_S or status.state.ended:
            return
        self._printed_at = now
        descriptions = (
            f"{name} {(stage.done + stage.underway) / stage.total:.0%}, "
            f"{stage.done:,} of {stage.total:,} done, "
            f"{stage.running:,} running{left[name] and ', '}{left[name]}"
            for name, stage in stages.items()
        )
        state = "; ".join(descriptions) or "starting"
        _print(f"{status.job} after {roughly(now - self._began_at)}: {state}")


class _Advice:
    """A progress view that prints a running job's first advice about idle slots."""

    def __init__(self) -> None:
        self._is_given = False

    def __call__(self, status: JobStatus) -> None:
        if status.advice and not (self._is_given or status.state.ended):
            self._is_given = True
            _advise_once(status.job, status.started_at, status.advice)


class _WaitReason:
    """A progress view that says why a job waits, once no task has run for `REASON_AFTER_S`.

    A changed reason is printed too, but at most once in `LINE_INTERVAL_S`.
    """

    def __init__(self) -> None:
        self._due_at = monotonic() + REASON_AFTER_S
        self._printed = ""
        self._done = 0

    def __call__(self, status: JobStatus) -> None:
        now = monotonic()
        stages = in_progress(status).values()
        reason = next((reason for stage in stages for reason in stage.waits), "")
        done = sum(stage.done for stage in stages)
        if not reason or done != self._done or any(stage.running for stage in stages):
            self._due_at = max(self._due_at, now + REASON_AFTER_S)
            self._done = done
        elif now >= self._due_at and reason != self._printed:
            self._due_at = now + LINE_INTERVAL_S
            self._printed = reason
            _print(f"job {status.job} waits{' ' if reason.startswith('for ') else ': '}{reason}")


@functools.lru_cache
def _advise_once(job: str, started_at: float | None, advice: str) -> None:
    """Print advice once per run, even if the program calls `wait` repeatedly with a timeout.

    `job` and `started_at` only identify the run in the cache key.
    """
    _print(f"idle: {advice}")


def _print(line: str) -> None:
    """Print a line to stderr, ignoring errors so that a closed or full log can't end the job."""
    if sys.stderr is not None:
        with contextlib.suppress(OSError, ValueError):
            print(safe_name(line), file=sys.stderr, flush=True)
