"""Runs a job in this process, one task after the other, for tests and debuggers.

Errors of user code are neither caught nor retried, and breakpoints work in mappers and reducers.
"""

import contextlib
import functools
import tempfile
import traceback
from collections import deque
from collections.abc import Iterator
from pathlib import Path

from dynamo.store import MemoryStore
from mapreduce.engine.plan.reject_limit import TooManyRejects
from mapreduce.engine.plan.specs import JobSpec, SubjobSpec, Task
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.resources import Capacity
from mapreduce.engine.usercode import turns
from mapreduce.engine.usercode.fingerprints.recording import Recorder
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.codestate import CodeState
from mapreduce.engine.usercode.isolation.taskcode import TaskCode
from mapreduce.engine.usercode.own_modules import beside, lost_changes
from mapreduce.engine.usercode.own_modules.second_import import has_mock, imported_anew
from mapreduce.engine.usercode.secrets import masked_error
from mapreduce.engine.usercode.shipping import sidefiles, stored_code
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.engine.usercode.walk import cache_in
from mapreduce.errors import JobError, JobFailed
from mapreduce.executor import handlers
from mapreduce.executor.child import describe
from mapreduce.executor.loaded_code import (
    Loaded,
    Loader,
    comparison_for,
    loader_for,
    with_requirements,
)
from mapreduce.features.diagnostics.metering import Meter
from mapreduce.features.environments import variables
from mapreduce.features.environments.masked_output import masked_output
from mapreduce.features.outcomes import FullResult
from mapreduce.runners.driver import Driver
from mapreduce.runners.local.one_worker import WORKER, scheduler
from mapreduce.runners.result import Progress, RunResult

_ENOUGH = Capacity(cpus=1 << 30, memory_bytes=1 << 60, gpus=1 << 30)
"""A capacity that meets any request, so a job for a large machine can be debugged anywhere."""


def run(
    spec: JobSpec,
    code: bytes,
    *,
    program: Program | None = None,
    limit: int | None = None,
    progress: Progress | None = None,
) -> RunResult:
    """Run a job over local files in this process.

    Errors of user code are raised unchanged, except that `JobFailed` replaces an error that
    would reveal the value of one of the job's environment variables. Runs in several threads
    take turns.

    `limit` is the maximum number of input records to map. `program` is the loaded form of
    `code`, if the caller has it. Tasks run `program` directly, unless it uses modules that are
    sent as files and contain no mocks: those are imported anew, as with the local runner.
    """
    with (
        turns.own_turn(),
        tempfile.TemporaryDirectory(prefix="mapreduce-", ignore_cleanup_errors=True) as folder,
    ):
        used = spec.code.compared
        imports_anew = program is not None and bool(used.locations) and not has_mock(used)
        program = None if imports_anew else program
        work = Path(folder)
        store = MemoryStore()
        driver = Driver(spec, code, store, work, scheduler(), limit=limit, progress=progress)
        side_files = SideFiles(driver.spec, driver.spec.name, "local", store, work)
        with variables.applied(spec.env), masked_output(spec.env), contextlib.ExitStack() as stack:
            with _mask_errors(spec):
                stack.enter_context(with_requirements(spec, side_files))
            if imports_anew:
                stack.enter_context(imported_anew())
            stack.enter_context(sidefiles.importable(side_files.modules()))
            stack.enter_context(beside.entered(spec.code.beside))
            code = stored_code.fetched(spec, code, side_files.find)
            loading: contextlib.AbstractContextManager[Loader] = (
                loader_for(driver.spec, code, spec.name, work, beside_program=imports_anew)
                if program is None
                else contextlib.nullcontext(Loader(lambda: program))
            )

            def load() -> Program:
                with _mask_errors(spec):
                    return loader.load()

            recorder = Recorder(driver.spec, work, side_files.tables)
            recorded_load = functools.partial(recorder.load, load)
            is_running = program is not None
            with (
                driver,
                loading as loader,
                randomness.kept(),
                contextlib.closing(
                    TaskCode(spec, recorded_load, side_files, is_running=is_running)
                ) as task_code,
                driver.keep_work_on_error(),
            ):
                if is_running:
                    _refuse_lost_changes(task_code.state)
                comparison = None if is_running else comparison_for(spec)
                loaded = Loaded(spec.name, task_code, side_files, recorder, loader, comparison)
                _run_tasks(driver, loaded, store, work)
    return driver.result()


@contextlib.contextmanager
def _mask_errors(spec: JobSpec) -> Iterator[None]:
    """Replace an error that reveals a value in `spec.env` with a masked `JobFailed`.

    The traceback is kept for debuggers. The original error can't be masked in place, because
    it may build its message from any attribute.
    """
    try:
        yield
    except Exception as error:
        messages = "".join(traceback.format_exception(error, limit=0)) if spec.env else ""
        if masked_error(messages, spec.env) == messages:
            raise
        failed = JobFailed(spec.name, "failed", describe(error, spec.env))
        raise failed.with_traceback(error.__traceback__) from None


def _refuse_lost_changes(state: CodeState) -> None:
    """Refuse changes to cached results, because the caches are cleared after the first task."""
    try:
        if caches := set(filter(cache_in, state.caches)):
            lost_changes.check([*state.caches, *state.functions], caches)
    except JobError:
        state.caches.clear()  # The program keeps its results, so a second try fails too.
        raise


def _run_tasks(driver: Driver, loaded: Loaded, store: MemoryStore, scratch: Path) -> None:
    """Be the run's only worker: run each task as soon as it is assigned."""
    pending: deque[events.Event] = deque()

    def run_here(subjob: SubjobSpec, task_spec: Task) -> FullResult:
        host = handlers.Host(store, "local", scratch, lambda: loaded, Meter(owns_process=False))
        with _mask_errors(subjob.spec):
            return handlers.dispatch(host, subjob, task_spec)

    def start(subjob: SubjobSpec, task_spec: Task) -> None:
        try:
            result = run_here(subjob, task_spec)
        except TooManyRejects as error:
            failure = events.AttemptFailed(task_spec.attempt, WORKER, str(error), is_final=True)
            pending.append(failure)
            return
        except Exception as error:
            if subjob.spec.skip_bad_records:
                error.add_note('the runner "inline" skips no records: use the runner "local"')
            raise
        pending.append(events.AttemptSucceeded(task_spec.attempt, WORKER, result))

    driver.start = start
    driver.fingerprint = run_here
    driver.run_errand = lambda subjob, tasks: [run_here(subjob, task) for task in tasks]
    driver.kill = lambda attempt: None  # no attempt runs in the background
    driver.handle(events.WorkerReported(WORKER, "", slots=1, capacity=_ENOUGH))
    driver.begin()
    while not driver.ended:
        driver.handle(pending.popleft())
