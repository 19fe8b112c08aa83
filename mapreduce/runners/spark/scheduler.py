"""Adapts Spark to our scheduler interface, so that Spark assigns and retries a subjob's tasks."""

from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, wait
from typing import Any

from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import Geography, JobState
from mapreduce.engine.scheduling.status import JobStatus, TaskStatus
from mapreduce.features.outcomes import FullResult
from mapreduce.runners.spark.failures import FailureWatch
from mapreduce.runners.spark.jobs import POLL_S, SparkJob, explained, warn
from mapreduce.runners.spark.tasks import Ended

_OTHER_OUTPUT = "Spark has repeated a map task, which then wrote other output than before"


class SparkScheduler:
    """A `TaskScheduler` that runs each subjob as a Spark job. Set the attributes before use.

    If reduce tasks have read different outputs of one map task, rows may be lost or doubled. The
    whole subjob then runs again, in a new *round*.
    """

    launch: Callable[[str, Sequence[events.AttemptWon]], SparkJob[Ended]]
    """Starts a subjob, given its name and its reused tasks, which must be all tasks or none."""
    failures: FailureWatch

    def __init__(self) -> None:
        self._started: dict[str, events.JobStarted] = {}
        self._rounds = Counter[str]()
        self._jobs: dict[str, SparkJob[Ended]] = {}
        """The latest round of each subjob."""
        self._running: dict[str, SparkJob[Ended]] = {}
        self._ended: dict[str, list[Ended]] = {}
        """The results of each subjob's tasks in order. A list is empty until all have succeeded."""

    def handle(self, event: events.Event, now: float) -> list[events.Action]:
        match event:
            case events.JobStarted(job=name):
                self._started[name] = event
                self._ended[name] = []
                self._begin_round(name)
            case events.Tick() if refusal := self.failures.refusal():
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

    def _begin_round(self, name: str) -> None:
        self._rounds[name] += 1
        self._jobs[name] = self._running[name] = self.launch(name, self._started[name].done)

    def _computed(self, name: str) -> list[events.Action]:
        job = self._running[name]
        job.settle()
        del self._running[name]
        if error := job.future.exception():
            return [events.JobEnded(name, JobState.FAILED, explained(error))]
        ended = sorted(job.future.result(), key=lambda task: task.attempt)
        if _has_mixed_attempts(self._started[name], ended):
            return self._repeat(name, ended)
        self._ended[name] = ended
        return [*map(_won, ended), events.CommitJob(name)]

    def _repeat(self, name: str, outdated: Sequence[Ended]) -> list[events.Action]:
        """Discard the results of a round and begin the next, or fail after `max_attempts`."""
        if (rounds := self._rounds[name]) >= self._started[name].max_attempts:
            error = (
                f"{_OTHER_OUTPUT}, so rows would be lost or doubled. That has happened in every "
                f"round of this step (max_attempts={rounds}): make the output repeatable, without "
                "UUIDs or the current time, or write it to files in an earlier job"
            )
            return [events.JobEnded(name, JobState.FAILED, error)]
        warn(f"{_OTHER_OUTPUT}, so the whole step runs again")
        self._begin_round(name)
        return [events.DiscardResult(task.attempt, task.result) for task in outdated]

    def wait(self) -> None:
        """Return when a subjob's tasks have ended, or when it is time to read the progress."""
        wait([job.future for job in self._running.values()], POLL_S, FIRST_COMPLETED)
        for job in self._running.values():
            job.watch()

    def cancel(self) -> None:
        """End all attempts."""
        for job in self._running.values():
            job.settle()

    def forget(self, job: str) -> None:
        del self._jobs[job], self._started[job], self._ended[job]

    def geography(self, job: str) -> Geography:
        return Geography({}, {}, Counter())

    def status(self, job: str) -> JobStatus:
        return self._jobs[job].stages.status(self._ended[job])

    def tasks(self, job: str) -> list[TaskStatus]:
        """Return an empty list, because Spark keeps its own history of attempts."""
        return []

    def map_results(self, job: str) -> list[Any]:
        return [task.result for task in self._ended[job] if task.attempt.task.kind == "map"]

    def results(self, job: str) -> list[FullResult]:
        return [task.result for task in self._ended[job]]


def _won(ended: Ended) -> events.AttemptWon:
    attempt = events.AttemptId(ended.attempt.task, 1)
    return events.AttemptWon(attempt, "spark", events.Locality.ANY, ended.result)


def _has_mixed_attempts(started: events.JobStarted, ended: Sequence[Ended]) -> bool:
    """Return whether the reduce tasks have read other output than the reported maps wrote."""
    if started.checksum_of is None or not started.reduce_nodes:
        return False
    sums = Counter[str]()
    for task in ended:
        sums[task.attempt.task.kind] += started.checksum_of(task.result)
    return sums["map"] != sums["reduce"]
