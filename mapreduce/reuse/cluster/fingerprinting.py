"""Gets the fingerprints of a job's code from a worker.

They need the loaded code, which never runs in a master, and the versions of the workers' libraries.
So the scheduler gets a job of one task that no lifecycle knows. Nothing of it is stored: a new
leader asks again.
"""

import functools
import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from gevent.event import Event
from msgspec.structs import replace

from mapreduce.errors import JobError
from mapreduce.jobs import store_keys
from mapreduce.jobs.specs import SubjobSpec, Task
from mapreduce.outcomes import FullResult
from mapreduce.reuse import effects
from mapreduce.reuse.prints import CodePrint, StepPrints
from mapreduce.runs.run import Run
from mapreduce.runs.tracker import Assign
from mapreduce.scheduling import events
from mapreduce.scheduling.scheduler import Scheduler

POLL_S = 0.2


class Vault(Protocol):
    """See `mapreduce.cluster.master.vault`."""

    def hidden(self, code: CodePrint, owner: str) -> CodePrint: ...


class Leader(Protocol):
    """See `mapreduce.cluster.master.dispatcher`."""

    term: int
    scheduler: Scheduler

    @property
    def vault(self) -> Vault: ...

    def handle(self, event: events.Event) -> None: ...

    def assign(self, assignment: Assign) -> None: ...


@dataclass
class _Task:
    subjob: SubjobSpec
    spec: Task
    result: FullResult | None = None
    error: str = ""
    ended: Event = field(default_factory=Event)


class Fingerprinter:
    """Used in the hub."""

    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._tasks: dict[str, _Task] = {}
        self._numbers = itertools.count(1)

    def of(self, run: Run, gives_up: Callable[[], bool]) -> tuple[StepPrints, ...]:
        """Wait for the fingerprints of each step. Raises `JobError` if there are none."""
        hidden = functools.partial(self._leader.vault.hidden, owner=run.spec.owner)
        return tuple(
            StepPrints({n: hidden(code) for n, code in step.maps.items()}, hidden(step.reduce))
            for step in self._result(run, (), gives_up).code_prints
        )

    def look_at(
        self, run: Run, paths: tuple[str, ...], gives_up: Callable[[], bool]
    ) -> dict[str, str]:
        """The same for the versions of files, as one of the workers has them."""
        return self._result(run, paths, gives_up).reads.files

    def _result(self, run: Run, paths: tuple[str, ...], gives_up: Callable[[], bool]) -> FullResult:
        leader = self._leader
        name = store_keys.fingerprinting(run.id, leader.term, next(self._numbers))
        task = self._tasks[name] = _Task(*effects.fingerprinting(run, name, paths))
        leader.handle(events.JobStarted(name, ((),), (), max_attempts=2, backups=False))
        while not (task.ended.wait(POLL_S) or gives_up()):
            pass
        del self._tasks[name]
        leader.handle(events.JobCommitted(name) if task.result else events.JobKilled(name))
        leader.scheduler.forget(name)
        if not task.result:
            raise JobError(task.error or "no worker had a free slot to read the job's code")
        return task.result

    def observe(self, actions: list[events.Action]) -> None:
        """Carry out what the scheduler has decided about these tasks."""
        for action in actions if self._tasks else ():
            match action:
                case events.RunAttempt(attempt=attempt) if attempt.task.job in self._tasks:
                    task = self._tasks[attempt.task.job]
                    spec = replace(task.spec, attempt=attempt)
                    self._leader.assign(Assign(action.worker, task.subjob, spec))
                case events.AttemptWon(attempt=attempt) if attempt.task.job in self._tasks:
                    self._tasks[attempt.task.job].result = action.result
                    self._tasks[attempt.task.job].ended.set()
                case events.JobEnded(job=job) if job in self._tasks:
                    self._tasks[job].error = action.error
                    self._tasks[job].ended.set()
