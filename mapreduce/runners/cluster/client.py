"""`Cluster`: access to a running cluster and its jobs from a Python program.

`Job.run(..., runner="cluster")` calls `Cluster.run`.
"""

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import Store
from dynamo.system import lookup
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster import unnamed
from mapreduce.data.locations import is_uploaded
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.own_modules import edits
from mapreduce.engine.usercode.shipping import recursion
from mapreduce.errors import JobError
from mapreduce.features.checks import check_python
from mapreduce.features.report.record import of_reply
from mapreduce.runners.cluster import attended, call_site, connections, job_filter, notebook
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.handle import JobHandle
from mapreduce.runners.cluster.submission import Submission
from mapreduce.runners.result import Progress, RunResult, warn_of_modules


class Submittable(Protocol):
    """A job that can be submitted: see `mapreduce.Job`."""

    name: str

    def _pickled(self, *inputs: Any, output: str, as_objects: bool) -> tuple[JobSpec, bytes]:
        """Return the job's spec and its pickled code."""

    def _advance_generators(self, inputs: Sequence[Any], drawn: Sequence[str] | None) -> None: ...

    def _inference_options(self, store: Store, inputs: Sequence[Any]) -> dict[str, str]: ...

    def _compiled_with(self, options: Mapping[str, Any]) -> "Submittable": ...


