"""The JSON master as a state machine: `Master.handle(event, now) -> list[Action]`.

An event is a received message or a local event (`mapreduce.jsonwire.actions`). The
cluster's scheduler (`mapreduce.engine.scheduling`) assigns tasks and tracks live workers. It sees
each phase of a job (map, group, reduce) as a separate job, whose tasks may run anywhere. This
module runs one job at a time, starts each next phase, and implements the protocol.

- All tasks of a phase are assigned immediately and evenly, so a worker has an unlimited number of
  slots. There are no backups: no task is assigned to two live workers.
- A worker is dead if it misses more than `missed` heartbeats in a row, or accepts no connection for
  this time. It stays in the table, and its tasks go to other workers. Its later reports are
  ignored, as the tasks are no longer its own. If it sends heartbeats again, it receives new tasks,
  but a worker that refused connections must register again. A worker that registers with another
  worker's port replaces that worker, because both can't listen there.
- A status message does not name its task. It belongs to the worker's task with the same output
  files.
"""

import math
from collections import deque
from collections.abc import Sequence

import msgspec

from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler
from mapreduce.jsonwire import actions, messages
from mapreduce.jsonwire.tables import Job, KnownWorker, Phase

HEARTBEAT_S = 2.0
MISSED = 5
SLOTS = 1_000_000_000
"""The slots reported for each worker: unlimited in effect, because workers queue their tasks."""
SHUTDOWN_S = 1.0
"""How long the shutdown message to a worker is retried."""


