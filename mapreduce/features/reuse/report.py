"""The messages and statistics about reuse in a run's summary."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from mapreduce.durations import duration
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.engine.scheduling.events import TaskId
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.wording import HAD_TO_RUN

CONTINUE = "to continue, run the job again with --reuse (in Python: reuse=True)"


class Savings(NamedTuple):
    """A stage's reuse statistics, for the `StageSummary` fields of the same names."""

    reused: int
    saved_seconds: float
    reused_despite_changes: int


def savings(results: Sequence[FullResult]) -> Savings:
    reused = [result for result in results if result.reused_as]
    saved_s = round(sum((result.busy_seconds for result in reused), 0.0), 3)
    return Savings(len(reused), saved_s, sum(result.despite_changes for result in reused))


@dataclass
class Report:
    """The data for the reuse notes in a subjob's summary."""

    why: str = ""
    """Why some of the subjob's tasks were not in the cache."""
    checked: int = 0
    """How many cached tasks `reuse_check` runs again for comparison."""

    def notes(self, subjob: Subjob) -> Iterator[Note]:
        total = len(subjob.layout.splits) + subjob.reducers
        what = "sampling" * subjob.sampling
        reused, saved_s, despite = savings(subjob.results())
        clauses = []
        if reused:
            saved = duration(saved_s)
            clauses.append(
                f"{reused:,} of {tasks(total, what)} reused, which saved {saved} of work"
            )
        if self.checked:
            clauses.append(f"{tasks(self.checked, what)} checked")
        if self.why:
            clauses.append(f"{tasks(total - reused - self.checked, what)}{HAD_TO_RUN}{self.why}")
        if clauses:
            yield Note(topic="reuse", text="; ".join(clauses))
        if despite:
            older = tasks(despite, what)
            text = f"the results of {older} are from older code, kept despite changes"
            yield Note(topic="warning", text=text)


def kept(seconds: float, reuses: bool) -> str:
    """Return the message that says how much of a failed run's work was cached.

    >>> kept(95, reuses=False)[:56]
    '1 min 35 s of finished work is kept for a day: to contin'
    """
    how = ": the next run with reuse continues from there" if reuses else f" for a day: {CONTINUE}"
    return f"{duration(seconds)} of finished work is kept{how}"


def changed_since_read(what: str) -> str:
    """Explain why tasks with this value of `Reads.changed` are not saved."""
    if what.startswith("the library "):
        return (
            f"{what} was installed while the tasks' process was running, so its loaded version "
            "is unknown; if this is a notebook, restart the kernel"
        )
    return f"{what} was changed after they had read it"


def difference(task: TaskId, step: int) -> str:
    return (
        f"--reuse-check: {task} of step {step + 1} gave another result than the one in the cache. "
        "It depends on something that reuse does not see, such as the time, a database or a web "
        "service: fix that, or run the job without reuse. `mapreduce cache --help` "
        "tells how to remove the old results"
    )


def tasks(count: int, what: str = "") -> str:
    """Format a number of tasks, with an optional adjective.

    >>> tasks(1), tasks(1200, "map")
    ('1 task', '1,200 map tasks')
    """
    return " ".join(filter(None, (f"{count:,}", what, "task" if count == 1 else "tasks")))
