"""The driver of the inline and the local runner: carries out the scheduler's actions for one job.

The runner starts and kills attempts, and reports their results as events. The driver does the rest.
Inputs and outputs are local files or at URLs. The runner chooses the `Store` for pieces. Data
between steps is in the folder `work`.
"""

import math
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from dynamo.store import Store
from mapreduce.errors import JobFailed
from mapreduce.jobs.specs import JobSpec, SubjobSpec, TaskSpec
from mapreduce.runners.local.local_run import LocalRun
from mapreduce.runners.result import Progress, RunResult
from mapreduce.scheduling import events
from mapreduce.scheduling.events import AttemptId
from mapreduce.scheduling.scheduler import Policy, Scheduler

WORKER = "local"
_POLICY = Policy(worker_timeout_s=math.inf, order_timeout_s=math.inf)
"""No timeouts, because messages to this process's own children can't get lost."""


class LocalDriver(LocalRun):
    """Drives one job on this machine. Set `start` and `kill` before use."""

    start: Callable[[SubjobSpec, TaskSpec], None]
    """Starts an attempt."""
    kill: Callable[[AttemptId], None]

    def __init__(
        self,
        spec: JobSpec,
        code: bytes,
        store: Store,
        work: Path,
        *,
        limit: int | None = None,
        progress: Progress | None = None,
    ) -> None:
        super().__init__(spec, code, store, work, limit=limit)
        self._progress = progress
        self._scheduler = Scheduler(_POLICY)
        self._ended: events.JobEnded | None = None

    @property
    def ended(self) -> bool:
        return self._ended is not None

    def slots(self, processes: int) -> int:
        """The number of processes that the job can use, at most `processes`. A job with several
        subjobs may use all, because the inputs of later ones are not known yet."""
        if not self._run.is_last:
            return processes
        return min(processes, max(len(self._first.map_nodes), len(self._first.reduce_nodes), 1))

    def started(self) -> events.JobStarted:
        return _on_one_worker(self._first)

    def handle(self, event: events.Event) -> None:
        """Pass an event to the scheduler and carry out the resulting actions."""
        if isinstance(event, events.AttemptSucceeded):
            self._run.maps_changed()
        for action in self._scheduler.handle(event, time.monotonic()):
            match action:
                case events.RunAttempt():
                    task_spec = self._run.task_spec(
                        action.attempt, self._scheduler.map_results, action.failures
                    )
                    self.start(self._run.subjob_spec, task_spec)
                case events.KillAttempt():
                    self.kill(action.attempt)
                case events.DiscardResult():
                    self._run.discard(self._store, action.attempt, action.result)
                case events.CommitJob():
                    self.handle(self._committed())
                case events.JobEnded():
                    self._subjob_ended(action)
        self._report_progress()

    def result(self) -> RunResult:
        """The result of the job. Raises `JobFailed` if it has not succeeded."""
        assert self._ended is not None
        if self._ended.state is not events.JobState.SUCCEEDED:
            raise JobFailed(self.spec.name, self._ended.state.value, self._ended.error)
        return super().result()

    def _subjob_ended(self, ended: events.JobEnded) -> None:
        if ended.state is events.JobState.SUCCEEDED and not self._run.is_last:
            status = self._scheduler.status(self._run.job)
            self._run.advance(status, self._scheduler.results(self._run.job))
            self.handle(_on_one_worker(self._run.plan(self._store)))
        elif self._ended is None:
            self._report_progress()
            self._ended = ended

    def _committed(self) -> events.Event:
        """Publish the output of the current subjob, and return the event that reports it."""
        status = self._scheduler.status(self._run.job)
        results = self._scheduler.results(self._run.job)
        if error := self._commit(status, results):
            return events.CommitFailed(self._run.job, error)
        return events.JobCommitted(self._run.job)

    def _report_progress(self) -> None:
        if self._progress and not self.ended and self._scheduler.knows(self._run.job):
            status = self._scheduler.status(self._run.job)
            self._progress(self._run.as_job_status(status))


def _on_one_worker(planned: events.JobStarted) -> events.JobStarted:
    """A subjob without slow start and backups. With a single worker they would only take slots from
    other tasks."""
    return msgspec.structs.replace(planned, slow_start=1.0, backups=False)
