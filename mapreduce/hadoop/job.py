"""Hadoop's `Job`, which submits and monitors a job, and `JobControl`, for dependent jobs."""

import atexit
import contextvars
import logging
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, wait
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from dynamo.errors import DynamoError
from mapreduce import job as engine
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.errors import JobError, JobFailed
from mapreduce.hadoop.contexts import counter_name
from mapreduce.hadoop.setup import DEFAULT_NAME, JobSetup
from mapreduce.runners import display
from mapreduce.runners.cluster.handle import JobHandle
from mapreduce.runners.result import RunResult

_log = logging.getLogger(__name__)
_POLL_S = 0.1


class Job(JobSetup):
    """A job that is configured with setters, as in Hadoop.

    `configuration` contains Hadoop's properties (docs/reference/hadoop-classes.md) and your own.
    `runner` is "local" (`processes` processes on this machine), "inline" (this process, for
    debugging: your code's errors are raised unchanged), "cluster" (the cluster that the file
    `cluster` describes) or "spark".

    The defaults are Hadoop's: a mapper and a reducer that pass on all pairs, one reduce task,
    `LongWritable` keys and `Text` values. Setters take a class, or its name as "module:Class".
    Nothing is checked before `validate` or `submit`.

    >>> import pathlib, tempfile
    >>> from mapreduce.hadoop import IntWritable, Job, Mapper, Reducer, Text
    >>> class Words(Mapper):
    ...     def map(self, key, value, context):
    ...         for word in str(value).split():
    ...             context.write(Text(word), IntWritable(1))
    >>> class Sum(Reducer):
    ...     def reduce(self, key, values, context):
    ...         context.write(key, IntWritable(sum(value.get() for value in values)))
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     _ = pathlib.Path(folder, "book").write_text("to be or not to be")
    ...     job = Job("word count", runner="inline")
    ...     job.set_mapper_class(Words)
    ...     job.set_reducer_class(Sum)
    ...     job.set_output_key_class(Text)
    ...     job.set_output_value_class(IntWritable)
    ...     job.add_input_path(f"{folder}/book")
    ...     job.set_output_path(f"{folder}/out")
    ...     job.wait_for_completion(), list(job.result())
    (True, [('be', '2'), ('not', '1'), ('or', '1'), ('to', '2')])
    """

    def __init__(
        self,
        name: str = DEFAULT_NAME,
        configuration: Mapping[str, object] | None = None,
        *,
        runner: engine.Runner | None = None,
        cluster: str | Path | None = None,
        processes: int | None = None,
    ) -> None:
        super().__init__(name, configuration, runner or "local")
        self._names_runner = runner is not None
        self.cluster = cluster
        self.processes = processes
        self.failure = ""
        """The job's error, or "". Set by `wait_for_completion`."""
        self._running: LocalRun | JobHandle | None = None
        self._result: RunResult | None = None

    @classmethod
    def get_instance(
        cls,
        configuration: Mapping[str, object] | None = None,
        name: str = DEFAULT_NAME,
        **where: Any,
    ) -> "Job":
        """Create a job, with the arguments in Hadoop's order.

        `where` accepts the keywords `runner`, `cluster` and `processes`, as for `Job`.
        """
        return cls(name, configuration, **where)

    def submit(self) -> None:
        """Start the job without waiting for it. The "inline" runner runs it to its end.

        Raises:
            JobError: A setting is invalid, an input is missing, or the output already exists.
                Nothing has been changed.
        """
        if self._running is not None:
            raise JobError(f"the job {self.name!r} was submitted already: create a new Job")
        job = self._checked(self._without_paths())
        output = str(self._output)
        if self.runner == "cluster":
            # Imported only here, as it imports gevent and zerorpc.
            from mapreduce.runners.cluster.client import cluster_of

            self._running = cluster_of(self.cluster).submit(job, output=output)
        else:
            runner = self.runner if self._names_runner or self.runner != "local" else None
            self._running = LocalRun(job, output, runner=runner, processes=self.processes)

    def wait_for_completion(self, verbose: bool = False) -> bool:
        """Submit the job if necessary, wait for it to end, and return whether it succeeded.

        The error of a failed job is logged and stored in `failure`. `verbose` prints the
        progress and the final counters.
        """
        if self._running is None:
            self.submit()
        assert self._running is not None
        try:
            self._running.wait(progress=verbose)
            self._result = self._running.results()
        except JobFailed as error:
            self.failure = str(error)
            _log.error("%s", error)
            return False
        if verbose:
            for name, value in sorted(self._result.counters.items()):
                print(f"{name:>40} {value:,}", file=sys.stderr)
        return True

    @property
    def status(self) -> JobState | None:
        """The job's state; None before it is submitted."""
        return None if self._running is None else self._running.status().state

    def get_job_id(self) -> str:
        """Return the name that identifies the job in `mapreduce status`, `logs` and `history`."""
        return self._submitted().name

    def is_complete(self) -> bool:
        """Return whether the job has ended, successfully or not."""
        return self.status is not None and self.status.ended

    def is_successful(self) -> bool:
        """Return whether the job has succeeded and written its output."""
        return self.status is JobState.SUCCEEDED

    def map_progress(self) -> float:
        """Return the finished fraction of the map stage, from 0 to 1.

        A running task contributes the fraction of its input that it has read.
        """
        return self._progress("map")

    def reduce_progress(self) -> float:
        """Return the finished fraction of the reduce stage, from 0 to 1.

        A running task contributes only if it sets `context.context.progress`.
        """
        return self._progress("reduce")

    def _progress(self, stage: str) -> float:
        if self._running is None or self.is_successful():
            return float(self._running is not None)
        status = self._running.status()
        if status.sampling:
            return 0.0
        counts = getattr(status, stage)
        return float((counts.done + counts.underway) / counts.total) if counts.total else 0.0

    def kill_job(self) -> None:
        """Kill the job. It leaves no output."""
        self._submitted().kill()

    def result(self) -> RunResult:
        """Wait for the job to end, and return its output pairs or raise `JobFailed`."""
        if self._result is None:
            self._result = self._submitted().results()
        return self._result

    def _submitted(self) -> "LocalRun | JobHandle":
        if self._running is None:
            raise JobError(f"the job {self.name!r} was not submitted")
        return self._running

    def get_counters(self) -> dict[str, int]:
        """Wait for the job to end, and return all its counters or raise `JobFailed`.

        Your own counters are named "group.name". The engine's counters are included too.
        """
        return self.result().counters

    def find_counter(self, group: str | Enum, name: str | None = None) -> int:
        """Wait for the job to end, and return the value of one of your counters.

        Pass its group and name, or an enum member. A counter that was never incremented is 0.
        """
        return self.get_counters().get(counter_name(group, name), 0)


