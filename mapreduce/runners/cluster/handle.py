"""A handle for a job on a cluster, to control it and to read its results at any time."""

import contextlib
import functools
import math
import posixpath
import sys
from collections.abc import Iterator, Sequence

import msgspec
from msgspec import to_builtins
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster import history, inline_output, records, side_file_uploads
from mapreduce.cluster.connection import Record
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.records import JobRecord
from mapreduce.data import outputs
from mapreduce.data.formats import FILES
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs import snapshots
from mapreduce.engine.runs import named_files
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.errors import JobFailed
from mapreduce.features.report.record import as_status, as_summary, has_written, of_reply
from mapreduce.runners.cluster import logs, notebook, output_changes, polling, transfers
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.logs import Log
from mapreduce.runners.output_decoder import decoder_for
from mapreduce.runners.result import Progress, RunResult
from mapreduce.runners.result_files import ResultFiles
from mapreduce.terminal import safe_name


class JobHandle:
    """A job on a cluster, as returned by `Cluster.submit`, `Cluster.job` and `Cluster.jobs`.

    Every call asks the master, so a handle is never out of date, and several programs can have
    handles for the same job. Calls raise `JobError` if the job's state does not allow them, and
    `Unreachable` if no master answers. A notebook shows a handle as a table.

    Examples:
        The examples of the methods use the finished job `handle` and the running job `slow`.

        >>> import time
        >>> from mapreduce import Cluster, Items, Job
        >>> cluster = Cluster("cluster.ini")
        >>> def measure(word):
        ...     print("measuring", word)
        ...     yield word, len(word)
        >>> job = Job("lengths", mapper=measure)
        >>> handle = cluster.submit(job, Items(["sleep"]))
        >>> list(handle.results())
        [('sleep', 5)]
        >>> sleeper = Job("slow", mapper=lambda seconds: time.sleep(seconds))
        >>> slow = cluster.submit(sleeper, Items([600]))
    """

    def __init__(self, name: str, to: Connections) -> None:
        """Use `Cluster.submit` or `Cluster.job` to obtain a handle."""
        self.name = name
        """The name of the job, for `Cluster.job` and for commands."""
        self._to = to
        self._master = to.master
        self._store = to.store

    def record(self) -> Record:
        """Return the master's complete record of the job, as in `mapreduce status --json`.

        Examples:
            >>> handle.record()["state"]
            'succeeded'
        """
        return self._master.job_status(self.name)

    def status(self) -> JobStatus:
        """Return the job's current state and progress, without waiting.

        Times are Unix timestamps.

        Examples:
            >>> status = handle.status()
            >>> print(status.state, status.map.done, "of", status.map.total)
            succeeded 1 of 1
        """
        return as_status(of_reply(self.record()))

    @property
    def counters(self) -> dict[str, int]:
        """The built-in and user counters, summed over one attempt of each finished task."""
        return of_reply(self.record()).counters

    def wait(
        self,
        timeout_s: float | None = None,
        progress: Progress | bool | None = None,
        *,
        printed: bool = False,
    ) -> JobStatus:
        """Wait until the job ends, and return its status.

        A failed job raises no exception here: check the state, or call `results`. Ctrl-C stops
        the wait, but not the job.

        Args:
            timeout_s: Return after this many seconds even if the job is still running.
            progress: True, False, or a function that receives each `JobStatus`, as for `Job.run`.
            printed: Show on stderr what the tasks print.

        Raises:
            Unreachable: No master answered. The call first reports this on stderr, and retries
                for ten minutes or until the timeout, but for at least ten seconds.

        Examples:
            >>> print(handle.wait(timeout_s=60).state)
            succeeded
        """
        limit_s = math.inf if timeout_s is None else timeout_s
        return as_status(self._awaited(progress, printed, limit_s))

    @OneLineInterrupt()
    def _awaited(
        self, progress: Progress | bool | None, printed: bool = False, timeout_s: float = math.inf
    ) -> JobRecord:
        try:
            return polling.wait(self._to, self.name, progress, printed=printed, timeout_s=timeout_s)
        except KeyboardInterrupt as interrupt:
            interrupt.add_note(
                f"job {self.name} is still running; Cluster(...).job({self.name!r}) returns its "
                "handle, whose kill() ends it"
            )
            raise

    def run(self, *, reuse: bool = False) -> JobStatus:
        """Start the job again after it has failed or was killed, and return its status.

        The call does not wait for the job to end.

        Args:
            reuse: Skip the finished tasks whose results were kept.

        Examples:
            >>> _ = slow.kill()
            >>> print(slow.wait().state)
            killed
            >>> print(slow.run().state)
            running
        """
        return as_status(of_reply(self._master.run_job(self.name, ["reuse"] if reuse else [])))

    def kill(self, task: str | None = None) -> JobStatus:
        """Kill the job's processes, delete its intermediate data, and return its status.

        Args:
            task: A task such as "map-00003". Only the running attempts of that task are killed,
                and the task then starts again.

        Examples:
            >>> unwanted = cluster.submit(sleeper, Items([600]))
            >>> _ = unwanted.kill()
            >>> print(unwanted.wait().state)
            killed
        """
        if task is None:
            return as_status(of_reply(self._master.kill_job(self.name)))
        return as_status(of_reply(self._master.kill_task(self.name, task)))

    def pause(self) -> JobStatus:
        """Stop starting the job's tasks, and return its status. Running tasks continue.

        Examples:
            >>> slow.pause().paused
            True
        """
        return as_status(of_reply(self._master.pause_job(self.name)))

    def resume(self) -> JobStatus:
        """Continue a paused job, and return its status.

        Examples:
            >>> slow.resume().paused
            False
        """
        return as_status(of_reply(self._master.resume_job(self.name)))

    def remove(self, output: bool = False) -> None:
        """Delete the job from the cluster, including its logs, history and cached tasks.

        Args:
            output: Also delete the job's output. If another job or program has written the folder
                since, its files are kept, with a warning.

        Raises:
            JobError: The job is still running, or does not exist. Or `output` is true, and the
                job writes to `keys:PREFIX`, appends to a table or replaces some of a table's
                partitions. Such an output may contain other data, so nothing is deleted.
            NotPermitted: The job belongs to another user, or you may not delete its output.

        Examples:
            >>> trial = cluster.submit(job, Items(["dream"]), name="trial")
            >>> _ = trial.wait()
            >>> trial.remove(output=True)
            >>> cluster.jobs("trial")
            []
        """
        if warning := self._master.remove_job(self.name, output):
            print(f"warning: {safe_name(warning)}", file=sys.stderr)

    def results(self, *, trust: bool = False) -> RunResult:
        """Wait until the job ends, and return its output.

        If the output in the store has lost files, or another run has replaced it, reading raises
        an error. If files were replaced by hand, this call warns. Pickled files that the job did
        not write are never loaded: reading them raises `OutputChanged`.

        Args:
            trust: Load any pickled objects from another user's job, which lets that user run
                code in this process. By default only plain data is loaded from such jobs.

        Returns:
            The result. If the job has no `output`, its pairs are the objects that the job yielded.

        Raises:
            JobFailed: The job did not succeed. The message includes the task's traceback.

        Examples:
            >>> dict(handle.results())
            {'sleep': 5}
        """
        record = self._awaited(progress=False)
        result = self._results(record, trust)
        if record.output.startswith("/") and not record.has_inline_output:
            # A user who can't access the output files can still read the result's counters.
            with contextlib.suppress(DynamoError):
                self._warn_of_changes(record, result.parts)
        return result

    def _warn_of_changes(self, record: JobRecord, parts: Sequence[str]) -> None:
        folder = outputs.open_output("store", record.output, self._store)
        # Jobs that update a table share its folder but use distinct file names, so a later
        # writer is no reason for a warning.
        change = (
            "" if record.updates_table else output_changes.later_writer(record, folder.summary())
        )
        if change := change or output_changes.replaced_file(self._store, record, parts):
            print(f"warning: {safe_name(change)}", file=sys.stderr)

    def _results(self, record: JobRecord, trust: bool = False) -> RunResult:
        if record.state != JobState.SUCCEEDED:
            raise JobFailed(self.name, record.state, record.error)
        output = outputs.open_output("store", record.output, self._store)
        if record.has_inline_output:
            return self._inline_results(record, output, trust)
        parts, loss = _parts_and_loss(record, output)
        decoder = decoder_for(self._store, record, self._to.person, trust)
        decoder.check_names(parts)
        is_own = functools.partial(has_written, record)
        own_files = ResultFiles(output, self._store, parts, is_own, transfers.outlasting)
        result = RunResult(
            record.output,
            record.output_format,
            msgspec.to_builtins(as_summary(record)),
            parts,
            functools.partial(_read, self._to, record.output),
            # `output_records` includes named outputs, so then the result must count its own pairs.
            None if record.counters.get("named_output_records") else record.output_records,
            decoder,
            None if record.updates_table else own_files,
            output,
        )
        result._loss = loss
        return result

    def _inline_results(self, record: JobRecord, output: outputs.Output, trust: bool) -> RunResult:
        parts = {part.name: part for part in inline_output.read(self._store, record)}
        digests = {name: part.digests for name, part in parts.items() if part.digests is not None}
        return RunResult(
            record.output,
            record.output_format,
            msgspec.to_builtins(as_summary(record)),
            list(parts),
            lambda name: output.read_part(parts[name]),
            record.output_records,
            decoder_for(self._store, record, self._to.person, trust, digests),
        )

    def logs(self, task: str | None = None) -> list[Log]:
        """Return what the attempts of the latest run printed.

        Args:
            task: Select a stage, a task or an attempt, such as "map", "map-00003" or "map-00003.1".

        Returns:
            Named tuples `(step, attempt, text)`.

        Examples:
            >>> handle.logs("map")[0].text.strip()
            'measuring sleep'
        """
        run = of_reply(self.record()).run
        return list(logs.read(self._store, run, task)) if run else []

    def history(self) -> list[JobRecord]:
        """Return the records of the job's finished runs, newest first.

        A record's attributes are the keys of `record`. As there, `told` and `skipped` contain
        dicts.

        Examples:
            >>> while not handle.history():  # a run is added shortly after it ends
            ...     time.sleep(0.1)
            >>> print(handle.history()[0].state)
            succeeded
        """
        return [
            replace(record, told=to_builtins(record.told), skipped=to_builtins(record.skipped))
            for record in history.runs(self._store, self.name)
        ]

    def past_tasks(self, run: str | None = None) -> list[PastTask]:
        """Return the tasks of a finished run.

        Args:
            run: The `run` attribute of a record from `history`. Defaults to the latest run.

        Returns:
            Each task's `step`, `task`, `state` and `attempts`. An attempt records when and where
            it ran, and how it ended.

        Examples:
            >>> for past in handle.past_tasks():
            ...     print(past.task, past.state)
            map-00000 done
        """
        chosen = run or next((record.run for record in self.history()), None)
        return list(history.tasks(self._store, self.name, chosen)) if chosen else []

    def forget_files(self) -> None:
        """Delete the job's side files and modules. The job can't run again without them.

        Examples:
            >>> handle.forget_files()
        """
        side_file_uploads.remove(self._store, records.read_spec(self._store, self.name)[0])

    def __repr__(self) -> str:
        return f"<JobHandle {self.name}>"

    def _repr_html_(self) -> str:
        return notebook.job(of_reply(self.record()))


