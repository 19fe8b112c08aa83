"""`Cluster`: access to a running cluster and its jobs from a Python program.

`Job.run(..., runner="cluster")` calls `Cluster.run`.
"""

import contextlib
import functools
import os
import weakref
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

import msgspec

from dynamo import files
from dynamo.errors import DynamoError, RequestError
from dynamo.files.catalog import calls
from dynamo.interrupts import OneLineInterrupt
from mapreduce.data.locations import is_uploaded
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import recursion
from mapreduce.errors import JobError, JobFailed
from mapreduce.features.checks import check_python
from mapreduce.features.own_modules import edits
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners import display
from mapreduce.runners.cluster import connections, job_filter, notebook, outages, unnamed
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.handle import JobHandle
from mapreduce.runners.cluster.submission import Submission
from mapreduce.runners.result import Progress, RunResult, warn_of_modules


class Submittable(Protocol):
    """A job that can be submitted: see `mapreduce.Job`."""

    name: str

    def pickled(self, *inputs: Any, output: str, as_objects: bool) -> tuple[JobSpec, bytes]:
        """The job's specification and its code, for other machines."""


class Cluster:
    """A connection to a running cluster, with its jobs and its store.

    ```python
    with Cluster("cluster.ini") as cluster:
        handle = cluster.submit(job, "/books", output="/counts")
        handle.wait(progress=True)
    ```

    `path` is the cluster's configuration file. The default is cluster.ini in the current folder;
    without one, the addresses in the key file, or else the file that the environment variable
    DYNAMO_CONFIG names. Commands prefer DYNAMO_CONFIG, so a program warns if the two differ. Raises
    `ConfigError` if the file is not valid or has no master.

    `key` is the path of a key file. The default is the one that the environment variable DYNAMO_KEY
    names, or that of the cluster's servers if it is on this machine.

    Without `close` or a `with` block, the connections are closed when the cluster, its `store` and
    all its handles and results are garbage-collected. A notebook shows a cluster as a table of its
    jobs.
    """

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        *,
        key: str | os.PathLike[str] | None = None,
    ) -> None:
        self._use(Connections(connections.configuration(path, key), key))

    def _use(self, to: Connections) -> None:
        self._to, self._master = to, to.master
        self.config = to.config
        """The contents of cluster.ini, such as `config.nodes[0].address`."""
        self.store = to.store
        """A `dynamo.Client` of the cluster's store, for inputs and outputs."""

    def close(self) -> None:
        """Close the connections. Jobs continue."""
        self._to.close()

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    # Jobs ----------------------------------------------------------------------------------------

    def submit(
        self,
        job: Submittable,
        *inputs: Any,
        output: str | Path | None = None,
        name: str | None = None,
        progress: bool = False,
        first_bytes: int = 0,
    ) -> JobHandle:
        """Start a job, and return its handle without waiting.

        - `inputs` that begin with / are paths in the store. Relative paths are local files, folders
          or globs. Their new and changed files are uploaded first, with a bar if `progress` is
          true. The copies stay until `mapreduce rm --uploads`.
        - `output` is a folder in the store. Without it, the pairs are stored as objects in
          /tmp/mapreduce/NAME.
        - `name` is by default a unique name that begins with `job.name`, so you can run the cell of
          a notebook again.
        - `first_bytes` is for `Dataset.take`: only about so much is uploaded for each step with
          `max_splits`, and its mapper gets `NotUploaded` if it reads further.

        The job's code travels as a pickle, which only the same minor version of Python loads.
        `mapreduce status` shows the version of each worker; a source file that `mapreduce submit`
        sends needs no such match. Raises `JobError` if no worker has this version, or the job is
        not valid. Then no job was created.
        """
        spec = self._start(job, inputs, output, name, progress, first_bytes)
        return self._handle(spec.name)

    def _start(
        self,
        job: Submittable,
        inputs: tuple[Any, ...],
        output: str | Path | None,
        name: str | None,
        progress: bool,
        first_bytes: int,
        is_attached: bool = False,
    ) -> JobSpec:
        series = "" if name else job.name
        name = name or unnamed.new_name(job.name)
        folder = unnamed.folder_of(name) if output is None else str(output)
        spec, code = job.pickled(*inputs, output=folder, as_objects=output is None)
        spec = recursion.with_import_sites(spec)
        edits.warn(spec.code.compared.modules)
        spec = msgspec.structs.replace(spec, name=name, series=series, is_attached=is_attached)
        local = {one.path for one in spec.inputs if is_uploaded(one.path)}
        if local or spec.files or spec.modules:  # the master checks this only after the upload
            workers = self._master.workers([worker.name for worker in self.config.workers])
            check_python(spec, {worker["python"] for worker in workers})
        with _noting_local_inputs(spec):
            new = Submission(self._to, spec, code, local, shown=progress, first_bytes=first_bytes)
            new.upload()
            new.start()
        return spec

    @OneLineInterrupt()
    def run(
        self,
        job: Submittable,
        *inputs: Any,
        output: str | Path | None = None,
        progress: Progress | bool | None = None,
        first_bytes: int = 0,
    ) -> RunResult:
        """Run a job, wait for its end, and return its result. The arguments are as for `submit`,
        but `progress` may also be a function that is called with each `JobStatus`.

        Without an `output`, the pairs are deleted when the result is garbage-collected, and the job
        ends when nobody has waited for it for eleven minutes. If the wait is interrupted, the job
        is killed; if only the connection is lost, it continues. Raises `JobFailed` if the job
        fails.
        """
        spec = self._start(
            job, inputs, output, None, progress is True, first_bytes, is_attached=output is None
        )
        result = self._result_of(spec, progress)
        warn_of_modules(result)
        return result

    def _result_of(self, spec: JobSpec, progress: Progress | bool | None) -> RunResult:
        """Wait for a job that has started, as `run` does."""
        running = self._handle(spec.name)
        try:
            with display.opened(progress) as tell:
                record = running._awaited(tell, printed=True)
                result = running._results(record)
        except (JobFailed, RequestError):
            self._interrupt(running)
            raise
        except DynamoError as error:  # the job is not at fault, and may still succeed
            outages.note_how_to_attach(error, running.name)
            raise
        except KeyboardInterrupt:
            # A new one: the old one says that the job is still running.
            raise KeyboardInterrupt(self._interrupt(running)) from None
        except BaseException:
            self._interrupt(running)
            raise
        if spec.files or spec.modules:
            _forget_files(running)
        if spec.is_attached and not record.has_inline_output:
            result._is_temporary = True
            remove = functools.partial(_remove_files, self._to, result.output, os.getpid())
            weakref.finalize(result, self._to.in_background, remove)
        return result

    def _interrupt(self, running: JobHandle) -> str:
        """Kill a job and delete its side files. Returns what has become of it."""
        kept = ""
        try:
            with contextlib.suppress(RequestError):  # it has ended already
                if self._master.interrupt_job(running.name)["has_kept_work"]:
                    kept = "; its finished work is kept: to continue, run it with reuse=True"
        except DynamoError as error:
            command = f"mapreduce kill_job {running.name}"
            return f"job {running.name} may still be running, `{command}` kills it: {error}"
        _forget_files(running)
        return f"job {running.name} was killed{kept}"

    def job(self, name: str) -> JobHandle:
        """The handle of the job `name`, whoever started it. Raises `JobError` if it does not
        exist."""
        self._master.job_status(name)
        return self._handle(name)

    def jobs(
        self,
        name: str = "*",
        state: str | None = None,
        *,
        labels: Mapping[str, str | None] | None = None,
    ) -> list[JobHandle]:
        """The handles of the jobs whose names match the pattern `name`, such as "wc-*", the oldest
        first.

        `state` selects the jobs in one state, such as "failed". `labels` selects those that have
        all these labels; the value None matches any value. Raises `JobError` for a state or a label
        that no job can have.
        """
        if not isinstance(labels, Mapping | None):
            raise JobError(f'labels must be a dict such as {{"team": "ads"}}, not {labels!r:.80}')
        matches = job_filter.matcher(name, [] if state is None else [state], (labels or {}).items())
        return [self._handle(record.name) for record in self._records() if matches(record)]

    def workers(self) -> list[dict[str, Any]]:
        """The live workers, each as a dict with its name, slots, tasks and version of Python."""
        return self._master.workers()

    def scoreboard(self) -> dict[str, Any]:
        """All workers that the leader knows, with their tasks, last reports and strikes, as plain
        data."""
        return self._master.scoreboard()

    def drain(self, worker: str, undo: bool = False) -> None:
        """Assign no further tasks to a worker, for example before its machine is stopped. `undo`
        reverses this."""
        self._master.drain_worker(worker, not undo)

    def _records(self) -> list[JobRecord]:
        return list(map(of_reply, self._master.jobs()))

    def _handle(self, name: str) -> JobHandle:
        return JobHandle(name, self._to)

    def __repr__(self) -> str:
        return f"<Cluster {self.config.path}>"

    def _repr_html_(self) -> str:
        return notebook.jobs(one for one in self._records()[::-1] if not unnamed.is_hidden(one))


