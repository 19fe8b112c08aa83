"""A scheduler with model workers, for tests that cover minutes or hours of simulated time."""

import math
from collections.abc import Callable

from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, OutageKind, RunAttempt
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler


class ModelCluster:
    """A scheduler with simulated workers, on which each attempt takes `duration_s(run)`.

    Each keyword argument gives a worker's name and its number of slots.
    """

    def __init__(self, duration_s: Callable[[RunAttempt], float], **slots: int) -> None:
        self.scheduler = Scheduler(Policy(worker_timeout_s=math.inf))
        self.now = 0.0
        self.outages: dict[str, OutageKind] = {}
        """For each worker, the store outage that fails its attempts when they write output."""
        self.runs: list[RunAttempt] = []
        self._duration_s = duration_s
        self._running: dict[AttemptId, tuple[str, float]] = {}
        for worker, count in slots.items():
            self.handle(events.WorkerReported(worker, "", count))

    def handle(self, event: events.Event) -> None:
        for action in self.scheduler.handle(event, self.now):
            match action:
                case RunAttempt(worker=worker, attempt=attempt):
                    self.runs.append(action)
                    self._running[attempt] = worker, self.now + self._duration_s(action)
                case events.KillAttempt(attempt=attempt):
                    self._running.pop(attempt, None)
                case events.CommitJob(job=job):
                    self.handle(events.JobCommitted(job))

    def advance(self, seconds: int) -> None:
        for _ in range(seconds):
            self.now += 1
            for attempt, (worker, ends_at) in list(self._running.items()):
                if ends_at <= self.now and self._running.pop(attempt, None):
                    self.handle(self._outcome(attempt, worker))
            self.handle(events.Tick())

    def state(self, job: str = "job") -> str:
        return self.scheduler.status(job).state.value

    def _outcome(self, attempt: AttemptId, worker: str) -> events.Event:
        if outage := self.outages.get(worker):
            return events.AttemptFailed(attempt, worker, f"the store is {outage}", outage=outage)
        return events.AttemptSucceeded(attempt, worker)
