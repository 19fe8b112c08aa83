"""The leading master's part of the server log (`serverlog`): what it does for each run.

The lines are derived from the scheduler's events and actions. They are stored during the run, so
that they survive if the master is killed.
"""

import gevent

from dynamo.store import Store
from mapreduce.cluster import serverlog
from mapreduce.cluster.master.threads import Threads
from mapreduce.cluster.serverlog import ServerLog, error_summary, in_one_line, name, step_of
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.scheduler import Scheduler

SAVE_S = 1.0
"""How often new lines are stored, and the list of workers is checked for changes."""


class MasterLog:
    """The log of one term of a master. Not thread-safe."""

    def __init__(
        self, master: str, term: int, scheduler: Scheduler, store: Store, threads: Threads
    ) -> None:
        self._term = term
        self._scheduler = scheduler
        self._store = store
        self._threads = threads
        self._log = ServerLog(f"master-{master}", f"{term:010d}")
        self._subjobs: set[str] = set()
        """The names of the running subjobs. Events of other subjobs are not logged."""
        self._workers: set[str] = set()

    def observe(self, event: events.Event, actions: list[events.Action]) -> None:
        """Log what the scheduler has received and returned."""
        self._observe(event)
        for action in actions:
            self._observe(action)

    def _observe(self, message: events.Event | events.Action) -> None:
        if isinstance(message, events.JobStarted):
            self._subjobs.add(message.job)
        if (line := _line(message, self._term)) and line[0] in self._subjobs:
            self._log.log(*line)
        if isinstance(message, events.JobEnded):
            self._subjobs.discard(message.job)

    def ended(self, subjob: str, state: JobState, error: str) -> None:
        """Log how a run has ended. `subjob` is the name of the run's last subjob."""
        self._subjobs.discard(subjob)
        reason = f": {error_summary(error)}" if error else ""
        self._log.log(subjob, f"run {state.value}{reason}")

    def close(self, run: str) -> dict[str, bytes]:
        """Return the remaining lines of a run that has ended, by key, and accept no more."""
        items = self._log.take(run)
        self._log.close(run)
        return items

    def run(self) -> None:
        """Store new lines, and log workers that join or leave, as long as the term lasts."""
        while True:
            gevent.sleep(SAVE_S)
            self._check_workers()
            if items := self._log.take():
                self._threads.call(serverlog.save, self._store, items)

    def _check_workers(self) -> None:
        now = {worker.name for worker in self._scheduler.workers()}
        lines = [f"worker {worker} left" for worker in sorted(self._workers - now)]
        lines += [f"worker {worker} joined" for worker in sorted(now - self._workers)]
        self._workers = now
        for subjob in sorted(self._subjobs):
            for text in lines:
                self._log.log(subjob, text)


def _line(message: events.Event | events.Action, term: int) -> tuple[str, str] | None:
    """Return the subjob and the log line for a scheduler message, or None if it is not logged."""
    match message:  # the most frequent messages come first, for speed
        case events.AttemptSucceeded():
            return None
        case events.RunAttempt(attempt=attempt, worker=worker, locality=locality, backup=backup):
            how = f"({locality.value}){', as a backup' if backup else ''}"
            return attempt.task.job, f"assigned {name(attempt)} to {worker} {how}"
        case events.AttemptWon(attempt=attempt, worker=worker):
            return attempt.task.job, f"{name(attempt)} done on {worker}"
        case events.JobStarted(job=job):
            return job, f"{_start(message)}, in term {term}"
        case events.JobKilled(job=job, by_user=True):
            return job, "user killed the run"
        case events.JobPaused(job=job):
            return job, "user paused the run"
        case events.JobResumed(job=job, by_user=True):
            return job, "user resumed the run"
        case events.TaskKilled(task=task):
            return task.job, f"user killed the running attempts of {name(task)}"
        case events.AttemptFailed(attempt=attempt, worker=worker, lost=lost) if lost:
            text = f"could not read the output of {', '.join(map(name, lost))}"
            return attempt.task.job, f"{name(attempt)} on {worker} {text}"
        case events.AttemptFailed(attempt=attempt, worker=worker, error=error):
            return attempt.task.job, f"{name(attempt)} failed on {worker}: {error_summary(error)}"
        case events.AttemptReturned(attempt=attempt, worker=worker):
            return attempt.task.job, f"{worker} returned {name(attempt)}"
        case events.CommitFailed(job=job, error=error):
            return job, f"commit failed: {in_one_line(error)}"
        case events.KillAttempt(attempt=attempt, worker=worker, preempted_for=str(person)):
            text = f"preempting {name(attempt)} on {worker} for {person or 'a user without a name'}"
            return attempt.task.job, text
        case events.KillAttempt(attempt=attempt, worker=worker):
            return attempt.task.job, f"killing {name(attempt)} on {worker}"
        case events.OutputLost(task=task):
            return task.job, f"output of {name(task)} lost; the task runs again"
        case events.CommitJob(job=job):
            return job, "all tasks done, committing"
    return None


def _start(event: events.JobStarted) -> str:
    step = step_of(event.job)
    tasks = f"{len(event.map_nodes)} map and {len(event.reduce_nodes)} reduce tasks"
    if event.resumed:
        return f"took over step {step}: {len(event.done)} of {tasks} done"
    return f"started step {step}: {tasks}"
