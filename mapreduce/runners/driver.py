"""The driver that the inline, local and Spark runners share.

The driver performs the I/O that a run's state machine requests, on local files or at URLs. The
runner executes the run's tasks.
"""

import contextlib
import functools
import sys
import time
import uuid
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Self

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.data import outputs
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs import Part, commit_locking
from mapreduce.data.outputs.snapshots import Success
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note, advice_in, distinct
from mapreduce.engine.plan.specs import JobSpec, SubjobSpec, Task
from mapreduce.engine.runs import (
    effects,
    lifecycle,
    named_files,
    requests,
    schemas,
    tables,
    tracker,
)
from mapreduce.engine.runs.procedures import Request, carry_out
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import RunEvent, TaskScheduler, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.engine.usercode.shipping import modules, sidefiles
from mapreduce.errors import JobError, JobFailed
from mapreduce.features.checks import check_spec
from mapreduce.features.outcomes import FullResult
from mapreduce.features.report.reporter import FullReporter
from mapreduce.features.reuse.local.cache_folder import CacheFolder
from mapreduce.features.reuse.messages import Query
from mapreduce.features.reuse.requests import FingerprintCode, Look, Resources, UseCache
from mapreduce.features.reuse.reuser import Reuser
from mapreduce.runners.local.auxiliary_tasks import in_a_process
from mapreduce.runners.output_decoder import OutputDecoder
from mapreduce.runners.result import Progress, RunResult
from mapreduce.runners.result_files import ResultFiles
from mapreduce.runners.start_warnings import warn_once
from mapreduce.terminal import safe_name


