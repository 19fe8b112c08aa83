"""What reuse asks of a run's driver. The run continues without reuse if one of these fails."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from dynamo.store import Store
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import Run
from mapreduce.features.outcomes import StepPrints
from mapreduce.features.reuse.contract import Cache

T = TypeVar("T")


class FingerprintCode(Request[tuple[StepPrints, ...]]):
    """Run the task of `effects.fingerprinting` where the job's tasks run, and return the
    `code_prints` of its result."""


@dataclass(eq=False)
class LookAtFiles(Request[dict[str, str]]):
    """Run that task for these paths, and return the files of its `reads`."""

    paths: tuple[str, ...]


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
