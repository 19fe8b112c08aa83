"""Runs a job on this machine, with tasks in separate processes and pieces in a temporary folder."""

import contextlib
import functools
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from queue import Empty, SimpleQueue

import msgspec

from dynamo.store import MemoryStore
from dynamo.system.interrupts import OneLineInterrupt
from dynamo.system.resources import usable_memory_bytes
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import killing, machine, task_limits
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.usage import in_words
from mapreduce.engine.usercode import preloading
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.executor.executor import Executor
from mapreduce.executor.file_limit import slots_that_fit
from mapreduce.executor.templates.pool import end_templates
from mapreduce.executor.thread_counts import thread_warnings
from mapreduce.executor.warm.spares import Spares
from mapreduce.features.checks import check_requests, request_warnings
from mapreduce.features.diagnostics.idle_slots import IdleWatch
from mapreduce.features.outcomes import Outcome
from mapreduce.runners.driver import Driver
from mapreduce.runners.local import auxiliary_tasks, process_count
from mapreduce.runners.local.one_worker import WORKER, scheduler
from mapreduce.runners.local.packstore import PackStore
from mapreduce.runners.result import Progress, RunResult
from mapreduce.runners.start_warnings import warn_once
from mapreduce.runners.task_output import Printed

_TICK_S = 0.2


def run(
    spec: JobSpec,
    code: bytes,
    *,
    processes: int | None = None,
    progress: Progress | None = None,
    program: Program | None = None,
) -> RunResult:
    """Run a job over local files in `processes` processes.

    The default is one process for each usable CPU, or as many as fit into the memory.
    What tasks print appears on stderr. Failed tasks are retried. Raises `JobFailed` with the
    traceback of user code. `program` is what `code` was pickled from. With it, processes that have
    results of `per_process(keep=True)` are shared with the program's other runs.
    """
    processes = process_count.requested(processes)
    here = machine.whole(processes)
    check_requests(spec, {"this machine": here.capacity}, "run the job on a cluster")
    for text in request_warnings(spec, {"this machine": here.capacity}):
        print(f"warning: {text}", file=sys.stderr)  # now, as Slurm may kill the run for it
    memory_bytes = usable_memory_bytes()
    max_processes = processes or process_count.default(spec, here.cpus, memory_bytes)
    # A job may be run from inside another job's task, whose children are killed when it ends.
    is_in_task = killing.MARK in os.environ
    # Processes are not kept after a job with requirements: libraries can't be unloaded, so
    # the next run would still see them.
    spares = Spares(program) if program and not (spec.requirements or is_in_task) else None
    with (
        OneLineInterrupt(),
        _templates_ended() if is_in_task else contextlib.nullcontext(),
        spares or contextlib.nullcontext(),
        tempfile.TemporaryDirectory(prefix="mapreduce-", ignore_cleanup_errors=True) as folder,
    ):
        pieces = Path(folder, "pieces")
        pieces.mkdir()
        done: SimpleQueue[Outcome] = SimpleQueue()
        open_store = functools.partial(PackStore, pieces)
        store = PackStore(pieces)
        tables = scheduler()
        idle = IdleWatch(tables, slots=max_processes)
        with Driver(spec, code, store, Path(folder), tables, progress=progress) as driver:
            slots = slots_that_fit(_usable_processes(max_processes, driver.run))
            if max_processes < _usable_processes(processes or here.cpus, driver.run):
                warn_once(process_count.warning(spec, here.cpus, memory_bytes))
            _warn_of_environment(spec, here, slots)
            with (
                driver.keep_work_on_error(),
                Executor(
                    slots, open_store, done.put, files="local", allowance=here, spares=spares
                ) as executor,
            ):
                worker = events.WorkerReported(WORKER, "", slots, capacity=here.capacity)
                _run_tasks(driver, executor, done, worker, idle)
        if spares is None:
            return driver.result()
        spares.keep(most=here.cpus + 1)
        return driver.result(spares.notes)


