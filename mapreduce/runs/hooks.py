"""Where a run lets a feature supply finished tasks, and keep those that it finishes itself.

`mapreduce.reuse` is that feature. The hooks of this base class do nothing. Those that return steps
are procedures (`mapreduce.runs.procedures`), so they may ask the run's driver for I/O.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from mapreduce.runs.procedures import Procedure, Steps
from mapreduce.runs.run import End, Run
from mapreduce.runs.subjob import Subjob, WholeSubjob
from mapreduce.scheduling.events import AttemptId, AttemptWon, Locality, OutputLost, TaskId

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


def as_won(results: Mapping[TaskId, object], number: int) -> tuple[AttemptWon, ...]:
    """Supplied results as the scheduler takes them."""
    return tuple(
        AttemptWon(AttemptId(task, number), NO_WORKER, Locality.ANY, result)
        for task, result in results.items()
    )