# Without a cluster -------------------------------------------------------------------------------


class KilledLocally(Exception):
    """Raised in the thread of a local job to kill it."""


class LocalRun:
    """A stand-in for `JobHandle`, for a job that this process runs locally or on Spark.

    The constructor starts the job in a thread, and raises if the job can't start. With the
    "inline" runner, the constructor runs the whole job.
    """

    def __init__(self, job: engine.Job, output: str, **where: Any) -> None:
        self.name = job.name
        self._is_inline = where["runner"] == "inline"
        self._status: JobStatus | None = None
        self._killed = False
        self._started = threading.Event()
        self._done: Future[RunResult] = Future()
        self._show: Any = None
        run = partial(job.run, output=output, progress=display.Display(self._update), **where)
        if self._is_inline:
            self._run(run)
        else:
            # The caller's context variables contain settings for tasks, such as those of `decimal`.
            in_context = partial(contextvars.copy_context().run, self._run, run)
            threading.Thread(target=in_context, name=f"job {job.name}").start()
        try:
            self._started.wait()
        except KeyboardInterrupt:
            self._killed = True
            raise
        error = self._done.exception() if self._done.done() else None
        if error is not None and (self._status is None or self._is_inline):
            atexit.unregister(self._log_failure)
            raise error

    def status(self) -> JobStatus:
        assert self._status is not None
        return msgspec.structs.replace(self._status, state=self._state())

    def _state(self) -> JobState:
        if not self._done.done():
            return JobState.RUNNING
        error = self._done.exception()
        if error is None:
            return JobState.SUCCEEDED
        return JobState.KILLED if isinstance(error, KilledLocally) else JobState.FAILED

    def wait(self, progress: bool = False) -> None:
        try:
            with display.opened(progress) as self._show:
                wait([self._done])
        except KeyboardInterrupt:
            self.kill()
            raise

    def results(self) -> RunResult:
        self.wait()
        atexit.unregister(self._log_failure)
        try:
            return self._done.result()
        except KilledLocally:
            raise JobFailed(self.name, "killed", "kill_job was called") from None

    def kill(self) -> None:
        if self._is_inline:
            raise JobError("the job has ended")
        self._killed = True

    def _run(self, run: Callable[[], RunResult]) -> None:
        try:
            self._done.set_result(run())
        except BaseException as error:
            if not isinstance(error, KilledLocally):
                atexit.register(self._log_failure)
            self._done.set_exception(error)
        finally:
            self._started.set()

    def _log_failure(self) -> None:
        _log.error(
            "the program has not waited for the job %s: %s", self.name, self._done.exception()
        )

    def _update(self, status: JobStatus) -> None:
        """Record and display the job's status, and abort the job if `kill` was called.

        The runner calls this method several times a second.
        """
        self._status = status
        self._started.set()
        if self._show is not None:
            self._show(status)
        if self._killed and not status.state.ended:
            raise KilledLocally