class Driver:
    """The driver of one run: it feeds events to the `Tracker` and performs the resulting actions.

    The runner must set `run_errand`, and also `start` and `kill` if its scheduler assigns attempts.

    The constructor checks the job, its inputs and its output. It raises all errors before
    anything is changed, except that it cleans up after an earlier commit that crashed in the
    output folder.

    Args:
        store: Holds the pieces of the shuffle.
        scratch: A local folder for zipped modules.
        between: A folder or URL for the data between steps. Defaults to `scratch`.
        unique_id: The unique ID of the `Run`. Defaults to a random ID.
    """

    start: Callable[[SubjobSpec, Task], None]
    kill: Callable[[AttemptId], None]
    run_errand: Callable[[SubjobSpec, Sequence[Task]], list[FullResult]]
    """A callback that runs auxiliary tasks, which belong to no step, while no other tasks run.

    It raises `JobError` if a task fails.
    """

    def __init__(
        self,
        spec: JobSpec,
        code: bytes,
        store: Store,
        scratch: Path,
        scheduler: TaskScheduler,
        *,
        between: str = "",
        unique_id: str = "",
        limit: int | None = None,
        progress: Progress | None = None,
    ) -> None:
        self._began_ns = time.time_ns()
        spec, notes = _make_output_local(spec)
        check_spec(spec)
        if limit is not None and spec.reuses:
            raise JobError("a run with a limit of records can't reuse: omit `limit` or `reuse`")
        self._is_partial = limit is not None
        self._cache_folder = CacheFolder.default() if spec.reuses else None
        self._code = code
        self.fingerprint: Callable[[SubjobSpec, Task], FullResult] = in_a_process
        """A callback that runs the task that fingerprints the job's code for reuse."""
        sidefiles.check_files(spec)
        self.spec = modules.zipped(spec, scratch)
        work = between or str(scratch)
        self.run = Run(spec.name, self.spec, scheduler, "local", work, limit=limit)
        self.run.unique_id = unique_id or uuid.uuid4().hex
        self.run.driver_notes += notes
        self._store = store
        self._has_begun = False
        self._has_published = False
        self._reuser = Reuser(self.run)
        self._tracker = Tracker(scheduler, hooks=lambda run: self._reuser, reporter=FullReporter())
        self._progress = progress
        self._summary: dict[str, Any] = {}
        self._output = self.run.open_output(store)
        self._claim = contextlib.ExitStack()
        if spec.changes_output:
            commit_locking.settle_dead(self._output)
        effects.plan_first(store, self.run)
        tables.check_output(spec, self._output)
        store.put(store_keys.code(spec.name), code)

    def __enter__(self) -> Self:
        self._claim.enter_context(self._output.claimed())
        for text in self._output.leftover_warnings():
            warn_once(text)
        return self

    def __exit__(self, kind: type[BaseException] | None, *error: object) -> None:
        """Delete the files that attempts left behind. No attempt may still be running.

        If the job was interrupted during its commit, also retract the new output, or restore the
        old output that it was replacing.
        """
        with self._claim:
            if self._has_published and self.run.replaces_output:
                self._recover()
            elif kind is not None and self._summary:
                self._output.retract(merged=self.run.merged_name)
            self._output.abandon()
        if self._cache_folder and self._cache_folder.is_used:
            with contextlib.suppress(OSError):
                self._cache_folder.trim()  # other runs may have added files meanwhile

    def _recover(self) -> None:
        try:
            commit_locking.recover(self._output, self.run.unique_id)
        except (OSError, DynamoError) as error:
            if self.run.end and self.run.end.state is JobState.SUCCEEDED:
                warn_once(self._cleanup_warning(error))
                return
            error.add_note(
                f"if {self._output} has no _SUCCESS, it is incomplete, and the missing files of "
                f"the old output are in its folder _backup-{self.run.unique_id}"
            )
            raise

    def _publish(self, request: requests.Publish) -> None:
        try:
            effects.publish(self._store, self.run, request)
        except (OSError, DynamoError) as error:
            # A complete output can't be undone, and a repeated job would append its rows again.
            if not (self._has_published and self._is_output_replaced()):
                raise
            warn_once(self._cleanup_warning(error))

    def _is_output_replaced(self) -> bool:
        with contextlib.suppress(OSError, DynamoError):  # the commit's own error says more
            return self._output.is_replaced_by(self.run.unique_id)
        return False

    def _cleanup_warning(self, error: Exception) -> str:
        return f"the output {self._output} is complete, but cleaning up its folder failed: {error}"

    @contextlib.contextmanager
    def keep_work_on_error(self) -> Iterator[None]:
        """Save the finished tasks for reuse if an exception, such as Ctrl-C, ends the block.

        A note on the exception tells the user how to continue the job.
        """
        try:
            yield
        except BaseException as error:
            if self._reuser.is_worth_keeping and self._has_begun and not self.ended:
                if isinstance(error, KeyboardInterrupt) and not self.spec.reuses:
                    print("saving the finished work before the job ends", file=sys.stderr)
                if kept := carry_out(self._reuser.keep(), self._perform):
                    error.add_note(kept)
            raise

    def preview(self) -> list[str]:
        """Describe what the run would reuse, without running it."""
        from mapreduce.features.reuse.preview import preview

        return carry_out(preview(self.run), self._perform)

    @property
    def ended(self) -> bool:
        return self.run.end is not None

    def begin(self) -> None:
        self._has_begun = True
        self.handle(RunEvent(self.run, lifecycle.Begin()))

    def handle(self, event: events.Event | RunEvent) -> None:
        """Pass an event to the tracker, and perform all actions that follow from it.

        The run's final cleanup is skipped, because its files are deleted with its temporary
        folders.
        """
        actions = deque(self._tracker.handle(event, time.monotonic()))
        while actions and not self.ended:
            match actions.popleft():
                case tracker.Assign(_, subjob, task):
                    self.start(subjob, task)
                case events.KillAttempt(attempt=attempt):
                    self.kill(attempt)
                case tracker.Ask(run, request):
                    answer = RunEvent(run, self._answer(request))
                    actions += self._tracker.handle(answer, time.monotonic())
        if self._progress and (status := self.run.status()):
            self._progress(msgspec.structs.replace(status, advice=advice_in(self.run.driver_notes)))

    def result(self, late_notes: Sequence[Note] = ()) -> RunResult:
        """Return the result of the ended job, with `late_notes` added to its summary.

        Raises `JobFailed` if the job has not succeeded.
        """
        run = self.run
        spec = self.spec
        assert run.end
        if run.end.state is not JobState.SUCCEEDED:
            raise JobFailed(spec.name, run.end.state.value, run.end.error)
        if late_notes:
            late = msgspec.to_builtins(distinct(late_notes))
            self._summary["notes"] = [*self._summary.get("notes", ()), *late]
        is_own = functools.partial(_is_success_of, run.unique_id, self._summary)
        # The program may change its working directory before it reads the result.
        path = spec.output if is_url(spec.output) else str(Path(spec.output).absolute())
        output = run.open_output(self._store, path)
        own_files = ResultFiles(output, None, run.output_names(), is_own)
        return RunResult(
            spec.output,
            spec.output_format,
            self._summary,
            run.output_names(),
            output.read,
            sum(part.records for part in run.visible if outputs.is_main(part.name)),
            OutputDecoder(spec.output, spec.output_format, run.last.digests),
            None if spec.updates_table else own_files,
            output,
        )

    def _answer(self, request: Request[Any]) -> lifecycle.Answer:
        try:
            return lifecycle.Answer(request, self._perform(request))
        except (OSError, DynamoError) as error:
            self._summary = {}  # no output was published, so `__exit__` must not retract any
            return lifecycle.Answer(request, error=error)

    def _take_fingerprints(self, query: Query | None = None) -> FullResult:
        from mapreduce.features.reuse import effects  # few runs need it

        name = f"{self.run.id}.code"
        subjob_spec, task_spec = effects.fingerprinting(self.run, name, query, self._began_ns)
        return self.fingerprint(msgspec.structs.replace(subjob_spec, code=self._code), task_spec)

    def _unify_schemas(self, parts: Sequence[Part]) -> list[Part]:
        errand = store_keys.errand(self.run.id, 0, 1)
        empty, tasks = schemas.unify(self.run, self._output, parts, errand)
        results = self.run_errand(schemas.subjob_of(self.run, errand), tasks) if tasks else []
        return [*empty, *(part for result in results for part in result.parts)]

    def _perform(self, request: Request[Any]) -> Any:
        match request:
            case requests.PlanSplits(subjob):
                return effects.plan_splits(self._store, self.run, subjob)
            case FingerprintCode() if self._is_partial:
                raise JobError("the tasks have not read all their input")
            case FingerprintCode():
                return self._take_fingerprints().code_prints
            case Look(query):
                return self._take_fingerprints(query).reads
            case UseCache(effect):
                # Imported lazily, because it loads the shuffle's modules.
                from mapreduce.features.reuse.local.cache import LocalCache

                self._cache_folder = self._cache_folder or CacheFolder.default()
                cache = LocalCache(self._cache_folder, self._store, self.run)
                return effect(Resources(cache, self._store, self.run, self._began_ns))
            case requests.LastEntries():
                return ()
            case requests.Decide(_, proposal):
                return proposal
            case requests.WouldReplace(parts):
                return effects.would_replace(self._store, self.run, parts)
            case requests.FindDropped(parts):
                return tables.dropped_partitions(self._output, parts)
            case requests.CheckNames(names):
                named_files.check(self._store, self.run, names)
            case requests.UnifySchemas(parts):
                return msgspec.msgpack.encode(
                    {part.name: part for part in self._unify_schemas(parts)}
                )
            case requests.ReadRewritten(rewritten):
                return msgspec.msgpack.decode(rewritten, type=dict[str, Part])
            case requests.Publish(subjob, _, summary):
                self._summary = dict(summary) if subjob is self.run.last else {}
                self._has_published |= subjob is self.run.last
                self._publish(request)
            case requests.Delete(results):
                effects.delete(self._store, self.run, results)
            case requests.DeletePieces(subjob, map_results):
                effects.delete_pieces(self._store, self.run, subjob, map_results)
            case requests.DeleteFiles(subjob):
                effects.delete_files(self._store, self.run, subjob)
        # The remaining requests need no action here: no other leader will take over this run,
        # and an output folder undoes a failed commit itself.
        return None


def _is_success_of(run: str, summary: dict[str, Any], success: Success) -> bool:
    """Return whether a `_SUCCESS` file, which need not name its run, was written by `run`."""
    if not success or success.get("run", run) != run:
        return False
    return all(success.get(field) == summary[field] for field in ("job", "seconds"))


def _make_output_local(spec: JobSpec) -> tuple[JobSpec, list[Note]]:
    """Turn the output keys:NAME into a folder, as only a cluster has a store for keys."""
    if not spec.output.startswith(KEYS):
        return spec, []
    folder = f"./{spec.output}"
    text = f"the output is the folder {folder}; to write keys, run the job on a cluster"
    note = Note(topic="warning", text=safe_name(text))
    return msgspec.structs.replace(spec, output=folder), [note]
