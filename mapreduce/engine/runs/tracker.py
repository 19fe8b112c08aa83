"""All runs of one leader and their scheduler, as one state machine.

The scheduler decides about the tasks of each subjob, and a run's `Lifecycle` about its subjobs. The
tracker passes the actions of each to the other, and returns those that need a driver.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, Protocol

from msgspec.structs import replace

from mapreduce.engine.plan import home_nodes, store_keys
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task, is_early
from mapreduce.engine.runs import killed_tasks, lifecycle
from mapreduce.engine.runs.hooks import Hooks, Reporter
from mapreduce.engine.runs.journal_entries import Entry
from mapreduce.engine.runs.lifecycle import Lifecycle
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import TaskTables
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, Geography

REMEMBERED_SUBJOBS = 20
"""The number of ended subjobs that the scheduler keeps, so that it can handle late results."""


class TaskScheduler(TaskTables, Protocol):
    """The scheduler interface of the tracker, implemented by `Scheduler` and the Spark runner."""

    def handle(self, event: events.Event, now: float) -> list[events.Action]: ...

    def forget(self, job: str) -> None: ...

    def geography(self, job: str) -> Geography: ...


class RunEvent(NamedTuple):
    """An event for one run. A `Begin` or `TakeOver` event adds the run to the tracker."""

    run: Run
    event: lifecycle.Event


class Assign(NamedTuple):
    """Start an attempt on a worker."""

    worker: str
    subjob: SubjobSpec
    task: Task


class SendUpdate(NamedTuple):
    """Tell a reduce attempt that started early about the pieces of newly finished maps."""

    worker: str
    update: MapOutputUpdate


class Ask(NamedTuple):
    """Carry out a request of a run, and send the run an `Answer`."""

    run: Run
    request: Request[Any]


class RunEnded(NamedTuple):
    """Tell the users how the run has ended."""

    run: Run


Action = Assign | events.KillAttempt | SendUpdate | Entry | Ask | RunEnded
"""What the tracker asks its driver to do. An `Entry` is to be appended to the journal."""
Observer = Callable[[events.Event, list[events.Action]], None]
"""A callback that receives each scheduler event and the actions that it caused."""


class Tracker:
    """Passes events between the runs' lifecycles and the scheduler.

    Each `Run` must have been created with this `scheduler` as its `tables`. The driver must
    carry out the returned actions in order.
    """

    def __init__(
        self,
        scheduler: TaskScheduler,
        observe: Observer | None = None,
        hooks: Callable[[Run], Hooks] = Hooks,
        reporter: Reporter | None = None,
    ) -> None:
        self._hooks = hooks
        self._reporter = reporter or Reporter()
        self._scheduler = scheduler
        self._observe = observe
        self._lives: dict[str, Lifecycle] = {}
        self._scheduled: dict[str, SubjobSpec] = {}
        """The subjobs that the scheduler knows, by name."""
        self._ended: list[str] = []
        """The names of the subjobs in `_scheduled` that have ended, oldest first."""
        self._events: deque[events.Event] = deque()
        self._now = 0.0

    def run(self, id: str) -> Run | None:
        """Return the run with this id, or None if it is unknown or was closed some time ago."""
        life = self._lives.get(id)
        return life.run if life else None

    def runs(self) -> list[Run]:
        return [life.run for life in self._lives.values()]

    def is_loading(self, run: Run) -> bool:
        return self._lives[run.id].is_loading

    def drop(self, id: str) -> None:
        """Forget a run whose takeover has failed."""
        self._lives.pop(id, None)

    def resend_updates(self, attempt: AttemptId, worker: str) -> None:
        """Send a reduce attempt the complete list of pieces at the next tick.

        This is needed if the attempt missed an update, or was started by an earlier leader.
        """
        if life := self._life_of(attempt.task.job):
            life.run.subjobs[attempt.task.job].updates.started(attempt, worker, None)

    def handle(self, event: events.Event | RunEvent, now: float) -> list[Action]:
        """Apply `event`, and return the actions it requires. `now`, in seconds, never decreases."""
        self._now = now
        actions: list[Action] = []
        if isinstance(event, RunEvent):
            if isinstance(event.event, lifecycle.Begin | lifecycle.TakeOver):
                run = event.run
                self._lives[run.id] = Lifecycle(run, self._hooks(run), self._reporter)
            actions += self._tell_run(self._lives[event.run.id], event.event)
        else:
            self._events.append(event)
        while self._events:
            actions += self._tell_scheduler(self._events.popleft())
        if isinstance(event, events.Tick):
            actions += self._send_updates()
        if isinstance(event, events.Tick) or len(self._ended) > REMEMBERED_SUBJOBS:
            self._forget()
        return actions

    def _life_of(self, subjob: str) -> Lifecycle | None:
        """Return the lifecycle of a subjob's run, or None if the subjob is not scheduled.

        The scheduler discards results of subjobs that it does not know. Such actions must not
        reach the run, because an earlier leader may have published those results.
        """
        return self._lives[store_keys.run_of(subjob)] if subjob in self._scheduled else None

    def _tell_run(self, life: Lifecycle, event: lifecycle.Event) -> Iterator[Action]:
        for action in life.handle(event, self._now):
            if isinstance(action, events.Event):
                self._events.append(action)
            elif isinstance(action, Request):
                yield Ask(life.run, action)
            else:
                yield RunEnded(life.run) if isinstance(action, lifecycle.Ended) else action

    def _tell_scheduler(self, event: events.Event) -> Iterator[Action]:
        if isinstance(event, events.JobStarted) and event.group:
            run = self._lives[event.group].run
            self._scheduled[event.job] = run.subjob_spec(run.subjobs[event.job])
        if isinstance(event, events.AttemptFailed):
            self._warn_if_killed(event)
        decided = self._scheduler.handle(event, self._now)
        if self._observe:
            self._observe(event, decided)
        for action in decided:
            subjob = _subjob_of(action)
            life = self._life_of(subjob)
            if isinstance(action, events.KillAttempt):
                yield action
            elif life and isinstance(action, events.JobEnded):
                self._ended.append(subjob)
            if life and isinstance(action, events.RunAttempt):
                yield self._assign(life.run, action)
            elif life:
                yield from self._tell_run(life, action)

    def _warn_if_killed(self, failure: events.AttemptFailed) -> None:
        if life := self._life_of(failure.attempt.task.job):
            killed_tasks.warn_if_killed(life.run, failure)

    def _assign(self, run: Run, action: events.RunAttempt) -> Assign:
        subjob = action.attempt.task.job
        task = run.task_spec(action.attempt, action.failures)
        if is_early(task):
            run.subjobs[subjob].updates.started(action.attempt, action.worker, task.known_maps)
        return Assign(action.worker, self._with_sites(subjob), task)

    def _with_sites(self, subjob: str) -> SubjobSpec:
        """Return a subjob's spec, which is completed when its first task is assigned.

        Before that, a new leader may not know the workers yet.
        """
        spec = self._scheduled[subjob]
        shares = self._lives[spec.run].run.subjobs[subjob].layout.ring_shares
        if shares and not spec.sites:
            sites = home_nodes.sites(shares, self._scheduler.geography(subjob))
            spec = self._scheduled[subjob] = replace(spec, sites=sites)
        return spec

    def _send_updates(self) -> Iterator[SendUpdate]:
        for run in self.runs():
            for subjob in run.running():
                yield from map(SendUpdate._make, subjob.take_due_updates())

    def _forget(self) -> None:
        """Forget old subjobs whose tasks are no longer needed, then closed runs without subjobs."""
        for name in self._ended[:-REMEMBERED_SUBJOBS]:
            run = self._lives[store_keys.run_of(name)].run
            if run.is_closed or run.subjobs[name].result:
                self._scheduler.forget(name)
                self._ended.remove(name)
                del self._scheduled[name]
        for id, life in list(self._lives.items()):
            is_over = life.run.is_closed and life.is_idle
            if is_over and self._scheduled.keys().isdisjoint(life.run.subjobs):
                del self._lives[id]


def _subjob_of(action: events.Action) -> str:
    match action:
        case events.Action(attempt=AttemptId(task=task)):  # type: ignore[misc]
            return task.job
        case events.CommitJob(job=job) | events.JobEnded(job=job):
            return job
        case events.OutputLost(task=task):
            return task.job
    raise TypeError(action)
