"""Formats the resource usage of attempts, and the profile of a job."""

from collections.abc import Sequence

from dynamo.cli.views import show
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.findings import HotLine
from mapreduce.terminal import safe_name

COLUMNS = "cpu", "memory", "records"
LINES_SHOWN = 10
MIN_SHARE = 0.005
"""The profile omits source lines that took less than this fraction of the time."""


def text(usage: Usage) -> str:
    """Describe resource usage in one line.

    >>> text(Usage(cpu_seconds=1.5, peak_memory_bytes=80 << 20, records=1200))
    '1.50 s of CPU time, peak memory 80.0 MiB, 1,200 records'
    """
    cpu, memory, _ = cells(usage)
    records = show.number_of(usage.records, "record")
    return f"{cpu} of CPU time, peak memory {memory}, {records}"


def cells(usage: Usage | None) -> tuple[str, str, str]:
    """Return table cells for CPU time, peak memory and the number of records."""
    if not usage:
        return "-", "-", "-"
    cpu = show.duration(usage.cpu_seconds)
    memory = show.size(usage.peak_memory_bytes)
    return cpu, memory, f"{usage.records:,}"


def profile_rows(lines: Sequence[HotLine]) -> list[tuple[HotLine, float]]:
    """Return the user's hottest lines, then the engine's entry, each with its share of the time."""
    total_s = sum(line.seconds for line in lines) or 1.0
    rows = [(line, line.seconds / total_s) for line in lines]
    own = [(line, share) for line, share in rows if line.file and share >= MIN_SHARE]
    return own[:LINES_SHOWN] + [(line, share) for line, share in rows if not line.file]


def profile(lines: Sequence[HotLine]) -> list[str]:
    """Format a job's profile for its summary.

    >>> line = HotLine(file="wc.py", line=7, function="map", source="f(x)", seconds=3)
    >>> print("\\n".join(profile([line, HotLine(seconds=1)])))
      profile  time in all tasks, by line
        75%      3.00 s  wc.py:7 in map  f(x)
        25%      1.00 s  outside the job's code: reading, shuffle, writing
    """
    rows = profile_rows(lines)
    width = max((len(line.place) for line, _ in rows if line.file), default=0)
    shown = [
        f"   {share:>4.0%} {show.duration(line.seconds):>11}  {line.place:<{width}}  {line.source}"
        for line, share in rows
    ]
    title = ["  profile  time in all tasks, by line"] if rows else []
    return title + [safe_name(row.rstrip()) for row in shown]
