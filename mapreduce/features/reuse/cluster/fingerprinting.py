"""Gets the fingerprints of a job's code from a worker.

A master cannot compute them, because it never loads user code, and because they include the
versions of the workers' libraries.
"""

import functools
from collections.abc import Callable, Sequence
from typing import Protocol

from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.runs.run import Run
from mapreduce.errors import JobError
from mapreduce.features.outcomes import CodePrint, FullResult, StepPrints
from mapreduce.features.reuse import effects


class Vault(Protocol):
    """The interface to `mapreduce.cluster.master.vault`, which hides secrets in fingerprints."""

    def hidden(self, code: CodePrint, owner: str) -> CodePrint: ...


class Errands(Protocol):
    """The interface to `mapreduce.cluster.master.auxiliary_tasks`, which runs auxiliary tasks."""

    def new_name(self, run: str) -> str: ...

    def run(
        self, subjob: SubjobSpec, tasks: Sequence[Task], gives_up: Callable[[], bool]
    ) -> list[FullResult]: ...


class Fingerprinter:
    """Runs fingerprinting tasks on workers. Use it only in the master's gevent thread."""

    def __init__(self, errands: Errands, vault: Vault) -> None:
        self._errands = errands
        self._vault = vault

    def of(self, run: Run, gives_up: Callable[[], bool]) -> tuple[StepPrints, ...]:
        """Wait for the fingerprints of each step. Raises `JobError` if there are none."""
        hidden = functools.partial(self._vault.hidden, owner=run.spec.owner)
        return tuple(
            StepPrints({n: hidden(code) for n, code in step.maps.items()}, hidden(step.reduce))
            for step in self._result(run, (), gives_up).code_prints
        )

    def look_at(
        self, run: Run, paths: tuple[str, ...], gives_up: Callable[[], bool]
    ) -> dict[str, str]:
        """Return the current versions of `paths`, as one of the workers sees them."""
        return self._result(run, paths, gives_up).reads.files

    def _result(self, run: Run, paths: tuple[str, ...], gives_up: Callable[[], bool]) -> FullResult:
        subjob, task = effects.fingerprinting(run, self._errands.new_name(run.id), paths)
        if results := self._errands.run(subjob, [task], gives_up):
            return results[0]
        raise JobError("no worker had a free slot to read the job's code")