def _warn_of_environment(spec: JobSpec, here: WorkerLimits, slots: int) -> None:
    if spec.memory_limit_bytes and not task_limits.CAN_LIMIT_MEMORY:
        warn_once(task_limits.MEMORY_NOT_LIMITED)
    if slots > 1:
        for text in thread_warnings(spec, here.cpus // slots):
            warn_once(text)


@contextlib.contextmanager
def _templates_ended() -> Iterator[None]:
    try:
        yield
    finally:
        end_templates()


def preview(spec: JobSpec, code: bytes, *, can_skip_tasks: bool = True) -> list[str]:
    """Describe for each step what a run would reuse, and why the rest would run.

    Nothing is changed, but the job's code is loaded in another process. `can_skip_tasks`
    is False for a run on Spark.
    """
    with tempfile.TemporaryDirectory(prefix="mapreduce-") as folder:
        driver = Driver(spec, code, MemoryStore(), Path(folder), scheduler())
        driver.run.can_skip_tasks = can_skip_tasks
        return driver.preview()


def _usable_processes(processes: int, run: Run) -> int:
    """Return the number of processes that a job can keep busy, at most `processes`.

    A job with several subjobs receives all, because the later inputs are not known yet.
    """
    if len(run.subjobs) > 1:
        return processes
    return min(processes, max(len(run.last.layout.splits), run.last.reducers, 1))


def _run_tasks(
    driver: Driver,
    executor: Executor,
    done: "SimpleQueue[Outcome]",
    worker: events.WorkerReported,
    idle: IdleWatch,
) -> None:
    printed = Printed(len(driver.spec.steps), "use the `inline` runner to see all lines")

    def show(attempt: AttemptId, output: str, *, has_ended: bool) -> None:
        step = attempt.task.job.removeprefix(f"{driver.spec.name}.")
        printed.show(step, str(attempt), output, has_ended=has_ended)

    driver.start, driver.kill = executor.start, executor.kill
    driver.run_errand = functools.partial(
        auxiliary_tasks.run_all,
        executor,
        done,
        slots=worker.slots,
        max_attempts=driver.spec.max_attempts,
    )
    # This executor is idle only until the run has begun. Later fingerprints need their own process.
    if driver.spec.reuses:
        driver.fingerprint = functools.partial(auxiliary_tasks.run_single, executor, done)
    driver.handle(worker)
    driver.begin()
    driver.fingerprint = auxiliary_tasks.in_a_process
    while not driver.ended:
        event: events.Event
        try:
            outcome = done.get(timeout=_TICK_S)
            show(outcome.attempt, outcome.output, has_ended=True)
            preloading.tasks_had_pandas |= outcome.has_pandas
            if outcome.result and (wanted := executor.wanted_after(outcome.attempt)):
                # Do this before the outcome can open a stage whose tasks may be slow.
                driver.handle(msgspec.structs.replace(worker, prefetch=wanted))
                driver.handle(worker)
            event = _event(outcome)
        except Empty:
            for attempt, output in executor.printed().items():
                show(attempt, output, has_ended=False)
            idle.look([driver.run], executor.progress, time.monotonic())
            known = ((r.attempt, r.progress) for r in executor.progress if r.progress is not None)
            event = msgspec.structs.replace(worker, progress=tuple(known))
        driver.handle(event)


def _event(outcome: Outcome) -> events.Event:
    if outcome.result is not None:
        return events.AttemptSucceeded(outcome.attempt, WORKER, outcome.result)
    if outcome.is_returned:
        return events.AttemptReturned(outcome.attempt, WORKER)
    error = outcome.error
    if outcome.spent and outcome.usage:
        error = f"{error.rstrip()}\n{in_words(outcome.usage)}"
    if outcome.output and outcome.output[-200:] not in error:
        error += f"\nIt printed:\n{outcome.output[-2000:]}"
    return events.AttemptFailed(
        outcome.attempt, WORKER, error, outcome.lost, is_final=outcome.is_final
    )
