"""What reuse asks of a run's driver. The run continues without reuse if one of these fails."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from dynamo.store import Store
from mapreduce.jobs.code_prints import StepPrints
from mapreduce.jobs.procedures import Request
from mapreduce.jobs.reuse.contract import Cache
from mapreduce.jobs.run import Run
from mapreduce.jobs.specs import TaskResult

T = TypeVar("T")


class FingerprintCode(Request[tuple[StepPrints, ...]]):
    """Run the task of `effects.fingerprinting` where the job's tasks run, and return the
    `code_prints` of its result."""


class Resources(NamedTuple):
    """What a driver has for the requests of one run."""

    cache: Cache
    store: Store
    run: Run


@dataclass(eq=False)
class UseCache(Request[T], Generic[T]):
    """Return `effect(resources)`, which blocks. It is a function of `effects`."""

    effect: Callable[[Resources], T]


class WholeSubjob(NamedTuple):
    """The restored results of all tasks of a subjob. They have no pieces, and parts of the main
    output only if something will read them."""

    maps: tuple[TaskResult, ...]
    reduces: tuple[TaskResult, ...]


@dataclass(eq=False)
class SaveWhole(Request[None]):
    """Store, all or nothing, the subjobs that are reused as a whole, by name; also if there are
    none. They get neither a layout nor a journal. `Load` returns those of the highest term."""

    subjobs: Mapping[str, WholeSubjob]
