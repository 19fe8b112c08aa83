"""Gets the fingerprints of a job's code from a worker.

A master cannot compute them, because it never loads user code, and because they include the
versions of the workers' libraries.
"""

import functools
from collections.abc import Callable, Sequence
from typing import Protocol

from msgspec.structs import replace

from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.runs.run import Run
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, Reads, StepPrints
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse import effects
from mapreduce.features.reuse.messages import Query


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
        hidden = functools.partial(self._hidden, owner=run.spec.owner)
        return tuple(
            replace(
                step,
                maps={mapper: hidden(code) for mapper, code in step.maps.items()},
                reduce=hidden(step.reduce),
            )
            for step in self._result(run, gives_up).code_prints
        )

    def _hidden(self, code: CodePrint, owner: str) -> CodePrint:
        # A string that looks like a path may be a password.
        tokens = self._vault.hidden(CodePrint(dict.fromkeys(code.mentions, "")), owner).ingredients
        mentions = {tokens[string]: paths for string, paths in code.mentions.items()}
        return replace(self._vault.hidden(code, owner), mentions=mentions)

    def look(self, run: Run, query: Query, began_ns: int, gives_up: Callable[[], bool]) -> Reads:
        """Return one worker's answer to `query`, for a run that began at `began_ns`."""
        reads = self._result(run, gives_up, query, began_ns).reads
        known = CodePrint({name: digest for name, digest in reads.definitions.items() if digest})
        hidden = self._vault.hidden(known, run.spec.owner).ingredients
        data = self._vault.hidden(CodePrint(reads.definition_data), run.spec.owner).ingredients
        return replace(reads, definitions=reads.definitions | hidden, definition_data=data)

    def _result(
        self, run: Run, gives_up: Callable[[], bool], query: Query | None = None, began_ns: int = 0
    ) -> FullResult:
        subjob, task = effects.fingerprinting(run, self._errands.new_name(run.id), query, began_ns)
        if results := self._errands.run(subjob, [task], gives_up):
            return results[0]
        raise JobError("no worker had a free slot to read the job's code")
