"""The calls with which users create and start jobs on the leading master.

The other user calls are in `control` and `queries`. A call that raises has changed nothing.
All calls run in gevent's event loop; see `mapreduce.cluster.master.dispatcher`.
"""

import contextlib
import functools
import secrets
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar

import gevent
import msgspec

from dynamo.errors import CorruptData, DynamoError
from dynamo.net.transport.access import caller
from mapreduce.cluster import records, url_passwords
from mapreduce.cluster.master.calls import replacement
from mapreduce.cluster.master.calls.control import Control
from mapreduce.cluster.master.calls.queries import WORKERS_WAIT_S
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.run_driver import RunDriver
from mapreduce.cluster.master.stored import runs
from mapreduce.cluster.records import JobRecord
from mapreduce.data.inputs import url_variables
from mapreduce.data.locations import is_url
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.runs.procedures import carry_out
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError
from mapreduce.features.checks import (
    can_load,
    check_key_overlap,
    check_python,
    check_requests,
    request_warnings,
)
from mapreduce.features.rate_limits import schedule
from mapreduce.features.reuse import preview

login: ContextVar[str] = ContextVar("login", default="")
"""The login name that the client sent with the current call. Each greenlet has its own value."""


class NoWorker(DynamoError):
    """No worker is up; nothing has been changed."""


