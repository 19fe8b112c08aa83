"""A handle for a job on a cluster, to control it and to read its results at any time."""

import contextlib
import functools
import math
import posixpath
import sys
from collections.abc import Iterator

import msgspec
from msgspec import to_builtins
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.interrupts import OneLineInterrupt
from mapreduce.cluster import history, inline_output, records
from mapreduce.cluster.connection import Record
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.records import JobRecord
from mapreduce.data import outputs
from mapreduce.data.formats import FILES
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs.parts import tag_for, tag_in
from mapreduce.engine.runs import named_files
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.engine.usercode.shipping import sidefiles
from mapreduce.errors import JobFailed
from mapreduce.features.report.record import as_status, as_summary, of_reply
from mapreduce.runners.cluster import logs, notebook, output_changes, polling, transfers
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.logs import Log
from mapreduce.runners.output_decoder import decoder_for
from mapreduce.runners.result import Progress, RunResult
from mapreduce.terminal import safe_name


class JobHandle:
    """A job on a cluster, as `Cluster.submit`, `Cluster.job` and `Cluster.jobs` return it.

    Every call asks the master, so a handle is never out of date, and several programs can have
    handles for the same job. Calls raise `JobError` if the state of the job does not allow them,
    and `Unreachable` if no master answers. A notebook shows a handle as a table.
    """

    def __init__(self, name: str, to: Connections) -> None:
        """Internal: call `Cluster.submit` or `Cluster.job`."""
        self.name = name
        """The name of the job, for `Cluster.job` and for commands."""
        self._to = to
        self._master = to.master
        self._store = to.store

    def record(self) -> Record:
        """The master's complete record of the job, as in `mapreduce status --json`."""
        return self._master.job_status(self.name)

    def status(self) -> JobStatus:
        """The status of the job. Times are in seconds since 1970."""
        return as_status(of_reply(self.record()))

    @property
    def counters(self) -> dict[str, int]:
        """The total counters of all finished tasks, including those of the user. Each task counts
        once."""
        return of_reply(self.record()).counters

    def wait(
        self,
        timeout_s: float | None = None,
        progress: Progress | bool | None = None,
        *,
        printed: bool = False,
    ) -> JobStatus:
        """Wait until the job has ended, or for `timeout_s` seconds, and return its status.

        `progress` is as for `Job.run`. `printed` shows on stderr what the tasks print. Ctrl-C stops
        the wait, but not the job.

        If no master answers, the call says so on stderr and retries for ten minutes, or until
        `timeout_s` is over, but at least for ten seconds. Then it raises `Unreachable`.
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
        """Start the job again after it has failed or was killed. With `reuse`, the finished work
        that was kept does not run again."""
        return as_status(of_reply(self._master.run_job(self.name, ["reuse"] if reuse else [])))

    def kill(self, task: str | None = None) -> JobStatus:
        """Kill the job: end its processes and delete its intermediate data. With `task`, such as
        "map-00003", kill only the running attempts of that task, which then starts again."""
        if task is None:
            return as_status(of_reply(self._master.kill_job(self.name)))
        return as_status(of_reply(self._master.kill_task(self.name, task)))

    def pause(self) -> JobStatus:
        """Start no further tasks of the job. Running tasks continue."""
        return as_status(of_reply(self._master.pause_job(self.name)))

    def resume(self) -> JobStatus:
        """Continue a paused job."""
        return as_status(of_reply(self._master.resume_job(self.name)))

    def remove(self, output: bool = False) -> None:
        """Delete everything about the job, including its logs and history, and with `output` also
        its output. A running job can't be removed."""
        self._master.remove_job(self.name, output)

    def results(self, *, trust: bool = False) -> RunResult:
        """Wait for the end of the job and return its output. If the job has no `output`, the pairs
        are the objects that it yielded. Raises `JobFailed` with the task's traceback if the job has
        not succeeded. If its folder in the store has lost files, or another job has written there
        since, the call warns or reading raises.

        Pickled pairs of another person's job load only if they are plain data. `trust` loads any
        objects, and so lets that person run code in this process. Pickled files that the job did
        not write never load: reading them raises `OutputChanged`.
        """
        record = self._awaited(progress=False)
        result = self._results(record, trust)
        if record.output.startswith("/") and not record.has_inline_output:
            with contextlib.suppress(DynamoError):  # counters need no access to the files
                self._warn_of_changes(record)
        return result

    def _warn_of_changes(self, record: JobRecord) -> None:
        folder = outputs.open_output("store", record.output, self._store)
        # Jobs that update a table share its folder, and never use the same names.
        change = "" if record.updates_table else output_changes.later_writer(record, folder)
        if not change and not record.output_parts:  # a missing part with a known name raises
            change = output_changes.missing_files(record, folder.files())
        if change:
            print(f"warning: {safe_name(change)}", file=sys.stderr)

    def _results(self, record: JobRecord, trust: bool = False) -> RunResult:
        if record.state != JobState.SUCCEEDED:
            raise JobFailed(self.name, record.state, record.error)
        output = outputs.open_output("store", record.output, self._store)
        if record.has_inline_output:
            return self._inline_results(record, output, trust)
        if record.output_format == FILES:
            parts = record.output_parts or named_files.main_files(output)
        else:
            parts = record.output_parts or list(filter(outputs.holds_output, output.names()))
        if record.updates_table:
            parts = [name for name in parts if tag_in(name) == tag_for(record.run)]
        decoder = decoder_for(self._store, record, self._to.person, trust)
        decoder.check_names(parts)
        return RunResult(
            record.output,
            record.output_format,
            msgspec.to_builtins(as_summary(record)),
            parts,
            functools.partial(_read, self._to, record.output),
            # The record counts the pairs of named outputs too.
            None if record.counters.get("named_output_records") else record.output_records,
            decoder,
        )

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
        """What the attempts of the latest run printed, as named tuples `(step, attempt, text)`.
        `task` selects a kind, a task or an attempt, such as "map", "map-00003" or "map-00003.1"."""
        run = of_reply(self.record()).run
        return list(logs.read(self._store, run, task)) if run else []

    def history(self) -> list[JobRecord]:
        """The records of the job's finished runs, the newest first. Their attributes are the keys
        of `record`; `told` and `skipped` hold dicts, as they do there."""
        return [
            replace(one, told=to_builtins(one.told), skipped=to_builtins(one.skipped))
            for one in history.runs(self._store, self.name)
        ]

    def past_tasks(self, run: str | None = None) -> list[PastTask]:
        """The tasks of a finished run, each with its `step`, `task`, `state` and `attempts`: when
        and where these ran, and how they ended. `run` is the `run` of a record in `history`; the
        default is the latest."""
        chosen = run or next((record.run for record in self.history()), None)
        return list(history.tasks(self._store, self.name, chosen)) if chosen else []

    def forget_files(self) -> None:
        """Delete the side files and modules of the job. It can't run again without them."""
        sidefiles.remove(self._store, records.read_spec(self._store, self.name)[0])

    def __repr__(self) -> str:
        return f"<JobHandle {self.name}>"

    def _repr_html_(self) -> str:
        return notebook.job(of_reply(self.record()))


def _read(to: Connections, folder: str, part: str) -> Iterator[bytes]:
    """The blocks of a part of the output. The reference to `to` keeps the connections open."""
    if is_url(folder) or folder.startswith(KEYS):  # the latter says how to read the keys
        yield from outputs.open_output("store", folder, to.store).read(part)
    else:
        yield from transfers.blocks_of(to.store, files.stat(to.store, posixpath.join(folder, part)))
