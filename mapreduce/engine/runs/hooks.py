"""The hooks through which features extend a run. The base classes add nothing.

`mapreduce.features.reuse` subclasses `Hooks` to supply cached task results and to save new
results. Hooks that are generators are procedures (`mapreduce.engine.runs.procedures`), so they
may ask the run's driver for I/O. `mapreduce.features.report` subclasses `Reporter` to add to
the run's summary.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from mapreduce.engine.runs.procedures import Procedure, Steps
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId, AttemptWon, Locality, OutputLost, TaskId

NO_WORKER = "cache"
"""The worker name recorded for a task whose result was supplied by the hooks."""


class Hooks:
    """The callbacks for one run under one leader.

    The argument `spare` is an attempt number for supplied results. No real attempt uses it.
    """

    def __init__(self, run: Run) -> None:
        self.supplies = False
        """True if the hooks may supply task results. Only then is `run_begins` called."""

    def run_begins(self, spare: int, *, is_settled: bool) -> Steps[dict[str, WholeSubjob[Any]]]:
        """Return the subjobs whose results can all be supplied, before any subjob begins.

        If `is_settled`, an earlier leader has already chosen them and the result is ignored.
        """
        yield from ()
        return {}

    def subjob_begins(self, subjob: Subjob, spare: int, now: float) -> Steps[Sequence[AttemptWon]]:
        """Return results for the tasks of a newly planned subjob that need not run."""
        yield from ()
        return ()

    def subjob_continues(self, subjob: Subjob, spare: int, done: Sequence[AttemptWon]) -> None:
        """Handle a subjob whose finished tasks are already known, in place of `subjob_begins`."""

    def task_changed(self, change: AttemptWon | OutputLost) -> None:
        """Handle a task that has finished, or whose output was lost."""

    def subjob_is_done(self, subjob: Subjob) -> Procedure:
        """Handle a subjob whose tasks have all finished. Raising an error prevents the commit."""
        yield from ()

    def subjob_is_published(self, subjob: Subjob) -> None:
        """Handle a subjob whose output has become visible."""

    def run_fails(self, end: End) -> Steps[str]:
        """Handle a failed or killed run before its cleanup. Return a line for the user, or ""."""
        yield from ()
        return ""

    def background(self) -> Procedure | None:
        """Return a procedure to run in the background, if any. Called after each event."""
        return None


class Reporter:
    """Builds the stored results of a run's subjobs and the run's summary."""

    def subjob_result(self, run: Run, subjob: Subjob) -> SubjobResult:
        """Return what to keep of a successful subjob after the scheduler forgets its tasks."""
        return subjob.as_result()

    def summary(self, run: Run, seconds: float) -> Mapping[str, Any]:
        """Return the contents of `_SUCCESS` for a run whose tasks finished after `seconds`."""
        return {"job": run.spec.name, "counters": run.counters()}


def as_won(results: Mapping[TaskId, object], number: int) -> tuple[AttemptWon, ...]:
    """Wrap supplied task results as winning attempts with the attempt number `number`."""
    return tuple(
        AttemptWon(AttemptId(task, number), NO_WORKER, Locality.ANY, result)
        for task, result in results.items()
    )