def _parts_and_loss(record: JobRecord, folder: outputs.Output) -> tuple[Sequence[str], str]:
    """Return the names of the job's main output, and a message if these names lack lost files."""
    if record.output_parts or record.output.startswith(KEYS):
        return record.output_parts, ""  # reading a missing part raises

    def look(success: snapshots.Success = None) -> tuple[list[str], str]:
        if record.output_format == FILES and (listed := named_files.main_files(folder)):
            return listed, ""  # the folder's own list names the lost files too
        is_named = record.output_format == FILES
        if output_changes.later_writer(record, success):  # it may have replaced some partitions
            names = () if is_named else snapshots.sizes_in(folder)
            return list(filter(outputs.holds_output, names)), ""
        sizes = {} if is_named else folder.files()
        return output_changes.own_parts(record, sizes), output_changes.missing_files(record, sizes)

    return look() if record.updates_table else snapshots.committed(folder, look)


def _read(to: Connections, folder: str, part: str) -> Iterator[bytes]:
    """Yield the blocks of an output file. The reference to `to` keeps the connections open."""
    # For a "keys:" output, `read` raises an error that explains how to read the keys.
    if is_url(folder) or folder.startswith(KEYS):
        yield from outputs.open_output("store", folder, to.store).read(part)
    else:
        yield from transfers.blocks_of(to.store, files.stat(to.store, posixpath.join(folder, part)))
