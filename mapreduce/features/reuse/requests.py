"""The requests that reuse makes to a run's driver. If one fails, the run goes on without reuse."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from dynamo.store import Store
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import Run
from mapreduce.engine.usercode.fingerprints.prints import Reads, StepPrints
from mapreduce.features.reuse.contract import Cache
from mapreduce.features.reuse.messages import Query

T = TypeVar("T")


class FingerprintCode(Request[tuple[StepPrints, ...]]):
    """A request for the code fingerprints of each step.

    The driver runs the task from `effects.fingerprinting` where the job's tasks run.
    """


@dataclass(eq=False, repr=False)
class Look(Request[Reads]):
    """A request to answer `query` with a `LookTask`, where the job's tasks run."""

    query: Query


class Resources(NamedTuple):
    """The cache, store and run that a driver passes to a `UseCache` effect."""

    cache: Cache
    store: Store
    run: Run
    began_ns: int | None = None
    """When a run on this machine began. Local files that were changed later are not trusted."""


@dataclass(eq=False, repr=False)
class UseCache(Request[T], Generic[T]):
    """A request to call `effect`, which may block but must not modify the run, for its result."""

    effect: Callable[[Resources], T]
