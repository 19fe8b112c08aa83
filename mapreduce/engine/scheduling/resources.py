"""Resource accounting: tasks' requests, workers' capacities, and the resulting claims.

A worker's CPUs are divided evenly among its slots. A task without a request takes one slot,
and a task that requests CPUs takes enough slots to cover them. The scheduler and the worker
use the same calculation.
"""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

import dynamo.sizes as sizes


class Resources(msgspec.Struct, frozen=True, omit_defaults=True):
    """The CPUs, memory and GPUs that each task of a step requests. An empty request is falsy.

    >>> print(Resources(cpus=4, memory_bytes=1 << 30, gpus=1))
    4 CPUs, 1 GiB, 1 GPU
    """

    cpus: int = 0
    memory_bytes: int = 0
    gpus: int = 0

    def __bool__(self) -> bool:
        return bool(self.cpus or self.memory_bytes or self.gpus)

    def __str__(self) -> str:
        memory = sizes.as_setting(self.memory_bytes) if self.memory_bytes else ""
        parts = _counted(self.cpus, "CPU"), memory, _counted(self.gpus, "GPU")
        return ", ".join(filter(None, parts))


class Claim(NamedTuple):
    """An amount of a worker's slots, memory and GPUs."""

    slots: int = 0
    memory_bytes: int = 0
    gpus: int = 0

    def plus(self, other: "Claim", times: int = 1) -> "Claim":
        slots, memory_bytes, gpus = other
        return Claim(
            self.slots + times * slots,
            self.memory_bytes + times * memory_bytes,
            self.gpus + times * gpus,
        )

    def minus(self, other: "Claim") -> "Claim":
        return self.plus(other, -1)

    def lacks(self, free: "Claim") -> "Claim":
        """Return how far `free` falls short of this claim. Amounts in `free` may be negative.

        >>> Claim(slots=3, gpus=1).lacks(Claim(slots=1, memory_bytes=-5, gpus=2))
        Claim(slots=2, memory_bytes=0, gpus=0)
        """
        return Claim(*(max(0, need - has) if need else 0 for need, has in zip(self, free)))

    def fits(self, free: "Claim") -> bool:
        return not any(self.lacks(free))


NOTHING = Claim()
ONE_SLOT = Claim(slots=1)


class Capacity(Resources, frozen=True, omit_defaults=True):
    """A worker's total resources for tasks. If `cpus` is 0, each slot counts as one CPU."""

    limits_memory: bool = False
    """Whether memory is limited per slot, so that a large memory request takes more slots."""
    beyond: Resources = Resources()
    """The machine's resources outside the worker's Slurm job. A task that needs them runs alone."""

    def claim(self, request: Resources, slots: int) -> Claim:
        """Return the resources that a task occupies on a worker with `slots` slots.

        >>> Capacity(cpus=16, gpus=2).claim(Resources(cpus=6, gpus=1), slots=4)
        Claim(slots=2, memory_bytes=0, gpus=1)
        """
        if not request:
            return ONE_SLOT
        if self.is_stretched_by(request):
            return Claim(slots, self.memory_bytes, request.gpus)
        taken = max(1, -(-request.cpus * slots // (self.cpus or slots or 1)))
        if self.limits_memory:
            taken = max(taken, -(-request.memory_bytes * slots // self.memory_bytes))
        return Claim(taken, request.memory_bytes, request.gpus)

    def is_stretched_by(self, request: Resources) -> bool:
        """Return whether `request` exceeds this capacity, but fits once `beyond` is added."""
        cpus = request.cpus - self.cpus
        memory_bytes = request.memory_bytes - self.memory_bytes
        fits = cpus <= self.beyond.cpus and memory_bytes <= self.beyond.memory_bytes
        return fits and (cpus > 0 or memory_bytes > 0)

    def whole(self, slots: int) -> Claim:
        return Claim(slots, self.memory_bytes, self.gpus)

    def meets(self, request: Resources, slots: int) -> bool:
        """Return whether a task with this request fits on the worker when it is idle."""
        return self.claim(request, slots).fits(self.whole(slots))


def describe_capacities(capacities: Mapping[str, Capacity]) -> str:
    """Describe the capacities of the named workers for a message, grouping equal workers.

    >>> describe_capacities({"w1": Capacity(2), "w2": Capacity(8, gpus=1), "w3": Capacity(2)})
    'w1 and 1 more have 2 CPUs, no GPU; w2 has 8 CPUs, 1 GPU'
    """
    alike: dict[Capacity, list[str]] = {}
    for name, capacity in sorted(capacities.items()):
        alike.setdefault(capacity, []).append(name)
    return "; ".join(
        (f"{first} and {len(others)} more have" if others else f"{first} has")
        + (f" {capacity}" if capacity.gpus else f" {capacity}, no GPU")
        for capacity, (first, *others) in alike.items()
    )


def _counted(count: int, unit: str) -> str:
    return f"{count} {unit}{'s' * (count > 1)}" if count else ""
