"""What users read about reuse."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.durations import duration
from mapreduce.jobs.notes import Note
from mapreduce.outcomes import FullResult
from mapreduce.runs.subjob import Subjob
from mapreduce.scheduling.events import TaskId

CONTINUE = "to continue, run the job again with --reuse (in Python: reuse=True)"


@dataclass
class Report:
    """What the summary of a subjob tells about reuse."""

    why: str = ""
    """Why some of its tasks were not in the cache."""
    checked: int = 0
    """How many of its tasks run only to be compared with the cache."""

    def stage(self, results: Sequence[FullResult]) -> dict[str, Any]:
        """The saved time is that of the tasks, added up."""
        reused = [result for result in results if result.reused_as]
        despite = sum(result.despite_changes for result in reused)
        saved_s = round(sum(result.busy_seconds for result in reused), 3)
        counts = {"reused": len(reused), "saved_seconds": saved_s}
        return counts | ({"reused_despite_changes": despite} if despite else {})

    def notes(self, subjob: Subjob) -> Iterator[Note]:
        total, what = len(subjob.layout.splits) + subjob.reducers, "sampling" * subjob.sampling
        counts = self.stage(subjob.results())
        reused, clauses = counts["reused"], []
        if reused:
            saved = duration(counts["saved_seconds"])
            clauses.append(
                f"{reused:,} of {tasks(total, what)} reused, which saved {saved} of work"
            )
        if self.checked:
            clauses.append(f"{tasks(self.checked, what)} checked")
        if self.why:
            clauses.append(f"{tasks(total - reused - self.checked, what)} had to run: {self.why}")
        if clauses:
            yield Note(topic="reuse", text="; ".join(clauses))
        if despite := counts.get("reused_despite_changes"):
            older = tasks(despite, what)
            text = f"the results of {older} are from older code, kept despite changes"
            yield Note(topic="warning", text=text)


def kept(seconds: float, reuses: bool) -> str:
    """The last line of a run that has not succeeded.

    >>> kept(95, reuses=False)[:56]
    '1 min 35 s of finished work is kept for a day: to contin'
    """
    how = ": the next run with reuse continues from there" if reuses else f" for a day: {CONTINUE}"
    return f"{duration(seconds)} of finished work is kept{how}"


def difference(task: TaskId, step: int) -> str:
    return (
        f"--reuse-check: {task} of step {step + 1} gave another result than the one in the cache. "
        "It depends on something that reuse does not see, such as the time, a database or a web "
        "service: mend that, or run the job without reuse. `mapreduce cache --help` "
        "tells how to remove the old results"
    )


def tasks(count: int, what: str = "") -> str:
    """
    >>> tasks(1), tasks(1200, "map")
    ('1 task', '1,200 map tasks')
    """
    return " ".join(filter(None, (f"{count:,}", what, "task" if count == 1 else "tasks")))
