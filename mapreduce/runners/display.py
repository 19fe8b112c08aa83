"""What a program shows on stderr while it waits for a job, by its option `progress`.

    progress    a terminal          a log                                     advice
    None        bars after 3 s      nothing; as True in `mapreduce cluster`   yes
    True        bars                a line each minute                        yes
    a function  nothing             nothing                                   yes
    False       nothing             nothing                                   no

A notebook has its own bar in the place of both.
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


class Display:
    """Passes each status to its `views`. As the option `progress`, it gets nothing added."""

    def __init__(self, *views: Progress) -> None:
        self._views = views

    def __call__(self, status: JobStatus) -> None:
        for view in self._views:
            view(status)


@contextlib.contextmanager
def opened(progress: Progress | bool | None, *, is_inline: bool = False) -> Iterator[Display]:
    """Yields the function to call with each status of the job."""
    if isinstance(progress, Display):
        yield progress
    elif progress is False:
        yield Display()
    else:
        with contextlib.ExitStack() as ending:
            yield Display(*_views(progress, is_inline, ending), _Advice())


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
    """Bars that nobody has asked for. A quick job shows none, and they vanish at the end."""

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
        texts = (
            f"{name} {(one.done + one.underway) / one.total:.0%}, {one.done:,} of {one.total:,} "
            f"done, {one.running:,} running{left[name] and ', '}{left[name]}"
            for name, one in stages.items()
        )
        state = "; ".join(texts) or "starting"
        _print(f"{status.job} after {roughly(now - self._began_at)}: {state}")


class _Advice:
    def __init__(self) -> None:
        self._is_given = False

    def __call__(self, status: JobStatus) -> None:
        if status.advice and not (self._is_given or status.state.ended):
            self._is_given = True
            _advise_once(status.job, status.started_at, status.advice)


@functools.lru_cache
def _advise_once(job: str, started_at: float | None, advice: str) -> None:
    """A program may wait for one run many times, each with a timeout."""
    _print(f"idle: {advice}")


def _print(line: str) -> None:
    """A log that is closed or full must not end the job."""
    if sys.stderr is not None:
        with contextlib.suppress(OSError, ValueError):
            print(safe_name(line), file=sys.stderr, flush=True)
