"""The function for each kind of task, shared by child processes, Spark and the inline runner."""

import contextlib
import functools
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import asdict, replace

from dynamo.store import Store
from mapreduce.columns.sightings import heavy_loss
from mapreduce.data.inputs import Files
from mapreduce.data.locations import is_url
from mapreduce.data.outputs import open_output
from mapreduce.engine.plan.reject_limit import rejects_in
from mapreduce.engine.plan.specs import (
    MapOutputUpdate,
    MapTask,
    ReduceTask,
    RewriteTask,
    SubjobSpec,
    Task,
    TaskSpec,
    slices_of,
)
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.engine.tasks import attempts
from mapreduce.engine.tasks.attempt_context import AttemptContext, AttemptEnvironment, Selection
from mapreduce.engine.tasks.progress import ProgressReporter
from mapreduce.engine.usercode import secrets
from mapreduce.engine.usercode.fingerprints.prints import seeds_of
from mapreduce.engine.usercode.isolation.working_folder import current_folder
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import JobError
from mapreduce.executor.loaded_code import Loaded
from mapreduce.features.diagnostics.metering import Meter
from mapreduce.features.environments import masking
from mapreduce.features.environments.requirements import InstallTask
from mapreduce.features.outcomes import FullResult
from mapreduce.features.rate_limits import sites
from mapreduce.features.rate_limits.schedule import Reserve
from mapreduce.features.remembering import places
from mapreduce.features.reuse.messages import FingerprintTask, LookTask
from mapreduce.features.skipping.record_ranges import SomeRecords, all_records
from mapreduce.features.skipping.selection import SelectedTask


class Host(NamedTuple):
    """The services that a process provides to one attempt.

    See `AttemptEnvironment` for `store`, `files` and `scratch`.
    """

    store: Store
    files: Files
    scratch: Path
    load: Callable[[], Loaded]
    """Loads the job's code if necessary, and returns it."""
    meter: Meter
    """Measures the attempt's resource usage, even if the attempt fails."""
    allowance: WorkerLimits = UNLIMITED
    reporter: ProgressReporter | None = None
    next_update: Callable[[], MapOutputUpdate] | None = None
    tell: Callable[[str], None] = print
    """Receives progress lines while the job's requirements are installed."""
    is_remote: bool = False
    """True if the process may be on another machine than the program, although `files` is local."""
    reserve: Reserve | None = None
    """Hands out the turns of rate limits. By default they are kept in the program's folder."""
    shares: int = 1
    """See `sites.Site.shares`."""


def dispatch(host: Host, subjob: SubjobSpec, task: Task) -> FullResult:
    """Call the function for the task's kind. Raises as `attempts.run_attempt` does."""
    is_on_cluster = host.files == "store"
    store = host.store if is_on_cluster and not subjob.spec.caller else None
    is_remote = is_on_cluster or host.is_remote
    with (
        places.in_task(subjob.spec, host.scratch, store, is_remote=is_remote),
        sites.in_task(subjob, host.reserve, host.shares),
    ):
        return _HANDLERS[type(task)](host, subjob, task)