class Cluster:
    """A connection to a running cluster, with its jobs and its store.

    To start a cluster, use `mapreduce up` or `LocalCluster`. Without `close` or a `with` block,
    the connections are closed when the cluster, its `store` and all its handles and results are
    garbage-collected. A notebook shows a cluster as a table of its jobs.

    Args:
        path: The cluster's configuration file. Defaults to cluster.ini in the current folder,
            then to the addresses in the key file, then to the file named by the environment
            variable DYNAMO_CONFIG. Commands prefer DYNAMO_CONFIG, so a program warns if the two
            files differ.
        key: The path of a key file. Defaults to the file named by the environment variable
            DYNAMO_KEY, or to the servers' own key if it is on this machine.

    Raises:
        ConfigError: The file is not valid, or lists no master.

    Examples:
        The examples of the methods use this `cluster`, `job` and input file.

        >>> import io
        >>> from dynamo import files
        >>> from mapreduce import Cluster, Job
        >>> cluster = Cluster("cluster.ini")
        >>> _ = files.write(cluster.store, "/towns.txt", io.BytesIO(b"Oslo\\nRome\\nOslo\\n"))
        >>> job = Job("visits", mapper=lambda town: [(town, 1)], reducer="sum")
        >>> handle = cluster.submit(job, "/towns.txt", name="visits-monday")
        >>> dict(handle.results())
        {'Oslo': 2, 'Rome': 1}
    """

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        *,
        key: str | os.PathLike[str] | None = None,
    ) -> None:
        self._use(Connections(connections.configuration(path, key), key))

    def _use(self, to: Connections) -> None:
        self._to = to
        self._master = to.master
        self.config = to.config
        """The contents of cluster.ini, such as `config.nodes[0].address`."""
        self.store = to.store
        """A `dynamo.Client` of the cluster's store, for inputs and outputs."""

    def close(self) -> None:
        """Close the connections. Running jobs continue.

        Examples:
            >>> cluster = Cluster("cluster.ini")
            >>> cluster.close()
        """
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

        The job's code is sent as a pickle, which only the same minor version of Python can load.
        `mapreduce status` shows each worker's version. A source file sent by `mapreduce submit`
        has no such restriction.

        Args:
            job: The `Job`. For a dataset, pass `dataset.to_job()`.
            *inputs: As for `Job.run`. Paths that begin with / are in the store. Relative paths
                are local files, folders or globs, whose new and changed files are uploaded
                first. The copies are kept until `mapreduce rm --uploads`.
            output: A folder in the store. Without it, the pairs are stored as objects in
                /tmp/mapreduce/NAME.
            name: The job's name on the cluster. Defaults to a unique name that begins with
                `job.name`, so you can run a notebook cell again.
            progress: Show a progress bar for the upload.
            first_bytes: Used by `Dataset.take`. Only about this many bytes are uploaded for each
                step with `max_splits`, and reading further raises `NotUploaded` in its mapper.

        Raises:
            JobError: The job is not valid, or no worker has this Python version. No job is created.

        Examples:
            >>> handle = cluster.submit(job, "/towns.txt", output="/visits")
            >>> print(handle.wait().state)
            succeeded
        """
        submission = self._uploaded(job, inputs, output, name, progress, first_bytes)
        with _noting_local_inputs(submission.spec):
            submission.start()
        job._advance_generators(inputs, None)
        return self._handle(submission.spec.name)

    def _uploaded(
        self,
        job: Submittable,
        inputs: tuple[Any, ...],
        output: str | Path | None,
        name: str | None,
        progress: bool,
        first_bytes: int,
        is_attached: bool = False,
    ) -> Submission:
        """Pickle a job, upload its local inputs, and return its submission, ready to start."""
        series = "" if name else job.name
        name = name or unnamed.new_name(job.name)
        folder = unnamed.folder_of(name) if output is None else str(output)
        job = job._compiled_with(job._inference_options(self.store, inputs))
        spec, code = job._pickled(*inputs, output=folder, as_objects=output is None)
        spec = recursion.with_import_sites(spec)
        edits.check(spec.code.compared.modules)
        spec = msgspec.structs.replace(
            spec, name=name, series=series, is_attached=is_attached, call_site=call_site.find()
        )
        local = {source.path for source in spec.inputs if is_uploaded(source.path)}
        # Check the Python version before uploading; the master would only check it afterwards.
        if local or spec.files or spec.modules:
            workers = self._master.workers([worker.name for worker in self.config.workers])
            check_python(spec, {worker["python"] for worker in workers})
        submission = Submission(
            self._to, spec, code, local, shown=progress, first_bytes=first_bytes
        )
        submission.upload()
        return submission

    @OneLineInterrupt()
    def run(
        self,
        job: Submittable,
        *inputs: Any,
        output: str | Path | None = None,
        progress: Progress | bool | None = None,
        first_bytes: int = 0,
    ) -> RunResult:
        """Run a job, wait until it ends, and return its result.

        If the call is interrupted, the job is killed. If only the connection is lost, the job
        continues.

        Args:
            job: The `Job`. For a dataset, pass `cluster=` to an action instead.
            *inputs: Paths in the store, or local inputs to upload, as for `submit`.
            output: A folder in the store. Without it, the pairs are deleted when the result is
                garbage-collected, and the job ends when nobody has waited for it for eleven
                minutes.
            progress: True, False, or a function that receives each `JobStatus`, as for `Job.run`.
            first_bytes: Limits the upload, as for `submit`.

        Raises:
            JobError: The job can't start.
            JobFailed: The job failed or was killed.
            DynamoError: The job was replaced or started again before this call saw its end.

        Examples:
            >>> dict(cluster.run(job, "/towns.txt"))
            {'Oslo': 2, 'Rome': 1}
        """
        submission = self._uploaded(
            job, inputs, output, None, progress is True, first_bytes, is_attached=output is None
        )
        with _noting_local_inputs(submission.spec):
            result = attended.run(self._to, submission, progress)
        job._advance_generators(inputs, result._summary.drawn)
        warn_of_modules(result)
        return result

    def job(self, name: str) -> JobHandle:
        """Return the handle of an existing job, whoever started it.

        Args:
            name: The job's name on the cluster, as in `JobHandle.name`.

        Raises:
            JobError: There is no such job.

        Examples:
            >>> cluster.job("visits-monday")
            <JobHandle visits-monday>
        """
        self._master.job_status(name)
        return self._handle(name)

    def jobs(
        self,
        name: str = "*",
        state: str | None = None,
        *,
        labels: Mapping[str, str | None] | None = None,
    ) -> list[JobHandle]:
        """Return the handles of the matching jobs, oldest first.

        Args:
            name: A glob pattern for the job's name.
            state: Select only jobs in this state, such as "running" or "failed".
            labels: Select only jobs that have all these labels. The value None matches any value.

        Raises:
            JobError: The state or a label is not valid.

        Examples:
            >>> cluster.jobs("*-monday", state="succeeded")
            [<JobHandle visits-monday>]
        """
        if not isinstance(labels, Mapping | None):
            raise JobError(f'labels must be a dict such as {{"team": "ads"}}, not {labels!r:.80}')
        states = [] if state is None else [state]
        conditions = job_filter.conditions(name, states, (labels or {}).items())
        return [self._handle(job["name"]) for job in self._master.jobs(**conditions)]

    def workers(self) -> list[dict[str, Any]]:
        """Return a dict for each live worker, with its name, slots, tasks and Python version.

        Examples:
            >>> sorted(worker["name"] for worker in cluster.workers())
            ['w1', 'w2']
        """
        return self._master.workers()

    def scoreboard(self) -> dict[str, Any]:
        """Return the leader's view of all workers, as plain data.

        It includes each worker's tasks, last report and missed heartbeats ("strikes").

        Examples:
            >>> len(cluster.scoreboard()["workers"])
            2
        """
        return self._master.scoreboard()

    def drain(self, worker: str, undo: bool = False) -> None:
        """Stop assigning tasks to a worker, for example before its machine is shut down.

        Args:
            worker: The worker's name.
            undo: Assign tasks to the worker again.

        Examples:
            >>> cluster.drain("w1")
            >>> cluster.drain("w1", undo=True)
        """
        self._master.drain_worker(worker, not undo)

    def _handle(self, name: str) -> JobHandle:
        return JobHandle(name, self._to)

    def __repr__(self) -> str:
        return f"<Cluster {self.config.path}>"

    def _repr_html_(self) -> str:
        return notebook.jobs(map(of_reply, self._master.list_jobs(hide_actions=True)["jobs"]))


def cluster_of(option: Cluster | str | os.PathLike[str] | None) -> Cluster:
    """Return the `Cluster` for the value of a `cluster` option.

    Don't close the result: it belongs to the user, or uses the program's shared connections.
    """
    if isinstance(option, Cluster):
        return option
    cluster = Cluster.__new__(Cluster)
    cluster._use(connections.kept(option or None))
    return cluster


@contextlib.contextmanager
def _noting_local_inputs(spec: JobSpec) -> Iterator[None]:
    """Give advice in the error for an input that is not in the store but exists locally."""
    try:
        yield
    except DynamoError as error:
        for path in (source.path for source in spec.inputs if source.path.startswith("/")):
            if f"no input {path!r}" in str(error) and _is_local(path):
                error.args = (
                    f"no input {path!r} in the store, but on this machine: to upload the local "
                    f"one, give its relative path, {os.path.relpath(path)!r}",
                )
        raise


def _is_local(path: str) -> bool:
    return lookup.is_visible(path) or any(Path("/").glob(path.lstrip("/")))
