"""The calls of users that change nothing: the records of jobs, and the workers."""

import time
from collections.abc import Callable
from typing import Any, NamedTuple

import gevent
import msgspec

from mapreduce.cluster import history, inline_output, records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.messages import HOLD_S
from mapreduce.cluster.records import JobRecord
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import Scoreboard, WorkerStatus
from mapreduce.errors import JobError

POLL_S = 0.05
WORKERS_WAIT_S = 2.0
"""How long after the start of a term calls wait for workers: these have to find the new leader."""
SUMS_SHARE = 0.003
"""The part of this process's time in which the sums of one running job are computed for readers."""


class Sums(NamedTuple):
    """The sums over the results of a run, which readers get until `valid_until` or the end of
    one of the subjobs that are `running`."""

    running: list[str]
    fields: dict[str, Any]
    valid_until: float


class Queries:
    """The part of `ClientService` for readers."""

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
        record = self._known(name)
        run = self._tracker.run(record.run)
        if record.state is not JobState.RUNNING or run is None:
            return record
        progress = (one for reported in self._dispatcher.notes.values() for one in reported)
        tasks = live_record.running_tasks(run, self._scheduler, progress)
        return live_record.refreshed(record, run, tasks, sums)

    def job_status(self, name: str) -> JobRecord:
        """The record of one job, for readers, any number of which may watch it. If it has 100,000
        tasks, its counters may be a few seconds old."""
        record = self.record(name, self._recent_sums)
        if record.state is not JobState.RUNNING:
            self._sums.pop(name, None)
        return record

    def _recent_sums(self, run: Run) -> dict[str, Any]:
        """What `live_record.summed` returns, or has returned a moment ago."""
        known = self._sums.get(run.spec.name)
        running = [one.name for one in run.running()]
        if known and known.running == running and time.monotonic() < known.valid_until:
            return known.fields
        began_s = time.thread_time()
        fields = live_record.summed(run)
        valid_s = (time.thread_time() - began_s) / SUMS_SHARE
        self._sums[run.spec.name] = Sums(running, fields, time.monotonic() + valid_s)
        return fields

    def await_job(self, name: str, at_most_s: float) -> JobRecord:
        """The record of one job as soon as it has ended, or after `at_most_s` or half a second,
        whichever is shorter. It has the job's inline output until that is in the store."""
        deadline = time.monotonic() + min(HOLD_S, at_most_s)
        self._dispatcher.silences.awaited(self._known(name).run)
        while self._known(name).state is JobState.RUNNING:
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
        """The records of all jobs, the oldest first."""
        oldest_first = sorted(self._records.values(), key=lambda r: (r.created_at, r.name))
        return [self.job_status(record.name) for record in oldest_first]

    def history(self, name: str) -> list[JobRecord]:
        """The records of a job's runs that have ended, the newest first. The times of their tasks
        are in the store: see `mapreduce.engine.plan.store_keys`."""
        self._known(name)
        return self._blocking(history.runs, self._store, name)

    def latest_tasks(self, name: str) -> list[PastTask]:
        """The tasks of a job's current steps that run, and the last ones that have run. The store
        has those of earlier steps."""
        run = self._tracker.run(self._known(name).run)
        if run is None:
            return []
        known = filter(self._scheduler.knows, (subjob.name for subjob in run.unfinished()))
        return [
            task
            for subjob in known
            for task in history.of_subjob(subjob, run.id, self._scheduler.latest_tasks(subjob))
        ]

    def output(self, name: str) -> dict[str, Any]:
        """The path and files of a job's output."""
        record = self._known(name)
        if record.state is not JobState.SUCCEEDED:
            kept = f"; what it was to replace stays in {record.output!r}"
            raise JobError(
                f"job {name!r} has no output, it is {record.state.value}"
                + (kept if record.replaces_output else "")
            )
        if record.has_inline_output:
            raise JobError(
                f"job {name!r} has no files: its small result went to its program; "
                f"Cluster(...).job({name!r}).results() reads it"
            )
        return self._blocking(records.describe_output, self._store, record.output)

    def cache_usage(self) -> dict[str, Any]:
        """The limits of the cache, and what each job has in it."""
        return self._dispatcher.cache_keeper.usage()

    def await_workers(self, names: list[str]) -> list[WorkerStatus]:
        """The workers that are up. At the start of a term, waits up to `WORKERS_WAIT_S` until all
        of `names` have reported, or any worker if there are no names."""
        until = self._began_at + WORKERS_WAIT_S
        while time.monotonic() < until:
            alive = {worker.name for worker in self.workers()}
            if alive and alive.issuperset(names):
                break
            self._wait_a_moment()  # else the workers report to the next term
        return self.workers()

    def workers(self) -> list[WorkerStatus]:
        """The workers that are up."""
        return list(map(self._as_reported, self._scheduler.workers()))

    def scoreboard(self) -> Scoreboard:
        """All workers that have reported to this leader: what they run, the time of their last
        report, their strikes."""
        board = self._scheduler.scoreboard()
        workers, gone = (list(map(self._as_reported, one)) for one in (board.workers, board.gone))
        return msgspec.structs.replace(board, workers=workers, gone=gone)

    def _as_reported(self, worker: WorkerStatus) -> WorkerStatus:
        if mailbox := self._dispatcher.mailboxes.get(worker.name):
            return msgspec.structs.replace(
                worker, python=mailbox.python, version=mailbox.version, trouble=mailbox.trouble
            )
        return worker

    def _known(self, name: str) -> JobRecord:
        self._dispatcher.find(name)
        if name not in self._records:
            raise JobError(f"no job {name!r}; `mapreduce jobs` lists all jobs")
        return self._records[name]

    def _wait_a_moment(self) -> None:
        """Let other calls run. Raises `TermOver` if another master leads by then."""
        gevent.sleep(POLL_S)
        self._dispatcher.check_term()
