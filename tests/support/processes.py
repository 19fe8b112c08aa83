"""Prints how many processes `make test` uses on this machine."""

from dynamo.system.resources import usable_cpus, usable_memory_bytes

MOST = 8


def count(cores: int, memory_bytes: int) -> int:
    """One for each core and GB. Two cores get three, because many tests wait."""
    return max(1, min(3 if cores == 2 else cores, memory_bytes // 10**9, MOST))


if __name__ == "__main__":
    print(count(usable_cpus(), usable_memory_bytes()))
