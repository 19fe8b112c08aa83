"""The calls of users to the leading master. A call that raises has changed nothing. Called in the
hub; see `mapreduce.cluster.master.dispatcher`."""

import contextlib
import secrets
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple

import gevent
import msgspec

from dynamo.catalog import folders
from dynamo.errors import CorruptData, DynamoError
from dynamo.keyfiles import Role
from dynamo.net.transport.access import caller
from mapreduce import checks
from mapreduce.cluster import history, records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.calls import replacement
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.run_driver import RunDriver
from mapreduce.cluster.master.stored import runs
from mapreduce.cluster.messages import HOLD_S
from mapreduce.cluster.records import JobRecord
from mapreduce.data.locations import is_url, paths_in_store
from mapreduce.errors import JobError
from mapreduce.jobs import store_keys
from mapreduce.jobs.specs import JobSpec
from mapreduce.reuse import preview
from mapreduce.reuse.cluster.eviction import Cleared
from mapreduce.runs import lifecycle
from mapreduce.runs.procedures import carry_out
from mapreduce.runs.run import Run
from mapreduce.runs.tracker import RunEvent
from mapreduce.scheduling import events
from mapreduce.scheduling.events import JobState, TaskId
from mapreduce.scheduling.status import Scoreboard, WorkerStatus
from mapreduce.scheduling.tasknames import parse_task

POLL_S = 0.05
WORKERS_WAIT_S = 2.0
"""How long after the start of a term calls wait for workers: these have to find the new leader."""
SUMS_SHARE = 0.003
"""The part of this process's time in which the sums of one running job are computed for readers."""

login: ContextVar[str] = ContextVar("login", default="")
"""The login name that came with the job of the current call, in its greenlet."""


class Sums(NamedTuple):
    """The sums over the results of a run, which readers get until `valid_until` or the end of
    one of the subjobs that are `running`."""

    running: list[str]
    fields: dict[str, Any]
    valid_until: float


class NoWorker(DynamoError):
    """No worker is up; nothing has been changed."""