# Jobs that depend on each other ------------------------------------------------------------------


class ControlledJob:
    """A job for `JobControl`, which starts only after all jobs in `depending` have succeeded."""

    def __init__(self, job: Job, depending: "Iterable[ControlledJob]" = ()) -> None:
        self.job = job
        self.depending = list(depending)
        self.message = ""
        """The error, if the job has failed or could not be started."""

    def add_depending_job(self, other: "ControlledJob") -> None:
        """Start this job only when `other` has succeeded."""
        self.depending.append(other)

    @property
    def has_failed(self) -> bool:
        """True if the job has failed or could not be started; `message` says why."""
        return bool(self.message)

    @property
    def is_ready(self) -> bool:
        """True if all jobs that this one depends on have succeeded."""
        return all(other.job.is_successful() for other in self.depending)


class JobControl:
    """Runs jobs in the order of their dependencies, and in parallel where these allow it."""

    def __init__(self, name: str = "") -> None:
        self.name = name
        self.jobs: list[ControlledJob] = []

    def add_job(self, job: ControlledJob) -> None:
        """Add a job to those that `run` starts. The jobs that it depends on must be added too."""
        self.jobs.append(job)

    def run(self) -> bool:
        """Run all jobs, and return whether all succeeded.

        If a job fails, the jobs that depend on it are not started. An exception, such as Ctrl-C,
        kills the jobs that are running, except those on a cluster.

        Raises:
            JobError: The dependencies form a cycle, or include a job that was not added.
                No job has been started.
        """
        self._check()
        try:
            self._run_all()
        except BaseException:
            # Python would wait for the threads of these jobs before it exits.
            for job in (entry.job for entry in self.jobs):
                if isinstance(job._running, LocalRun) and not job.is_complete():
                    job.kill_job()
            raise
        return not self.get_failed_jobs()

    def _run_all(self) -> None:
        waiting = list(self.jobs)
        running = list[ControlledJob]()
        while waiting or running:
            for entry in [entry for entry in waiting if entry.is_ready or _can_never_run(entry)]:
                waiting.remove(entry)
                if _start(entry):
                    running.append(entry)
            for entry in [entry for entry in running if entry.job.is_complete()]:
                running.remove(entry)
                if not entry.job.wait_for_completion():
                    entry.message = entry.job.failure
            if running:
                time.sleep(_POLL_S)

    def get_failed_jobs(self) -> list[ControlledJob]:
        """Return the jobs that have failed, including those that depended on a failed job."""
        return [entry for entry in self.jobs if entry.has_failed]

    def get_successful_jobs(self) -> list[ControlledJob]:
        """Return the jobs that have succeeded."""
        return [entry for entry in self.jobs if entry.job.is_successful()]

    def _check(self) -> None:
        left = list(self.jobs)
        while left:
            free = [entry for entry in left if not any(other in left for other in entry.depending)]
            if not free:
                names = ", ".join(entry.job.name for entry in left)
                raise JobError(f"these jobs wait for each other: {names}")
            left = [entry for entry in left if entry not in free]
        for entry in self.jobs:
            if absent := [other for other in entry.depending if other not in self.jobs]:
                names = ", ".join(other.job.name for other in absent)
                raise JobError(f"{entry.job.name} depends on {names}: add that with add_job too")


def _can_never_run(entry: ControlledJob) -> bool:
    return any(other.has_failed for other in entry.depending)


def _start(entry: ControlledJob) -> bool:
    """Submit a job and return True, or set `entry.message` and return False if it can't run."""
    if _can_never_run(entry):
        failed = ", ".join(other.job.name for other in entry.depending if other.has_failed)
        entry.message = f"not started, as it depends on failed jobs: {failed}"
        return False
    try:
        entry.job.submit()
    except DynamoError as error:
        entry.message = str(error)
        return False
    return True
