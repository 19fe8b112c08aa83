"""What a task asks for, what a worker has, and what the task takes of it.

A worker's CPUs are divided among its slots. A task without a request takes one slot; a task that
asks for CPUs takes as many slots as have them. The scheduler and the worker compute the same.
"""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

import dynamo.sizes as sizes


class Resources(msgspec.Struct, frozen=True, omit_defaults=True):
    """The request of each task of a step. It is false if it asks for nothing.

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
    """A part of a worker."""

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
        """What is missing in `free`, which may be negative, for this claim.

        >>> Claim(slots=3, gpus=1).lacks(Claim(slots=1, memory_bytes=-5, gpus=2))
        Claim(slots=2, memory_bytes=0, gpus=0)
        """
        return Claim(*(max(0, need - has) if need else 0 for need, has in zip(self, free)))

    def fits(self, free: "Claim") -> bool:
        return not any(self.lacks(free))


NOTHING = Claim()
ONE_SLOT = Claim(slots=1)


class Capacity(Resources, frozen=True, omit_defaults=True):
    """All that a worker has for its tasks. Without `cpus` it has one for each slot."""

    limits_memory: bool = False
    """True if a task may use only the memory of its slots, so it takes slots for memory too."""
    beyond: Resources = Resources()
    """What its machine has beyond its Slurm job. A task that needs some of that runs alone."""

    def claim(self, request: Resources, slots: int) -> Claim:
        """What a task takes of a worker with this capacity and `slots` slots.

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
        """True if a task fits only with what is `beyond`."""
        cpus = request.cpus - self.cpus
        memory_bytes = request.memory_bytes - self.memory_bytes
        fits = cpus <= self.beyond.cpus and memory_bytes <= self.beyond.memory_bytes
        return fits and (cpus > 0 or memory_bytes > 0)

    def whole(self, slots: int) -> Claim:
        return Claim(slots, self.memory_bytes, self.gpus)

    def meets(self, request: Resources, slots: int) -> bool:
        """True if a task can run on the worker when nothing else does."""
        return self.claim(request, slots).fits(self.whole(slots))


def what_they_have(capacities: Mapping[str, Capacity]) -> str:
    """The capacities of workers, by name, for a message.

    >>> what_they_have({"w1": Capacity(2), "w2": Capacity(8, gpus=1), "w3": Capacity(2)})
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
