"""Runs auxiliary tasks (*errands*): tasks that a run needs in addition to those of its steps.

They fingerprint the job's code, or rewrite output parts. Workers do this work because a master
neither loads user code nor converts data.

The scheduler gets them as a job that belongs to no lifecycle. Their progress is not stored: a new
leader runs them again, and the run's cleanup deletes what earlier attempts wrote.
"""

import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from gevent.event import Event
from msgspec.structs import replace

from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.runs.tracker import Assign
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult

POLL_S = 0.2


class Leader(Protocol):
    """The part of `Dispatcher` that auxiliary tasks need."""

    term: int
    scheduler: Scheduler

    def handle(self, event: events.Event) -> None: ...

    def assign(self, assignment: Assign) -> None: ...


@dataclass
class _Errand:
    subjob: SubjobSpec
    tasks: Sequence[Task]
    results: dict[int, FullResult] = field(default_factory=dict)
    """The results so far, by task index."""
    error: str = ""
    ended: Event = field(default_factory=Event)


class Errands:
    """Runs auxiliary tasks on workers and collects their results. Not thread-safe."""

    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._running: dict[str, _Errand] = {}
        self._numbers = itertools.count(1)

    def new_name(self, run: str) -> str:
        """Return a unique subjob name for a group of a run's auxiliary tasks."""
        return store_keys.errand(run, self._leader.term, next(self._numbers))

    def run(
        self,
        subjob: SubjobSpec,
        tasks: Sequence[Task],
        gives_up: Callable[[], bool],
        *,
        max_attempts: int = 2,
        person: str = "",
    ) -> list[FullResult]:
        """Run tasks on workers, wait for them, and return their results in order.

        Returns [] if `gives_up()` becomes true first. Raises `JobError` if a task fails.
        """
        leader = self._leader
        name = subjob.name
        anywhere = ((),) * len(tasks)
        errand = self._running[name] = _Errand(subjob, tasks)
        started = events.JobStarted(name, anywhere, (), max_attempts, backups=False, person=person)
        leader.handle(replace(started, max_running=subjob.spec.max_running))
        while not (errand.ended.wait(POLL_S) or gives_up()):
            pass
        del self._running[name]
        is_done = len(errand.results) == len(tasks)
        leader.handle(events.JobCommitted(name) if is_done else events.JobKilled(name))
        leader.scheduler.forget(name)
        if errand.error:
            raise JobError(errand.error)
        return [errand.results[index] for index in range(len(tasks))] if is_done else []

    def observe(self, actions: list[events.Action]) -> None:
        """Carry out the scheduler's actions that concern auxiliary tasks."""
        running = self._running
        for action in actions if running else ():
            match action:
                case events.RunAttempt(attempt=attempt) if errand := running.get(attempt.task.job):
                    task = replace(errand.tasks[attempt.task.index], attempt=attempt)
                    self._leader.assign(Assign(action.worker, errand.subjob, task))
                case events.AttemptWon(attempt=attempt) if errand := running.get(attempt.task.job):
                    errand.results[attempt.task.index] = action.result
                    if len(errand.results) == len(errand.tasks):
                        errand.ended.set()
                case events.JobEnded(job=job) if errand := running.get(job):
                    errand.error = action.error
                    errand.ended.set()