class Master:
    """The state machine of the JSON master, which tracks all workers and jobs.

    >>> master = Master()
    >>> register = messages.Register(worker_host="127.0.0.1", worker_port=6001, worker_pid=7)
    >>> ack, report = master.handle(register, now=0.0)
    >>> ack.port, ack.message
    (6001, RegisterAck(worker_host='127.0.0.1', worker_port=6001, worker_pid=7))
    >>> master.workers[7].state.value
    'ready'
    """

    def __init__(self, heartbeat_s: float = HEARTBEAT_S, missed: int = MISSED) -> None:
        self.workers: dict[int, KnownWorker] = {}
        self.timeout_s = heartbeat_s * (missed + 1)
        """A worker is dead if it is silent or unreachable for this time."""
        policy = Policy(worker_timeout_s=self.timeout_s, order_timeout_s=math.inf)
        self._scheduler = Scheduler(policy)
        self._jobs = 0
        self._waiting: deque[Job] = deque()
        self._running: Job | None = None
        self._now = 0.0
        self._actions: list[actions.Action] = []

    def handle(self, event: actions.AnyEvent, now: float) -> list[actions.Action]:
        """Handle an event, and return the actions to perform. `now` must never decrease."""
        self._now = now
        self._actions = []
        match event:
            case actions.Tick():
                self._schedule(events.Tick())
            case messages.Heartbeat():
                self._heartbeat(event)
            case messages.Register():
                self._register(event)
            case messages.NewMasterJob():
                self._new_job(event)
            case messages.Status():
                self._status(event)
            case actions.Undelivered():
                self._undelivered(event)
            case actions.InputListed() | actions.FilesDone() | actions.FilesFailed():
                self._files(event)
            case messages.Shutdown():
                self._shut_down()
                return self._actions
            case _:
                self._report(f"ignored {type(event).__name__}, which is not a message for a master")
        self._start_next()
        return self._actions

    # Workers --------------------------------------------------------------------------------------

    def _register(self, message: messages.Register) -> None:
        host = message.worker_host
        port = message.worker_port
        pid = message.worker_pid
        for other in self._live_workers_at(host, port):
            if other.pid != pid:
                self._lose_worker(other, "is gone: another worker listens at its port")
        if pid in self.workers:  # a worker that registers again has dropped its earlier tasks
            self._schedule(events.WorkerLost(str(pid)))
        worker = self.workers.setdefault(pid, KnownWorker(pid, host, port))
        worker.host = host
        worker.port = port
        worker.unreachable = False
        self._send(worker, messages.RegisterAck(host, port, pid))
        self._report(f"{worker} has registered")
        self._mark_alive(worker)

    def _heartbeat(self, message: messages.Heartbeat) -> None:
        worker = self.workers.get(message.worker_pid)
        if worker and not worker.unreachable:
            if worker.dead:
                self._report(f"{worker} is back")
            self._mark_alive(worker)

    def _mark_alive(self, worker: KnownWorker) -> None:
        worker.dead = False
        self._schedule(events.WorkerReported(str(worker.pid), node="", slots=SLOTS))

    def _undelivered(self, event: actions.Undelivered) -> None:
        for worker in self._live_workers_at(event.host, event.port):
            self._lose_worker(worker, f"accepts no message: {event.error}")

    def _lose_worker(self, worker: KnownWorker, reason: str) -> None:
        worker.unreachable = True
        self._report(f"{worker} {reason}")
        self._schedule(events.WorkerLost(str(worker.pid)))

    def _live_workers_at(self, host: str, port: int) -> list[KnownWorker]:
        address = (host, port)
        return [w for w in self.workers.values() if not w.dead and (w.host, w.port) == address]

    def _mark_dead(self) -> None:
        """Mark each worker that the scheduler considers lost as dead."""
        live = {status.name for status in self._scheduler.workers()}
        for worker in self.workers.values():
            if not worker.dead and str(worker.pid) not in live:
                worker.dead = True
                self._report(f"{worker} is dead; its tasks go to other workers")
                if not self._live_workers_at(worker.host, worker.port):
                    self._actions.append(actions.Drop(worker.host, worker.port))

    @property
    def _live_workers(self) -> int:
        return sum(not worker.dead for worker in self.workers.values())

    # Jobs -----------------------------------------------------------------------------------------

    def _new_job(self, request: messages.NewMasterJob) -> None:
        job = Job(self._jobs, request)
        self._jobs += 1
        self._waiting.append(job)
        folders = [job.mapper_output, job.grouper_output, job.reducer_output]
        self._actions.append(actions.MakeFolders(folders))
        if self._running or not self._live_workers:
            reason = "another job runs" if self._live_workers else "there is no worker"
            self._report(f"{job.name} waits: {reason}")

    def _start_next(self) -> None:
        if self._waiting and not self._running and self._live_workers:
            job = self._running = self._waiting.popleft()
            job.began = self._now
            request = job.request
            executables = request.mapper_executable, request.reducer_executable
            self._actions.append(actions.ListInput(job.id, request.input_directory, executables))

    def _files(self, event: actions.InputListed | actions.FilesDone | actions.FilesFailed) -> None:
        """Advance or fail the running job after the master has listed, grouped or copied files."""
        job = self._running
        if not job or event.job != job.id:
            return
        match event, job.phase:
            case actions.FilesFailed(error=error), _:
                self._fail(job, error)
            case actions.InputListed(files=files, lacking=lacking), Phase.LIST:
                self._warn(job, lacking)
                self._start_phase(job, Phase.MAP, job.map_tasks(files))
            case actions.FilesDone(missing=missing), Phase.SPLIT:
                job.missing += missing
                self._start_phase(job, Phase.REDUCE, job.reduce_tasks())
            case actions.FilesDone(missing=missing, older=older), Phase.COPY:
                job.missing += missing
                self._done(job, older)

    def _warn(self, job: Job, lacking: tuple[str, ...]) -> None:
        """Warn about missing executables. The job still runs, because workers may find them."""
        for name in lacking:
            warning = f"{name!r} is neither an executable file here nor a program in PATH"
            self._report(f"{job.name}: {warning}; where it can't be run, its output is empty")

    def _start_phase(self, job: Job, phase: Phase, tasks: Sequence[messages.Task]) -> None:
        job.phase = phase
        job.tasks = tasks
        self._report(f"{job.name}: {phase}, {len(job.tasks)} tasks")
        map_nodes = ((),) * len(job.tasks)
        name = f"{job.name}/{phase}"
        self._schedule(events.JobStarted(name, map_nodes, (), backups=False))

    def _phase_done(self, job: Job) -> None:
        if job.phase is Phase.MAP:
            tasks = job.sort_tasks(job.outputs, max(1, self._live_workers))
            self._start_phase(job, Phase.GROUP, tasks)
        elif job.phase is Phase.GROUP:
            job.phase = Phase.SPLIT
            mapped = [file for task in job.tasks for file in task.input_files]
            self._actions.append(actions.Group(job.id, job.outputs, job.groups, job.folder, mapped))
        elif job.phase is Phase.REDUCE:
            job.phase = Phase.COPY
            folder = job.request.output_directory
            self._actions.append(actions.CopyOutput(job.id, job.outputs, folder))

    def _done(self, job: Job, older: tuple[str, ...]) -> None:
        took_s = self._now - job.began
        folder = job.request.output_directory
        self._report(f"{job.name} is done in {took_s:.1f} s; its output is in {folder}")
        if missing := ", ".join(job.missing):
            self._report(f"the output is incomplete: workers finished {missing} without writing it")
        if older:
            names = ", ".join(older)
            self._report(f"{folder} also has {names}, which {job.name} did not write")
        self._running = None

    def _fail(self, job: Job, error: str) -> None:
        kept = f"; its results are in {job.reducer_output}" if job.phase is Phase.COPY else ""
        self._report(f"{job.name} has failed in its phase {job.phase}: {error}{kept}")
        self._running = None

    # Tasks ----------------------------------------------------------------------------------------

    def _schedule(self, event: events.Event) -> None:
        for action in self._scheduler.handle(event, self._now):
            match action:
                case events.RunAttempt(worker=name, attempt=attempt):
                    self._assign(self.workers[int(name)], attempt)
                case events.KillAttempt(worker=name, attempt=attempt):
                    # The protocol has no message that kills a task, so just forget the attempt.
                    self.workers[int(name)].tasks.pop(attempt, None)
                case events.CommitJob(job=phase):
                    self._schedule(events.JobCommitted(phase))
                case events.JobEnded(job=phase, state=state, error=error):
                    self._phase_ended(phase, state, error)
        self._mark_dead()

    def _assign(self, worker: KnownWorker, attempt: events.AttemptId) -> None:
        if self._running:
            task = self._running.tasks[attempt.task.index]
            worker.tasks[attempt] = task
            self._send(worker, msgspec.structs.replace(task, worker_pid=worker.pid))

    def _phase_ended(self, phase: str, state: events.JobState, error: str) -> None:
        self._scheduler.forget(phase)
        if self._running and state is events.JobState.SUCCEEDED:
            self._phase_done(self._running)
        elif self._running:
            self._fail(self._running, error)

    def _status(self, message: messages.Status) -> None:
        worker = self.workers.get(message.worker_pid)
        if worker and (attempt := worker.finished_attempt(message)):
            del worker.tasks[attempt]
            self._schedule(events.AttemptSucceeded(attempt, str(worker.pid)))
            return
        sender = f"{worker} ({worker.state})" if worker else f"unknown worker {message.worker_pid}"
        self._report(f"ignored a status of {sender}, which has no such task: {message.outputs}")

    # Messages -------------------------------------------------------------------------------------

    def _shut_down(self) -> None:
        """Discard all undelivered messages, tell each worker to shut down, and stop the master."""
        for host, port in dict.fromkeys((w.host, w.port) for w in self.workers.values()):
            timeout_s = SHUTDOWN_S if self._live_workers_at(host, port) else 0.0
            self._actions.append(actions.Drop(host, port))
            self._actions.append(actions.Send(host, port, messages.Shutdown(), timeout_s))
        self._actions.append(actions.Stop(flush_s=2 * SHUTDOWN_S))

    def _send(self, worker: KnownWorker, message: messages.AnyMessage) -> None:
        self._actions.append(actions.Send(worker.host, worker.port, message, self.timeout_s))

    def _report(self, text: str) -> None:
        self._actions.append(actions.Report(text))
