"""What an attempt has used. `mapreduce.features.diagnostics.metering` measures it."""

from collections.abc import Iterable

import msgspec


class Usage(msgspec.Struct, frozen=True, kw_only=True):
    """The resources and the input of one attempt, or of several."""

    cpu_seconds: float = 0.0
    """Processor time, with that of the programs that it has run."""
    peak_memory_bytes: int = 0
    """The most resident memory that its process, or one of those programs, had while it ran."""
    records: int = 0
    """The records that a map task has read, or the pairs that a reduce task has got."""


def total(usages: Iterable[Usage]) -> Usage:
    """The sums, and the highest peak.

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
    """A line for the error of an attempt, where no history shows what it has used."""
    return (
        f"It had used {used.cpu_seconds:.2f} s of processor time, and "
        f"{used.peak_memory_bytes >> 20:,} MiB of memory at its peak."
    )
