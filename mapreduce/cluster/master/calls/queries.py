"""The read-only calls with which users ask about jobs and workers."""

import time
from collections.abc import Callable
from typing import Any, NamedTuple

import gevent
import msgspec

from mapreduce.cluster import history, inline_output, records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.job_table import JobPage, JobQuery
from mapreduce.cluster.messages import HOLD_S
from mapreduce.cluster.records import JobRecord
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import Scoreboard, WorkerStatus
from mapreduce.errors import JobError

POLL_S = 0.05
WORKERS_WAIT_S = 2.0
"""How long after the start of a term calls wait for workers to find the new leader."""
SUMS_SHARE = 0.003
"""The fraction of the master's time that may go into summing one job's results for its status."""


class Sums(NamedTuple):
    """A run's cached totals, valid until `valid_until` or until its `running` subjobs change."""

    running: list[str]
    fields: dict[str, Any]
    valid_until: float


class Queries:
    """The read-only calls of `ClientService`."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._store = dispatcher.store
        self._term = dispatcher.term
        self._records = dispatcher.records
        self._tracker = dispatcher.tracker
        self._scheduler = dispatcher.scheduler
        self._blocking = dispatcher.threads.call
        self._began_at = time.monotonic()
        self._reserved = dispatcher.reserved
        self._sums: dict[str, Sums] = {}

    def record(
        self, name: str, sums: Callable[..., dict[str, Any]] = live_record.summed
    ) -> JobRecord:
        """Return a job's record, with live progress if the job is running."""
        record = self._existing_record(name)
        run = self._tracker.run(record.run)
        if record.state is not JobState.RUNNING or run is None:
            return record
        progress = (entry for reported in self._dispatcher.notes.values() for entry in reported)
        tasks = live_record.running_tasks(run, self._scheduler, progress)
        return live_record.refreshed(record, run, tasks, sums)

    def job_status(self, name: str) -> JobRecord:
        """Return a job's record.

        Totals are cached so that many clients can poll cheaply. With 100,000 tasks, the counters
        may be a few seconds old.
        """
        record = self.record(name, self._recent_sums)
        if record.state is not JobState.RUNNING:
            self._sums.pop(name, None)
        return record

    def _recent_sums(self, run: Run) -> dict[str, Any]:
        """Return `live_record.summed(run)`, cached for a time proportional to its cost."""
        cached = self._sums.get(run.spec.name)
        running = [subjob.name for subjob in run.running()]
        if cached and cached.running == running and time.monotonic() < cached.valid_until:
            return cached.fields
        began_s = time.thread_time()
        fields = live_record.summed(run)
        valid_s = (time.thread_time() - began_s) / SUMS_SHARE
        self._sums[run.spec.name] = Sums(running, fields, time.monotonic() + valid_s)
        return fields

    def await_job(self, name: str, at_most_s: float) -> JobRecord:
        """Wait for a job to end, for up to `at_most_s` or half a second, and return its record.

        The record includes the job's inline output, if any, until that output has been stored.
        """
        deadline = time.monotonic() + min(HOLD_S, at_most_s)
        self._dispatcher.silences.awaited(self._existing_record(name).run)
        while not self._existing_record(name).state.ended:
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                break
            self._dispatcher.run_ended.wait(left_s)
        record = self.job_status(name)
        run = self._tracker.run(record.run)
        if record.has_inline_output and run and not run.is_closed:
            return msgspec.structs.replace(record, inline_output=inline_output.encode(run.visible))
        return record

    def jobs(self) -> list[JobRecord]:
        """Return the records of all jobs, oldest first. With many jobs, use `list_jobs`."""
        return list(map(self._with_progress, self._records.in_state(*JobState)))

    def list_jobs(self, query: dict[str, Any]) -> JobPage:
        """Return one page of job records. `query` contains fields of a `JobQuery`."""
        try:
            checked = msgspec.convert(query, JobQuery)
        except msgspec.ValidationError as error:
            raise JobError(f"the query for jobs is not valid: {error}") from None
        page = self._records.page(checked)
        return msgspec.structs.replace(page, jobs=list(map(self._with_progress, page.jobs)))

    def _with_progress(self, record: JobRecord) -> JobRecord:
        if record.state is JobState.RUNNING:
            return self.job_status(record.name)
        self._sums.pop(record.name, None)
        return record

    def history(self, name: str) -> list[JobRecord]:
        """Return the records of a job's ended runs, newest first.

        Task times are not included; `mapreduce.cluster.history.tasks` reads them from the store.
        """
        self._existing_record(name)
        return self._blocking(history.runs, self._store, name)

    def latest_tasks(self, name: str) -> list[PastTask]:
        """Return the running and recently finished tasks of a job's current steps.

        The tasks of earlier steps are in the job's history in the store.
        """
        run = self._tracker.run(self._existing_record(name).run)
        if run is None:
            return []
        known = filter(self._scheduler.knows, (subjob.name for subjob in run.unfinished()))
        return [
            task
            for subjob in known
            for task in history.of_subjob(subjob, run.id, self._scheduler.latest_tasks(subjob))
        ]

    def output(self, name: str) -> dict[str, Any]:
        """Return the path and files of a job's output."""
        record = self._existing_record(name)
        if record.state is not JobState.SUCCEEDED:
            kept = f"; the output that it would have replaced is still in {record.output!r}"
            raise JobError(
                f"job {name!r} has no output, it is {record.state.value}"
                + (kept if record.replaces_output else "")
            )
        if record.has_inline_output:
            raise JobError(
                f"job {name!r} has no files: its result was small enough to be returned directly "
                f"to the program that ran it; Cluster(...).job({name!r}).results() reads it"
            )
        return self._blocking(records.describe_output, self._store, record.output)

    def cache_usage(self) -> dict[str, Any]:
        """Return the limits of the reuse cache, and how much of it each job uses."""
        return self._dispatcher.cache_keeper.usage()

    def await_workers(self, names: list[str]) -> list[WorkerStatus]:
        """Return the live workers, giving them time to find a new leader.

        For the first `WORKERS_WAIT_S` of a term, this waits until all of `names` have reported,
        or any worker if `names` is empty.
        """
        until = self._began_at + WORKERS_WAIT_S
        while time.monotonic() < until:
            alive = {worker.name for worker in self.workers()}
            if alive and alive.issuperset(names):
                break
            self._wait_a_moment()  # raises if the term has ended, since no worker would come
        return self.workers()

    def workers(self) -> list[WorkerStatus]:
        """Return the live workers."""
        return list(map(self._as_reported, self._scheduler.workers()))

    def scoreboard(self) -> Scoreboard:
        """Return the tasks and heartbeat state of the workers that reported to this leader."""
        board = self._scheduler.scoreboard()
        workers = list(map(self._as_reported, board.workers))
        gone = list(map(self._as_reported, board.gone))
        return msgspec.structs.replace(board, workers=workers, gone=gone)

    def _as_reported(self, worker: WorkerStatus) -> WorkerStatus:
        if mailbox := self._dispatcher.mailboxes.get(worker.name):
            return msgspec.structs.replace(
                worker, python=mailbox.python, version=mailbox.version, trouble=mailbox.trouble
            )
        return worker

    def _existing_record(self, name: str) -> JobRecord:
        self._dispatcher.find(name)
        if name not in self._records:
            newest = self._records.newest_in_series(name)
            meant = f" (did you mean {newest}?)" if newest else ""
            raise JobError(f"no job {name!r}{meant}; `mapreduce jobs` lists all jobs")
        return self._records[name]

    def _wait_a_moment(self) -> None:
        """Let other calls run. Raises `TermOver` if another master leads by then."""
        gevent.sleep(POLL_S)
        self._dispatcher.check_term()
