"""Adapts Spark to our scheduler interface, so that Spark assigns and retries a subjob's tasks."""

import contextlib
import re
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import TYPE_CHECKING, Any

from dynamo.system.threads import ThreadPool
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import Geography, JobState
from mapreduce.engine.scheduling.status import JobStatus, TaskStatus
from mapreduce.features.outcomes import FullResult
from mapreduce.runners.spark.rejects import RejectWatch
from mapreduce.runners.spark.stages import SparkStages
from mapreduce.runners.spark.tasks import MARK, Ended

if TYPE_CHECKING:
    from pyspark import SparkContext

_LOOK_S = 0.2
"""The interval at which Spark is polled for progress."""
_SETTLE_S = 10.0
"""How long to wait for attempts that Spark has killed."""


class SparkJob:
    """A subjob that runs on Spark.

    `compute` runs the tasks in a background thread, so that the calling thread can report
    progress and be interrupted.
    """

    def __init__(
        self,
        spark: "SparkContext",
        stages: SparkStages,
        compute: Callable[[], list[Ended]],
    ) -> None:
        self._spark = spark
        self.stages = stages
        thread = ThreadPool(1, "spark")
        self.future: Future[list[Ended]] = thread.submit(compute)
        thread.shutdown(wait=False)
        self.ended: list[Ended] = []
        """The results of all tasks in order. The list is empty until all have succeeded."""

    def settle(self) -> None:
        """Cancel unfinished tasks, and wait up to `_SETTLE_S` until no attempt is running.

        An attempt that Spark has killed could otherwise still write to the output.
        """
        from py4j.protocol import Py4JError

        with contextlib.suppress(OSError, Py4JError):  # Java has ended
            while not self.future.done():
                self._spark.cancelJobGroup(self.stages.group)
                wait([self.future], _LOOK_S)
            deadline = time.monotonic() + _SETTLE_S
            while not self.stages.is_quiet() and time.monotonic() < deadline:
                time.sleep(_LOOK_S / 10)


class SparkScheduler:
    """A `TaskScheduler` that runs each subjob as a Spark job. Set `launch` before use."""

    launch: Callable[[str, Sequence[events.AttemptWon]], SparkJob]
    """Starts a subjob, given its name and its reused tasks, which must be all tasks or none."""

    def __init__(self) -> None:
        self._jobs: dict[str, SparkJob] = {}
        self._running: dict[str, SparkJob] = {}
        self.rejects: RejectWatch | None = None

    def handle(self, event: events.Event, now: float) -> list[events.Action]:
        match event:
            case events.JobStarted(job=name, done=reused):
                self._jobs[name] = self._running[name] = self.launch(name, reused)
            case events.Tick() if self.rejects and (refusal := self.rejects.refusal()):
                self.cancel()
                names = list(self._running)
                self._running.clear()
                return [events.JobEnded(name, JobState.FAILED, refusal) for name in names]
            case events.Tick():
                done = [name for name, job in self._running.items() if job.future.done()]
                return [action for name in done for action in self._computed(name)]
            case events.JobKilled(job=name) if name in self._running:
                self._running[name].settle()
                del self._running[name]
                return [events.JobEnded(name, JobState.KILLED)]
            case events.JobCommitted(job=name):
                return [events.JobEnded(name, JobState.SUCCEEDED)]
            case events.CommitFailed(job=name, error=error):
                return [events.JobEnded(name, JobState.FAILED, error)]
        return []

    def _computed(self, name: str) -> list[events.Action]:
        job = self._running[name]
        job.settle()
        del self._running[name]
        if error := job.future.exception():
            return [events.JobEnded(name, JobState.FAILED, explained(error))]
        job.ended = sorted(job.future.result(), key=lambda task: task.attempt)
        return [*map(_won, job.ended), events.CommitJob(name)]

    def wait(self) -> None:
        """Return when a subjob's tasks have ended, or when it is time to read the progress."""
        wait([job.future for job in self._running.values()], _LOOK_S, FIRST_COMPLETED)

    def cancel(self) -> None:
        """End all attempts."""
        for job in self._running.values():
            job.settle()

    def forget(self, job: str) -> None:
        del self._jobs[job]

    def geography(self, job: str) -> Geography:
        return Geography({}, {}, Counter())

    def status(self, job: str) -> JobStatus:
        return self._jobs[job].stages.status(self._jobs[job].ended)

    def tasks(self, job: str) -> list[TaskStatus]:
        """Return an empty list, because Spark keeps its own history of attempts."""
        return []

    def map_results(self, job: str) -> list[Any]:
        return [task.result for task in self._jobs[job].ended if task.attempt.task.kind == "map"]

    def results(self, job: str) -> list[FullResult]:
        return [task.result for task in self._jobs[job].ended]


def _won(ended: Ended) -> events.AttemptWon:
    attempt = events.AttemptId(ended.attempt.task, 1)
    return events.AttemptWon(attempt, "spark", events.Locality.ANY, ended.result)


def explained(error: BaseException) -> str:
    """Extract a task's error message from a Spark exception, or else Spark's own message."""
    text = str(error)
    if text.count(MARK) >= 2:
        return text.split(MARK)[1].rstrip()
    if missing := re.search(r"No module named '(\w+)", text):
        return (
            f"Spark's Python has no module {missing[1]}: install dynamo-mapreduce on all machines, "
            "and set PYSPARK_PYTHON to the Python that has it before Spark starts"
        )
    reasons = re.findall(r"(?:SparkException|Exception): (.*)", text)
    return reasons[0] if reasons else text
