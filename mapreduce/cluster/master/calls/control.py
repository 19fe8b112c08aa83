"""The calls of users that control what exists: kill, pause and remove jobs, drain workers."""

import msgspec

from dynamo.files.catalog import folders
from dynamo.keyfiles import Role
from dynamo.net.transport.access import caller
from mapreduce.cluster import records
from mapreduce.cluster.master.calls import queries
from mapreduce.cluster.records import JobRecord
from mapreduce.data.locations import paths_in_store
from mapreduce.engine.runs import lifecycle
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import RunEvent
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import JobState, TaskId
from mapreduce.engine.scheduling.tasknames import parse_task
from mapreduce.errors import JobError
from mapreduce.features.reuse.cluster.eviction import Cleared


class Control(queries.Queries):
    """The part of `ClientService` for jobs that exist."""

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

    def _own(self, name: str) -> JobRecord:
        """The record of a job that the caller wants to change. Raises `NotPermitted` if it is not
        the caller's."""
        record = self._known(name)
        who = caller.get()
        if record.owner not in ("", who.name):
            who.require(Role.ADMIN, f"change the job {name} of {record.owner}")
        return record

    def _checked_running(self, name: str) -> JobRecord:
        record = self._own(name)
        if record.state is not JobState.RUNNING:
            raise JobError(f"job {name!r} is not running, it is {record.state.value}")
        return record

    def _check_rules(self, person: str, output: str, adding: bool = True) -> None:
        """Raise if `person` may not change `output`. The master could: it has the servers' key."""
        if person and (paths := paths_in_store(output)):
            self._blocking(folders.check_for, self._store, person, paths, adding)

    def _await_idle(self, name: str) -> None:
        """Wait until the end of the job's latest run is stored, and no other call creates, replaces
        or removes the job."""
        while name in self._reserved or self._is_closing(name):
            self._wait_a_moment()

    def _is_closing(self, name: str) -> bool:
        run = self._tracker.run(self._records[name].run) if name in self._records else None
        return bool(run and run.end and not run.is_closed)

    def _await_decision(self, run: Run) -> None:
        """If this master has just ended the run, wait until the others have agreed."""
        while run.ending and not run.end:
            self._dispatcher.run_ended.wait(queries.POLL_S)
            self._dispatcher.check_term()
