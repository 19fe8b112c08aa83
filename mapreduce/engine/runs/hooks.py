"""Where a run calls the layers above the engine. These base classes do without them.

Through `Hooks`, `mapreduce.features.reuse` supplies finished tasks, and keeps those that the run
finishes itself. Hooks that return steps are procedures (`mapreduce.engine.runs.procedures`), so
they may ask the run's driver for I/O. Through `Reporter`, `mapreduce.features.report` adds what
users are told.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from mapreduce.engine.runs.procedures import Procedure, Steps
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId, AttemptWon, Locality, OutputLost, TaskId

NO_WORKER = "cache"
"""Stands for the worker of an attempt that has never run."""


class Hooks:
    """The hooks of one run under one leader. No attempt that runs has the number `spare`."""

    def __init__(self, run: Run) -> None:
        self.supplies = False
        """True if it may supply tasks. Only then is `run_begins` called, before any subjob."""

    def run_begins(self, spare: int, *, is_settled: bool) -> Steps[dict[str, WholeSubjob[Any]]]:
        """The subjobs of which no task has to run, unless an earlier leader has settled them."""
        yield from ()
        return {}

    def subjob_begins(self, subjob: Subjob, spare: int, now: float) -> Steps[Sequence[AttemptWon]]:
        """The tasks of a planned subjob that need not run."""
        yield from ()
        return ()

    def subjob_continues(self, subjob: Subjob, spare: int, done: Sequence[AttemptWon]) -> None:
        """Instead of `subjob_begins`, if it is settled which tasks are done."""

    def task_changed(self, change: AttemptWon | OutputLost) -> None:
        """A task is won, or its output is lost."""

    def subjob_is_done(self, subjob: Subjob) -> Procedure:
        """All its tasks are won. An error fails the run before the commit."""
        yield from ()

    def subjob_is_published(self, subjob: Subjob) -> None:
        """Its parts have got their names."""

    def run_fails(self, end: End) -> Steps[str]:
        """The run ends without success, and still has its data. Returns a line for users, or ""."""
        yield from ()
        return ""

    def background(self) -> Procedure | None:
        """Asked after each event: a procedure to start beside the run."""
        return None


class Reporter:
    """Makes what is stored about a run's work."""

    def subjob_result(self, run: Run, subjob: Subjob) -> SubjobResult:
        """What stays of a subjob that has succeeded, when its tasks are forgotten."""
        return subjob.as_result()

    def summary(self, run: Run, seconds: float) -> Mapping[str, Any]:
        """The content of `_SUCCESS`, for a run whose tasks are done after `seconds`."""
        return {"job": run.spec.name, "counters": run.counters()}


def as_won(results: Mapping[TaskId, object], number: int) -> tuple[AttemptWon, ...]:
    """Supplied results as the scheduler takes them."""
    return tuple(
        AttemptWon(AttemptId(task, number), NO_WORKER, Locality.ANY, result)
        for task, result in results.items()
    )