def _run_map_or_reduce(
    host: Host, subjob: SubjobSpec, task_spec: TaskSpec, selection: Selection | None = None
) -> FullResult:
    """Run a map or reduce attempt with metering, file tracking for reuse, and secret masking."""
    _refuse_outside(host.allowance, subjob, task_spec)
    loaded = host.load()
    env = subjob.spec.env
    selection = selection or all_records(subjob.spec)
    environment = AttemptEnvironment(
        host.store,
        host.store,
        host.files,
        host.scratch,
        loaded.side_files,
        host.next_update,
        current_folder(),
        keeps_pieces=subjob.spec.reuses,
        url_variables=env,
    )
    with (
        loaded.code.task(subjob, task_spec) as program,
        attempts.open_attempt(subjob, task_spec, program, environment, selection) as task,
    ):
        task.context._engine.hide_secrets = functools.partial(secrets.masked, env=env)
        task.context._engine.waited_s = sites.waits.stopwatch()
        with (
            loaded.recorder.task(task_spec, host.scratch, loaded.code.kept_loads) as reads_of,
            _report_progress(host.reporter, task),
            host.meter.measuring(task),
            loaded.reloads.measuring(),
        ):
            done = attempts.run_attempt(task, functools.partial(masking.counter_name, env=env))
        loaded.loader.check()
        reads = replace(reads_of(task.context), has_rejects=bool(rejects_in(done.counters)))
        # Never reuse a task that rejected every item, because a service may have been down.
        if operations := task.context._engine.rejecting_all:
            reads = replace(reads, never=f"{min(operations)} rejected all items of a task")
        elif subjob.spec.protects_output and (loss := heavy_loss(done.sightings.values())):
            reads = replace(reads, never=secrets.masked(loss, env))
        result = FullResult(**asdict(done), reads=reads, isolation=loaded.code.cost)
        result = host.meter.completed(result, task)
        warnings = loaded.warnings() + masking.counter_warnings(task.context.counters, env)
    if warnings:
        result = replace(result, notes=result.notes + warnings)
    if drawn := loaded.code.drawn:
        context = reads.context | seeds_of(subjob.spec.steps[subjob.step], drawn)
        result = replace(result, drawn=drawn, reads=replace(reads, context=context))
    if subjob.compares_libraries:
        result = replace(result, libraries=loaded.libraries, worker=host.allowance.worker)
    return masking.result(result, env)


def _report_progress(
    reporter: ProgressReporter | None, task: AttemptContext
) -> contextlib.AbstractContextManager[None]:
    if reporter is None:
        return contextlib.nullcontext()
    return reporter.over(
        task.task_spec.attempt, task.context, task.input_records, task.progress.has_one_key
    )


def _refuse_outside(allowance: WorkerLimits, subjob: SubjobSpec, task: Task) -> None:
    """Raise `JobError` if a sandboxed task needs the network."""
    if not allowance.is_sandboxed:
        return
    urls = [part.path for part in slices_of(task) if part.source == "url"]
    urls += [subjob.output] if is_url(subjob.output) else []
    if urls:
        raise JobError(
            f"{urls[0]} can't be reached: {allowance.closed}; copy inputs into "
            "the store (`dynamo put`), write outputs there, or run the job on other workers"
        )


def _rewrite(host: Host, subjob: SubjobSpec, task: RewriteTask) -> FullResult:
    from mapreduce.engine.runs import schemas  # few runs need it

    _refuse_outside(host.allowance, subjob, task)
    folder = open_output(
        host.files,
        subjob.output,
        host.store,
        subjob.run,
        update=subjob.update,
        writer=subjob.writer,
    )
    return FullResult(parts=(schemas.rewrite(subjob.spec, folder, task),))


def _select(host: Host, subjob: SubjobSpec, task: SelectedTask) -> FullResult:
    selection = SomeRecords(task)
    result = selection.completed(
        _run_map_or_reduce(host, subjob, task.task, selection), subjob.spec
    )
    return masking.result(result, subjob.spec.env)


def _install(host: Host, subjob: SubjobSpec, task: InstallTask) -> FullResult:
    """Install the job's requirements into the scratch folder, which the worker then keeps."""
    from mapreduce.features.environments import installing  # few jobs need it

    sent = SideFiles(subjob.spec, subjob.run, host.files, host.store, host.scratch)
    installing.in_sandbox(subjob.spec, sent.find, host.scratch, host.tell, host.allowance)
    sent.forget()
    return FullResult()


def _fingerprint(host: Host, subjob: SubjobSpec, task: FingerprintTask | LookTask) -> FullResult:
    from mapreduce.features.reuse import code_tasks as fingerprinting  # few runs need it

    loaded = host.load()
    with loaded.code.task(subjob, task) as program:
        if isinstance(task, LookTask):
            return fingerprinting.look(subjob.spec, loaded.side_files, host.scratch, task)
        missed = loaded.comparison.missed() if loaded.comparison else {}
        return fingerprinting.run(subjob.spec, program, loaded.side_files, host.scratch, missed)


_HANDLERS: Mapping[type[Task], Callable[[Host, SubjobSpec, Any], FullResult]] = {
    MapTask: _run_map_or_reduce,
    ReduceTask: _run_map_or_reduce,
    RewriteTask: _rewrite,
    SelectedTask: _select,
    InstallTask: _install,
    FingerprintTask: _fingerprint,
    LookTask: _fingerprint,
}