class ClientService:
    """The calls of users, for the dispatcher of one term. Their roles are in `master`.
    `sandboxed` says that all workers run tasks in a sandbox."""

    def __init__(self, dispatcher: Dispatcher, sandboxed: bool = False) -> None:
        self._sandboxed = sandboxed
        self._dispatcher = dispatcher
        self._store = dispatcher.store
        self._term = dispatcher.term
        self._records = dispatcher.records
        self._tracker = dispatcher.tracker
        self._scheduler = dispatcher.scheduler
        self._blocking = dispatcher.threads.call
        self._began_at = time.monotonic()
        self._reserved = dispatcher.reserved
        self._submitted: dict[str, str] = {}
        """The outputs of jobs that are being stored and started, by name."""
        self._arriving: set[str] = set()
        """The `JobSpec.submission` of each call that is creating a job."""
        self._sums: dict[str, Sums] = {}

    # Calls that change something -----------------------------------------------------------------

    def new_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job. Of the specification, name, inputs (a list of paths in the store) and output
        are needed. A job of one step may have the fields of its `StepSpec` there too. `code` is the
        text of the source file. With a `submission` the call can be repeated. `login` names the
        person whose share of the slots it uses, if the caller has no personal key."""
        return self._once(self._create, spec, code)

    def replace_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job, as `new_job` does, in the place of the one of the same name, if there is
        one. If the new job is not valid, or the old one is running, the old one stays as it is. The
        output of the old job stays until the new one commits to the same folder."""
        return self._once(self._replace, spec, code)

    def submit_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job, as `new_job` does, and start it. If it can't start, nothing is stored.
        Checks and planning run in parallel."""
        return self._once(self._submit, spec, code)

    def _once(
        self, create: Callable[[JobSpec, bytes], JobRecord], spec: JobSpec, code: bytes
    ) -> JobRecord:
        """Create a job, unless an earlier call with the same `submission` has done that."""
        if not spec.submission:
            return create(spec, code)
        while spec.submission in self._arriving:
            gevent.sleep(POLL_S)
            self._dispatcher.check_term()
        self._arriving.add(spec.submission)
        try:
            return self.record(spec.name) if self._was_created(spec) else create(spec, code)
        finally:
            self._arriving.remove(spec.submission)

    def _was_created(self, spec: JobSpec) -> bool:
        self._await_idle(spec.name)
        if not self._dispatcher.knows_all_jobs:
            self._dispatcher.find(spec.name)
        if spec.name in self._records:
            with contextlib.suppress(CorruptData):  # such a job can still be replaced
                stored, _ = self._blocking(records.read_spec, self._store, spec.name)
                return bool(stored.submission == spec.submission)
        return False

    def _create(self, spec: JobSpec, code: bytes) -> JobRecord:
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        with self._new(spec.name), self._dispatcher.vault.sealed(spec) as spec:
            spec = self._blocking(records.check, self._store, spec, code)
            record = self._blocking(
                records.create, self._store, spec, code, self._term, login.get()
            )
            self._records[spec.name] = record
        return record

    def _replace(self, spec: JobSpec, code: bytes) -> JobRecord:
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        name = spec.name
        self._dispatcher.find(name)
        self._await_idle(name)
        if name not in self._records:
            return self._create(spec, code)
        old = self._own(name)
        replacement.check_replaceable(old)
        with self._dispatcher.reserving(name), self._dispatcher.vault.sealed(spec) as spec:
            self._blocking(records.recover_output, self._store, old)
            spec = self._blocking(records.check, self._store, spec, code, old)
            arguments = old, spec, code, self._term, login.get()
            record = self._blocking(replacement.replace, self._store, *arguments)
            self._records[name] = record
        return record

    def _submit(self, spec: JobSpec, code: bytes) -> JobRecord:
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        self.await_workers([])
        self._check_workers()
        self._check_needs(spec)
        run_id = _run_id(spec.name)
        with (
            self._new(spec.name),
            self._writing_to(spec),
            self._dispatcher.vault.sealed(spec) as spec,
        ):
            arguments = spec, code, run_id, self._scheduler, self._dispatcher.knows_all_jobs
            run = self._blocking(runs.plan_new, self._store, *arguments)
            record = records.started(records.new(run.spec, login=login.get()), run_id, self._term)
            self._blocking(runs.save_new, self._store, run, code, record)
            self._records[spec.name] = record
        self._dispatcher.begin(run)
        return self.record(spec.name)

    def _new(self, name: str) -> contextlib.AbstractContextManager[None]:
        """Reserve the name of a new job during the block."""
        if name in self._records or name in self._reserved:
            raise records.name_taken(name)
        for other in self._records.values():
            if other.run and store_keys.is_within(name, other.run):  # it could replace its code
                raise JobError(f"{other.run!r} is a run of job {other.name!r}: choose another name")
        return self._dispatcher.reserving(name)

    def _check_paths(self, record: JobRecord) -> None:
        """Refuse URLs if tasks are sandboxed. The master has no sandbox: it would look at its own
        files and its network for the caller, and its errors would tell what is there."""
        if self._sandboxed and (urls := list(filter(is_url, (*record.inputs, record.output)))):
            raise JobError(
                f"tasks of this cluster run in a sandbox and can't reach the URL {urls[0]!r}: use "
                "paths in the store, and copy files with `dynamo put` and `dynamo get`"
            )

    def _check_rules(self, person: str, output: str, adding: bool = True) -> None:
        """Raise if `person` may not change `output`. The master could: it has the servers' key."""
        if person and (paths := paths_in_store(output)):
            self._blocking(folders.check_for, self._store, person, paths, adding)

    @contextlib.contextmanager
    def _writing_to(self, spec: JobSpec) -> Iterator[None]:
        """Reserve the output of a job during the block, until its record has it."""
        self._check_output(spec.output)
        self._submitted[spec.name] = spec.output
        try:
            yield
        finally:
            del self._submitted[spec.name]

    def _check_output(self, output: str) -> None:
        """Raise `JobError` if a running job writes to the same folder, or to one in it or around
        it. The files of both would be mixed, as each only finds that the folder is empty before."""
        outputs = dict(self._submitted)
        for record in self._records.values():
            if record.state is JobState.RUNNING:
                outputs[record.name] = record.output
        path = output.rstrip("/") + "/"
        for name, other in outputs.items():
            other_path = other.rstrip("/") + "/"
            if path.startswith(other_path) or other_path.startswith(path):
                raise JobError(
                    f"job {name!r} is running and writes to {other!r}: name another output than "
                    f"{output!r}, or wait for the end of that job"
                )

    def run_job(self, name: str) -> JobRecord:
        """Start a job that is new, failed or killed."""
        return self.run_job_with(name, [])

    def run_job_with(self, name: str, reuse_options: list[str]) -> JobRecord:
        """Like `run_job`, with options for this run: "reuse", "reuse_despite_changes" or
        "reuse_check"."""
        self.await_workers([])
        self._await_idle(name)
        before = self._own(name)
        self._check_startable(before)
        self._check_paths(before)
        self._check_output(before.output)
        run_id = _run_id(name)
        self._records[name] = records.started(before, run_id, self._term, reuse_options)
        try:
            self._check_rules(before.owner or caller.get().name, before.output)
            spec, _ = self._blocking(records.read_spec, self._store, name)
            self._check_needs(self._dispatcher.vault.opened(spec))
            run = self._blocking(
                runs.plan, self._store, before, run_id, self._scheduler, self._term, reuse_options
            )
            if not self._dispatcher.save(name):
                raise JobError(f"job {name!r} was removed meanwhile")
        except BaseException:
            self._records[name] = before
            raise
        self._dispatcher.begin(run)
        self._await_decision(run)
        return self.record(name)

    def kill_job(self, name: str) -> JobRecord:
        """Stop a running job: its processes end within two seconds."""
        return self._kill(name, lifecycle.Kill())

    def interrupt_job(self, name: str) -> JobRecord:
        """Like `kill_job`, but the job keeps its finished work as if it had failed."""
        return self._kill(name, lifecycle.Kill(interrupted=True))

    def _kill(self, name: str, kill: lifecycle.Kill) -> JobRecord:
        record = msgspec.structs.replace(self._checked_running(name), kill_wanted=True)
        self._records[name] = record
        if run := self._tracker.run(record.run):  # else it is being planned, and is killed then
            self._dispatcher.handle(RunEvent(run, kill))
            if run.ending:
                self._await_decision(run)
            else:  # it is being committed
                self._dispatcher.save(name)
        return self.record(name)

    def kill_task(self, name: str, task: str) -> JobRecord:
        """Stop the running attempts of a task, such as "map-00003", or "2/map-00003" of the second
        step. The task starts again, and this does not count as a failure."""
        wanted = parse_task(task)
        run = self._tracker.run(self._checked_running(name).run)
        running = {subjob.step: subjob.name for subjob in run.running()} if run else {}
        if not running:
            raise JobError(f"no task of job {name!r} is running yet")
        step = wanted.step if "/" in task else min(running)
        if step not in running:
            raise JobError(
                f"{task!r} belongs to step {step + 1}; job {name!r} is running step "
                + " and ".join(str(step + 1) for step in running)
            )
        id = TaskId(running[step], wanted.kind, wanted.number)
        if not any(one.attempt.task == id for one in self._scheduler.running(id.job)):
            raise JobError(f"{id} of job {name!r} is not running; `mapreduce status` shows what is")
        self._dispatcher.handle(events.TaskKilled(id))
        return self.record(name)

    def pause_job(self, name: str) -> JobRecord:
        """Start no further tasks of a running job. Running tasks continue."""
        return self._set_paused(name, True)

    def resume_job(self, name: str) -> JobRecord:
        """Resume a paused job."""
        if not self._checked_running(name).paused:
            raise JobError(f"job {name!r} is not paused")
        return self._set_paused(name, False)

    def _set_paused(self, name: str, paused: bool) -> JobRecord:
        record = self._checked_running(name)
        self._records[name] = msgspec.structs.replace(record, paused=paused)
        if run := self._tracker.run(record.run):  # else it starts as its record says
            self._dispatcher.handle(RunEvent(run, lifecycle.Pause(paused)))
        self._dispatcher.save(name)
        return self.record(name)

    def remove_job(self, name: str, with_output: bool) -> None:
        """Delete everything stored about a job that is not running: its record, specification,
        code, side files, plans, logs and history, and optionally its output."""
        self._await_idle(name)
        record = self._own(name)
        if record.state is JobState.RUNNING:
            raise JobError(f"job {name!r} is running; `mapreduce kill_job {name}` ends it")
        with self._dispatcher.reserving(name):
            del self._records[name]
            try:
                if with_output:
                    self._check_rules(caller.get().name, record.output, adding=False)
                self._blocking(records.remove, self._store, record, with_output)
            except BaseException:
                self._records[name] = record
                raise

    def clear_cache(self, patterns: list[str], all_users: bool) -> Cleared:
        """Remove the finished work of the caller's jobs whose names match one of the `patterns`,
        unless a running job uses it. `all_users` is for administrators."""
        who = caller.get()
        if all_users:
            who.require(Role.ADMIN, "clear the cache of other people")
        return self._dispatcher.cache_keeper.clear(patterns, None if all_users else who.name)

    def drain_worker(self, name: str, draining: bool) -> None:
        """Stop or resume assigning tasks to a worker."""
        if name not in {worker.name for worker in self.await_workers([name])}:
            raise JobError(f"no worker {name!r} is alive; `mapreduce status` lists those that are")
        self._dispatcher.mailbox(name).drain(draining)

    def await_workers(self, names: list[str]) -> list[WorkerStatus]:
        """The workers that are up. At the start of a term, waits up to `WORKERS_WAIT_S` until all
        of `names` have reported, or any worker if there are no names."""
        until = self._began_at + WORKERS_WAIT_S
        while time.monotonic() < until:
            alive = {worker.name for worker in self.workers()}
            if alive and alive.issuperset(names):
                break
            gevent.sleep(POLL_S)
            self._dispatcher.check_term()  # else the workers report to the next term
        return self.workers()

    def _await_idle(self, name: str) -> None:
        """Wait until the end of the job's latest run is stored, and no other call creates, replaces
        or removes the job."""
        while name in self._reserved or self._is_closing(name):
            gevent.sleep(POLL_S)
            self._dispatcher.check_term()

    def _is_closing(self, name: str) -> bool:
        run = self._tracker.run(self._records[name].run) if name in self._records else None
        return bool(run and run.end and not run.is_closed)

    def _await_decision(self, run: Run) -> None:
        """If this master has just ended the run, wait until the others have agreed."""
        while run.ending and not run.end:
            self._dispatcher.run_ended.wait(POLL_S)
            self._dispatcher.check_term()

    # Read-only calls -----------------------------------------------------------------------------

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
        known, running = self._sums.get(run.spec.name), [one.name for one in run.running()]
        if known and known.running == running and time.monotonic() < known.valid_until:
            return known.fields
        began_s = time.thread_time()
        fields = live_record.summed(run)
        valid_s = (time.thread_time() - began_s) / SUMS_SHARE
        self._sums[run.spec.name] = Sums(running, fields, time.monotonic() + valid_s)
        return fields

    def await_job(self, name: str, at_most_s: float) -> JobRecord:
        """The record of one job as soon as it has ended, or after `at_most_s` or half a second,
        whichever is shorter."""
        deadline = time.monotonic() + min(HOLD_S, at_most_s)
        while self._known(name).state is JobState.RUNNING:
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                break
            self._dispatcher.run_ended.wait(left_s)
        return self.job_status(name)

    def jobs(self) -> list[JobRecord]:
        """The records of all jobs, the oldest first."""
        oldest_first = sorted(self._records.values(), key=lambda r: (r.created_at, r.name))
        return [self.job_status(record.name) for record in oldest_first]

    def history(self, name: str) -> list[JobRecord]:
        """The records of a job's runs that have ended, the newest first. The times of their tasks
        are in the store: see `mapreduce.jobs.store_keys`."""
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
        return self._blocking(records.describe_output, self._store, record.output)

    def cache_usage(self) -> dict[str, Any]:
        """The limits of the cache, and what each job has in it."""
        return self._dispatcher.cache_keeper.usage()

    def preview_job(self, spec: JobSpec, code: bytes) -> dict[str, list[str]]:
        """What a job would reuse and run, as "lines". A worker loads its code."""
        self._check_paths(records.new(spec))
        with self._dispatcher.vault.sealed(spec, replaces=False) as spec:
            return self._preview(self._blocking(records.complete, spec, code), code)

    def preview_run(self, name: str, reuse_options: list[str]) -> dict[str, list[str]]:
        """Like `preview_job`, for what `run_job_with` would do."""
        self._check_paths(self._own(name))
        spec, code = self._blocking(records.read_spec, self._store, name)
        return self._preview(records.with_reuse(spec, reuse_options), code)

    def _preview(self, spec: JobSpec, code: bytes) -> dict[str, list[str]]:
        self.await_workers([])
        self._check_workers()
        self._check_needs(spec)
        run = runs.new_run(_run_id(spec.name), spec, code, self._scheduler)
        run.code = code  # of any size, as the store has no copy for this run
        driver = RunDriver(self._dispatcher, run, is_dry=True)
        return {"lines": carry_out(preview.preview(run), driver.perform)}

    def workers(self) -> list[WorkerStatus]:
        """The workers that are up."""
        return list(map(self._with_versions, self._scheduler.workers()))

    def scoreboard(self) -> Scoreboard:
        """All workers that have reported to this leader: what they run, the time of their last
        report, their strikes."""
        board = self._scheduler.scoreboard()
        workers, gone = (list(map(self._with_versions, one)) for one in (board.workers, board.gone))
        return msgspec.structs.replace(board, workers=workers, gone=gone)

    def _with_versions(self, worker: WorkerStatus) -> WorkerStatus:
        if mailbox := self._dispatcher.mailboxes.get(worker.name):
            return msgspec.structs.replace(worker, python=mailbox.python, version=mailbox.version)
        return worker

    def _known(self, name: str) -> JobRecord:
        self._dispatcher.find(name)
        if name not in self._records:
            raise JobError(f"no job {name!r}; `mapreduce jobs` lists all jobs")
        return self._records[name]

    def _own(self, name: str) -> JobRecord:
        """The record of a job that the caller wants to change. Raises `NotPermitted` if it is not
        the caller's."""
        record, who = self._known(name), caller.get()
        if record.owner not in ("", who.name):
            who.require(Role.ADMIN, f"change the job {name} of {record.owner}")
        return record

    def _checked_running(self, name: str) -> JobRecord:
        record = self._own(name)
        if record.state is not JobState.RUNNING:
            raise JobError(f"job {name!r} is not running, it is {record.state.value}")
        return record

    def _check_startable(self, record: JobRecord) -> None:
        if record.state is JobState.RUNNING:
            raise JobError(f"job {record.name!r} is running already; see `mapreduce status`")
        if record.state is JobState.SUCCEEDED:
            raise JobError(
                f"job {record.name!r} has succeeded, its output is {record.output!r}; to run it "
                f"again, replace it with `mapreduce run_job {record.name} --update`, or create a "
                "job with another name and output"
            )
        self._check_workers()

    def _check_workers(self) -> None:
        if not self.workers():
            raise NoWorker("no worker is alive; start one with `mapreduce up`")

    def _check_needs(self, spec: JobSpec) -> None:
        """Raise `JobError` if no worker that is up can run the tasks of a step."""
        pythons = {worker.python for worker in self.workers()}
        if any(step.request for step in spec.steps) or not checks.can_load(spec, pythons):
            # At the start of a term, not all workers have reported.
            gevent.sleep(max(0.0, self._began_at + WORKERS_WAIT_S - time.monotonic()))
            self._check_workers()
            checks.check_python(spec, {worker.python for worker in self.workers()})
            capacities = {worker.name: worker.capacity for worker in self.workers()}
            checks.check_requests(
                spec, capacities, "start a larger worker (docs/guides/resources.md)"
            )


def _run_id(job: str) -> str:
    return f"{job}-{secrets.token_hex(4)}"
