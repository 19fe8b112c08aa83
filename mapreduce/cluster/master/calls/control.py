"""The calls with which users kill, pause and remove jobs, and drain workers."""

import time

import msgspec

from dynamo.errors import DynamoError
from dynamo.files.catalog import folders
from dynamo.keyfiles import Role
from dynamo.net.transport.access import caller
from mapreduce.cluster import records
from mapreduce.cluster.master.calls import queries
from mapreduce.cluster.master.stored import restarts
from mapreduce.cluster.records import JobRecord
from mapreduce.data.locations import paths_in_store
from mapreduce.engine.runs import lifecycle
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import RunEvent
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import JobState, TaskId
from mapreduce.engine.scheduling.tasknames import parse_task
from mapreduce.engine.store_outages import is_full
from mapreduce.errors import JobError
from mapreduce.features.report.record import describes_run
from mapreduce.features.reuse.cluster.eviction import Cleared

_NOT_RUNNING = {
    JobState.NEW: "is new",
    JobState.SUCCEEDED: "has succeeded",
    JobState.FAILED: "has failed",
    JobState.KILLED: "was killed",
}


class Control(queries.Queries):
    """The `ClientService` calls that change existing jobs, workers and the reuse cache."""

    def kill_job(self, name: str) -> JobRecord:
        """Stop a running job: its processes end within two seconds."""
        return self._kill(name, lifecycle.Kill())

    def interrupt_job(self, name: str) -> JobRecord:
        """Kill a job, but keep its finished work for reuse as if it had failed."""
        return self._kill(name, lifecycle.Kill(interrupted=True))

    def interrupt_run(self, name: str, run: str) -> JobRecord:
        """Call `interrupt_job` if the job's run `run` is in progress, and return the job's record.

        If that run has ended, nothing changes, so a later run of the same name is never killed.
        """
        record = self._existing_record(name)
        if describes_run(record, run) and record.state is JobState.RUNNING:
            return self.interrupt_job(name)
        return self.record(name)

    def _kill(self, name: str, kill: lifecycle.Kill) -> JobRecord:
        record = msgspec.structs.replace(self._checked_running(name), kill_wanted=True)
        self._records[name] = record
        # A run that is still being planned is not tracked yet, and sees `kill_wanted` later.
        if run := self._tracker.run(record.run):
            self._dispatcher.handle(RunEvent(run, kill))
            if run.ending:
                self._await_decision(run)
            else:  # the run is committing, so only store the kill request
                self._save_kill(name)
        elif record.restarted_runs or restarts.is_of_other_release(record):
            self._save_kill(name)  # the record is stored as running while the job starts again
        return self.record(name)

    def _save_kill(self, name: str) -> None:
        try:
            self._dispatcher.save(name)
        except DynamoError as error:
            # On a full store the commit gives up at its next put, and the masters record that.
            if not is_full(error):
                raise

    def kill_task(self, name: str, task: str) -> JobRecord:
        """Stop a task's running attempts. The task starts again, and no failure is counted.

        `task` is a name such as "map-00003", or "2/map-00003" for the second step.
        """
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
        if not any(status.attempt.task == id for status in self._scheduler.running(id.job)):
            raise JobError(
                f"{id} of job {name!r} is not running; `mapreduce status` shows the running tasks"
            )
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
        """Pause or resume a job, or raise and leave the job as it was.

        This succeeds on a full store, because a user may pause a job in order to free space.
        """
        before = self._checked_running(name)
        self._apply_pause(before, paused)
        try:
            self._dispatcher.save(name)
        except DynamoError as error:
            # Even a failed put may have reached a replica, so the record is saved in both cases.
            self._dispatcher.save_later(name)
            if not is_full(error):
                record = self._records.get(name)
                if record and record.run == before.run and not record.state.ended:
                    self._apply_pause(record, before.paused)
                raise
        return self.record(name)

    def _apply_pause(self, record: JobRecord, paused: bool) -> None:
        self._records[record.name] = msgspec.structs.replace(record, paused=paused)
        # A run that is still being planned is not tracked yet, and reads `paused` later.
        if run := self._tracker.run(record.run):
            self._dispatcher.handle(RunEvent(run, lifecycle.Pause(paused)))

    def remove_job(self, name: str, with_output: bool) -> str | None:
        """Delete a job that is not running, and optionally its output.

        This deletes its record, specification, code, side files, plans, logs and history. The
        result is a warning if the output was kept because it may not be the job's.
        """
        while name in self._reserved or ((run := self._run_of(name)) and run.is_cleaning_up):
            self._wait_a_moment()
        record = self._owned_record(name)
        if record.state is JobState.RUNNING:
            raise JobError(f"job {name!r} is running; `mapreduce kill_job {name}` ends it")
        with self._dispatcher.reserving(name):
            del self._records[name]
            try:
                if with_output:
                    self._check_rules(caller.get().name, record.output, adding=False)
                return self._blocking(records.remove, self._store, record, with_output)
            except BaseException:
                self._records[name] = record
                raise

    def clear_cache(self, patterns: list[str], all_users: bool) -> Cleared:
        """Remove the cached work of the caller's jobs whose names match any of `patterns`.

        Work that a running job uses is kept. Only administrators may set `all_users`.
        """
        who = caller.get()
        if all_users:
            who.require(Role.ADMIN, "clear the cache of other users")
        return self._dispatcher.cache_keeper.clear(patterns, None if all_users else who.name)

    def drain_worker(self, name: str, draining: bool) -> None:
        """Stop or resume assigning tasks to a worker."""
        if name not in {worker.name for worker in self.await_workers([name])}:
            raise JobError(f"no worker {name!r} is alive; `mapreduce status` lists those that are")
        self._dispatcher.mailbox(name).drain(draining)

    def _owned_record(self, name: str) -> JobRecord:
        """Return a job's record, or raise `NotPermitted` if the caller may not change the job."""
        record = self._existing_record(name)
        who = caller.get()
        if record.owner not in ("", who.name):
            who.require(Role.ADMIN, f"change the job {name} of {record.owner}")
        return record

    def _checked_running(self, name: str) -> JobRecord:
        record = self._owned_record(name)
        if record.state is not JobState.RUNNING:
            raise JobError(f"job {name!r} is not running, it {_NOT_RUNNING[record.state]}")
        return record

    def _check_rules(self, person: str, output: str, adding: bool = True) -> None:
        """Raise if the folder rules forbid the user `person` to change `output`.

        The store can't check this itself, because the master writes with the servers' key.
        """
        if person and (paths := paths_in_store(output)):
            self._blocking(folders.check_for, self._store, person, paths, adding)

    def _await_idle(self, name: str) -> None:
        """Wait while the job is being created, replaced, removed or cleaned up after a run.

        Raises `DynamoError` if the store keeps refusing the run's end. Otherwise the call could
        start or replace the job long after its caller has given up.
        """
        deadline = time.monotonic() + self._scheduler.policy.full_store_wait_s
        while (run := self._closing_run(name)) or name in self._reserved:
            if run and run.commit_waits_for and time.monotonic() > deadline:
                raise DynamoError(
                    f"job {name!r} can't be started or replaced until the end of its last run is "
                    f"stored, which waits for {run.commit_waits_for}; see `dynamo status`. If the "
                    f"store is full, `mapreduce rm {name}` frees what the job has kept"
                )
            self._wait_a_moment()

    def _closing_run(self, name: str) -> Run | None:
        run = self._run_of(name)
        return run if run and run.end and not run.is_closed else None

    def _run_of(self, name: str) -> Run | None:
        return self._tracker.run(self._records[name].run) if name in self._records else None

    def _await_decision(self, run: Run) -> None:
        """If this leader is ending the run, wait until the masters have agreed on that."""
        while run.ending and not run.end:
            self._dispatcher.run_ended.wait(queries.POLL_S)
            self._dispatcher.check_term()
