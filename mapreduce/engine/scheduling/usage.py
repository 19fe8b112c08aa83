"""The resource usage of attempts, as measured by `mapreduce.features.diagnostics.metering`."""

from collections.abc import Iterable

import msgspec


class Usage(msgspec.Struct, frozen=True, kw_only=True):
    """The CPU time, peak memory and input record count of one or more attempts."""

    cpu_seconds: float = 0.0
    """The attempt's CPU time, including its subprocesses."""
    peak_memory_bytes: int = 0
    """The peak resident memory of the attempt's process or of any one of its subprocesses."""
    records: int = 0
    """The number of records that a map task read, or of pairs that a reduce task received."""


def total(usages: Iterable[Usage]) -> Usage:
    """Sum the CPU times and record counts, and take the maximum of the memory peaks.

    >>> total([Usage(cpu_seconds=1.5, peak_memory_bytes=80, records=3)] * 2)
    Usage(cpu_seconds=3.0, peak_memory_bytes=80, records=6)
    """
    cpu_seconds = 0.0
    peak_bytes = 0
    records = 0
    for usage in usages:
        cpu_seconds += usage.cpu_seconds
        records += usage.records
        if usage.peak_memory_bytes > peak_bytes:
            peak_bytes = usage.peak_memory_bytes
    return Usage(cpu_seconds=round(cpu_seconds, 3), peak_memory_bytes=peak_bytes, records=records)


def in_words(used: Usage) -> str:
    """Describe an attempt's usage for its error message, for runs that have no job history."""
    return (
        f"It had used {used.cpu_seconds:.2f} s of CPU time, and "
        f"{used.peak_memory_bytes >> 20:,} MiB of memory at its peak."
    )
