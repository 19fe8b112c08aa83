"""Prints how many processes `make test` uses on this machine."""

from dynamo.system.resources import usable_cpus, usable_memory_bytes

MAX_PROCESSES = 8


def count(cores: int, memory_bytes: int) -> int:
    """Return the number of pytest processes: one per core, but at most one per GB of memory.

    A two-core machine runs three processes, because many tests spend their time waiting.
    """
    return max(1, min(3 if cores == 2 else cores, memory_bytes // 10**9, MAX_PROCESSES))


if __name__ == "__main__":
    print(count(usable_cpus(), usable_memory_bytes()))