class ClientService(Control):
    """Answers users' calls during one leader term.

    `server.CALLS_OF_USERS` lists the role that each call needs. `sandboxed` means that all
    workers run tasks in a sandbox.
    """

    def __init__(self, dispatcher: Dispatcher, sandboxed: bool = False) -> None:
        super().__init__(dispatcher)
        self._sandboxed = sandboxed
        self._submitted: dict[str, JobSpec] = {}
        """The jobs that are being stored and started, by name."""
        self._arriving: set[str] = set()
        """The `JobSpec.submission` of each call that is creating a job."""
        self._turns = schedule.after_takeover()

    def reserve_turns(self, name: str, interval_s: float, count: int) -> float:
        """Reserve turns of a program's rate limit. See `schedule.Reserve`."""
        return self._turns.reserve(name, interval_s, count)

    def new_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job without starting it.

        Args:
            spec: The job. `name`, `inputs` (a list of paths in the store) and `output` are
                required. Over zerorpc this is a dict, which for a job of one step may also have
                the `StepSpec` fields. A `submission` token makes the call safe to repeat. `login`
                names the user whose share of slots the job uses, if there is no personal key.
            code: The contents of the job's source file.
        """
        return self._once(self._create, spec, code)

    def replace_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job as `new_job` does, replacing any job of the same name.

        If the new job is invalid or the old job is running, nothing changes. The old output is
        kept until the new job commits to the same folder.
        """
        return self._once(self._replace, spec, code)

    def submit_job(self, spec: JobSpec, code: bytes) -> JobRecord:
        """Store a job as `new_job` does, and start it. If it can't start, nothing is stored."""
        return self._once(self._submit, spec, code)

    def resubmit_job(self, spec: JobSpec, code: bytes, reuse_options: list[str]) -> JobRecord:
        """Store a job as `replace_job` does, and start it. If it can't start, nothing is replaced.

        `reuse_options` are as for `run_job_with`. They apply only if there is a job to replace.
        """
        return self._once(functools.partial(self._resubmit, reuse_options), spec, code)

    def _once(
        self, create: Callable[[JobSpec, bytes], JobRecord], spec: JobSpec, code: bytes
    ) -> JobRecord:
        """Create a job, unless an earlier call with the same `submission` has done that."""
        if not spec.submission:
            return create(spec, code)
        while spec.submission in self._arriving:
            self._wait_a_moment()
        self._arriving.add(spec.submission)
        try:
            return self.record(spec.name) if self._was_created(spec) else create(spec, code)
        finally:
            self._arriving.remove(spec.submission)

    def _was_created(self, spec: JobSpec) -> bool:
        while spec.name in self._reserved:
            self._wait_a_moment()
        if not self._dispatcher.knows_all_jobs:
            self._dispatcher.find(spec.name)
        if spec.name in self._records:
            with contextlib.suppress(CorruptData):  # a job that lost its spec must be replaceable
                stored, _ = self._blocking(records.read_spec, self._store, spec.name)
                return bool(stored.submission == spec.submission)
        return False

    def _create(self, spec: JobSpec, code: bytes) -> JobRecord:
        url_passwords.check(spec)
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        with self._new(spec.name), self._sealed(spec) as spec:
            spec = self._blocking(records.check, self._store, spec, code)
            record = self._blocking(
                records.create, self._store, spec, code, self._term, login.get()
            )
            self._records[spec.name] = record
        return record

    def _replace(self, spec: JobSpec, code: bytes) -> JobRecord:
        url_passwords.check(spec)
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        name = spec.name
        self._dispatcher.find(name)
        self._await_idle(name)
        if name not in self._records:
            return self._create(spec, code)
        old = self._owned_record(name)
        replacement.check_replaceable(old)
        with self._dispatcher.reserving(name), self._sealed(spec) as spec:
            self._blocking(records.recover_output, self._store, old)
            spec = self._blocking(records.check, self._store, spec, code, old)
            record = self._replacing_record(old, spec)
            self._blocking(replacement.replace, self._store, old, record, spec, code)
            self._records[name] = record
        return record

    def _resubmit(self, reuse_options: list[str], spec: JobSpec, code: bytes) -> JobRecord:
        self._check_submission(spec)
        name = spec.name
        self._dispatcher.find(name)
        self._await_idle(name)
        if name not in self._records:
            return self._submit(spec, code)
        old = self._owned_record(name)
        replacement.check_replaceable(old)
        with (
            self._dispatcher.reserving(name),
            self._writing_to(spec),
            self._sealed(spec) as spec,
        ):
            self._blocking(records.recover_output, self._store, old)
            spec = self._blocking(records.complete, spec, code)
            record = self._replacing_record(old, spec)
            record = records.started(record, _run_id(name), self._term, reuse_options)
            run_spec = records.with_reuse(spec, reuse_options)
            run = runs.new_run(record.run, run_spec, code, self._scheduler)
            run.replaces_output = record.replaces_output
            self._blocking(runs.prepare, self._store, run, code, self._term)
            self._blocking(replacement.replace, self._store, old, record, spec, code)
            self._records[name] = record
        self._begin(run)
        return self.record(name)

    @contextlib.contextmanager
    def _sealed(self, spec: JobSpec) -> Iterator[JobSpec]:
        """Hide the job's variables as `Vault.sealed` does, but let its inputs' URLs use them."""
        vault = self._dispatcher.vault
        with vault.sealed(spec) as sealed, url_variables.using_env(vault.opened(sealed).env):
            yield sealed

    def _replacing_record(self, old: JobRecord, spec: JobSpec) -> JobRecord:
        arguments = old, spec, self._term, login.get()
        return self._blocking(replacement.new_record, self._store, *arguments)

    def _check_submission(self, spec: JobSpec) -> None:
        url_passwords.check(spec)
        self._check_paths(records.new(spec))
        self._check_rules(spec.owner, spec.output)
        self.await_workers([])
        self._check_workers()
        self._check_needs(spec)

    def _submit(self, spec: JobSpec, code: bytes) -> JobRecord:
        self._check_submission(spec)
        run_id = _run_id(spec.name)
        with (
            self._new(spec.name),
            self._writing_to(spec),
            self._sealed(spec) as spec,
        ):
            arguments = spec, code, run_id, self._scheduler, self._dispatcher.knows_all_jobs
            run = self._blocking(runs.plan_new, self._store, *arguments)
            record = records.started(records.new(run.spec, login=login.get()), run_id, self._term)
            record = msgspec.structs.replace(record, is_attached=spec.is_attached)
            self._blocking(runs.save_new, self._store, run, code, record)
            self._records[spec.name] = record
        self._begin(run)
        return self.record(spec.name)

    def _begin(self, run: Run) -> None:
        if any(step.request for step in run.spec.steps):
            warnings = request_warnings(run.spec, {w.name: w.capacity for w in self.workers()})
            run.driver_notes += [Note(topic="warning", text=text) for text in warnings]
        self._dispatcher.begin(run)

    def _new(self, name: str) -> contextlib.AbstractContextManager[None]:
        """Reserve the name of a new job during the block."""
        if name in self._records or name in self._reserved:
            raise records.name_taken(name)
        # A job named like another job's run could overwrite that run's stored code.
        if other := self._records.colliding_with(name):
            raise JobError(f"{other.run!r} is a run of job {other.name!r}: choose another name")
        return self._dispatcher.reserving(name)

    def _check_paths(self, record: JobRecord) -> None:
        """Refuse input and output URLs if tasks are sandboxed.

        The master is not sandboxed. It would open the URLs on the caller's behalf, and its error
        messages would reveal what is on its disk and its network.
        """
        if self._sandboxed and (urls := list(filter(is_url, (*record.inputs, record.output)))):
            raise JobError(
                f"tasks of this cluster run in a sandbox and can't reach the URL {urls[0]!r}: use "
                "paths in the store, and copy files with `dynamo put` and `dynamo get`"
            )

    @contextlib.contextmanager
    def _writing_to(self, spec: JobSpec) -> Iterator[None]:
        """Reserve a new job's output folder during the block, until the job has a record."""
        self._check_output(spec)
        self._submitted[spec.name] = spec
        try:
            yield
        finally:
            del self._submitted[spec.name]

    def _check_output(self, job: JobSpec | JobRecord) -> None:
        """Raise `JobError` if a running job writes to the same folder, a parent or a subfolder.

        Their files would be mixed, because each job only checks beforehand that its folder is
        empty. Several jobs may update the same table, though.
        """
        running = self._records.in_state(JobState.RUNNING)
        writers: list[JobSpec | JobRecord] = [*self._submitted.values(), *running]
        path = job.output.rstrip("/") + "/"
        for other in writers:
            other_path = other.output.rstrip("/") + "/"
            if path == other_path and job.updates_table and other.updates_table:
                continue
            if path.startswith(other_path) or other_path.startswith(path):
                raise JobError(
                    f"job {other.name!r} is running and writes to {other.output!r}: choose an "
                    f"output other than {job.output!r}, or wait until that job has ended"
                )

    def run_job(self, name: str) -> JobRecord:
        """Start a job that is new, failed or killed."""
        return self.run_job_with(name, [])

    def run_job_with(self, name: str, reuse_options: list[str]) -> JobRecord:
        """Start a job as `run_job` does, with extra options for this run only.

        The options can be "reuse", "reuse_despite_changes" and "reuse_check".
        """
        self.await_workers([])
        self._await_idle(name)
        before = self._owned_record(name)
        self._check_startable(before)
        self._check_paths(before)
        self._check_output(before)
        run_id = _run_id(name)
        self._records[name] = records.started(before, run_id, self._term, reuse_options)
        try:
            self._check_rules(before.owner or caller.get().name, before.output)
            spec, _ = self._blocking(records.read_spec, self._store, name)
            spec = self._dispatcher.vault.opened(spec)
            self._check_needs(spec)
            arguments = before, run_id, self._scheduler, self._term, reuse_options
            with url_variables.using_env(spec.env):
                run = self._blocking(runs.plan, self._store, *arguments)
            if not self._dispatcher.save(name):
                raise JobError(f"job {name!r} was removed meanwhile")
        except BaseException:
            self._records[name] = before
            raise
        self._begin(run)
        self._await_decision(run)
        return self.record(name)

    def preview_job(self, spec: JobSpec, code: bytes) -> dict[str, list[str]]:
        """Describe what a job would reuse and run, as {"lines": [...]}. A worker loads its code."""
        url_passwords.check(spec)
        self._check_paths(records.new(spec))
        with self._dispatcher.vault.sealed(spec, replaces=False) as spec:
            return self._preview(self._blocking(records.complete, spec, code), code)

    def preview_run(self, name: str, reuse_options: list[str]) -> dict[str, list[str]]:
        """Describe what `run_job_with` would reuse and run, in the form of `preview_job`."""
        self._check_paths(self._owned_record(name))
        spec, code = self._blocking(records.read_spec, self._store, name)
        check_key_overlap(spec)
        return self._preview(records.with_reuse(spec, reuse_options), code)

    def _preview(self, spec: JobSpec, code: bytes) -> dict[str, list[str]]:
        self.await_workers([])
        self._check_workers()
        self._check_needs(spec)
        run = runs.new_run(_run_id(spec.name), spec, code, self._scheduler)
        run.code = code  # send even large code with the task, because a preview stores no copy
        driver = RunDriver(self._dispatcher, run, is_dry=True)
        return {"lines": carry_out(preview.preview(run), driver.perform)}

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
        if any(step.request for step in spec.steps) or not can_load(spec, pythons):
            # Early in a term, wait until all workers have had time to report.
            gevent.sleep(max(0.0, self._began_at + WORKERS_WAIT_S - time.monotonic()))
            self._check_workers()
            check_python(spec, {worker.python for worker in self.workers()})
            capacities = {worker.name: worker.capacity for worker in self.workers()}
            check_requests(spec, capacities, "start a larger worker (docs/guides/resources.md)")


def _run_id(job: str) -> str:
    return f"{job}-{secrets.token_hex(4)}"