def cluster_of(given: Cluster | str | os.PathLike[str] | None) -> Cluster:
    """The cluster that the option `cluster` stands for. Don't close it: it is the caller's, or has
    the connections that this program keeps."""
    if isinstance(given, Cluster):
        return given
    cluster = Cluster.__new__(Cluster)
    cluster._use(connections.kept(given or None))
    return cluster


@contextlib.contextmanager
def _noting_local_inputs(spec: JobSpec) -> Iterator[None]:
    """Explain an input that the store lacks and this machine has."""
    try:
        yield
    except DynamoError as error:
        for path in (one.path for one in spec.inputs if one.path.startswith("/")):
            if f"no input {path!r}" in str(error) and _is_local(path):
                error.add_note(
                    "on a cluster, paths that begin with / are in the store; to upload the local "
                    f"one, give its relative path, {os.path.relpath(path)!r}"
                )
        raise


def _is_local(path: str) -> bool:
    return Path(path).exists() or any(Path("/").glob(path.lstrip("/")))


def _forget_files(ended: JobHandle) -> None:
    with contextlib.suppress(DynamoError):  # they go with the job
        ended.forget_files()


def _remove_files(to: Connections, folder: str, owner_pid: int) -> None:
    """Delete a temporary output. If the connections are closed, it is kept. A fork inherits this
    finalizer, and must leave the output to the program that made it."""
    if os.getpid() != owner_pid:
        return
    with contextlib.suppress(DynamoError):
        for path, reading in calls.read_all(to.store, to.store.list(f"{folder}/")):
            files.remove(to.store, path, reading, purge=True)
