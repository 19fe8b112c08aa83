"""What reuse asks of a run's driver. The run continues without reuse if one of these fails."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from dynamo.store import Store
from mapreduce.data.inputs import Split
from mapreduce.jobs.code_prints import StepPrints
from mapreduce.jobs.procedures import Request
from mapreduce.jobs.reuse.contract import Cache
from mapreduce.jobs.run import Run
from mapreduce.jobs.specs import TaskResult
from mapreduce.jobs.subjob import Layout
from mapreduce.scheduling.events import TaskId

T = TypeVar("T")


class FingerprintCode(Request[tuple[StepPrints, ...]]):
    """Run the task of `effects.fingerprinting` where the job's tasks run, and return the
    `code_prints` of its result."""


class Resources(NamedTuple):
    """What a driver has for the requests of one run."""

    cache: Cache
    store: Store
    run: Run
    began_ns: int | None = None
    """When a run on this machine began. Local files that were changed later are not trusted."""


@dataclass(eq=False)
class UseCache(Request[T], Generic[T]):
    """Return `effect(resources)`, which blocks, and changes nothing of the run."""

    effect: Callable[[Resources], T]


class WholeSubjob(NamedTuple):
    """The restored results of all tasks of a subjob. They have no pieces, and parts of the main
    output only if something will read them."""

    maps: tuple[TaskResult, ...]
    reduces: tuple[TaskResult, ...]
    partitions: int = 0
    """That of its layout."""

    @property
    def layout(self) -> Layout:
        """One with the right numbers of tasks, which have nothing to read."""
        return Layout([Split(())] * len(self.maps), ((),) * len(self.reduces), self.partitions)

    def by_task(self, subjob: str) -> dict[TaskId, TaskResult]:
        return {TaskId(subjob, "map", index): one for index, one in enumerate(self.maps)} | {
            TaskId(subjob, "reduce", index): one for index, one in enumerate(self.reduces)
        }


@dataclass(eq=False)
class SaveWhole(Request[None]):
    """Store, all or nothing, the subjobs that are reused as a whole, by name; also if there are
    none. They get neither a layout nor a journal. `Load` returns those of the highest term."""

    subjobs: Mapping[str, WholeSubjob]
