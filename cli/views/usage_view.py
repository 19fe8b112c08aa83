"""What attempts have used, and the profile of a job, as text."""

from collections.abc import Sequence

from dynamo.cli.views import show
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.outcomes import HotLine
from mapreduce.terminal import safe_name

COLUMNS = "cpu", "memory", "records"
LINES_SHOWN = 10
LEAST_SHARE = 0.005
"""Lines with less of the time are left out."""


def text(usage: Usage) -> str:
    """
    >>> text(Usage(cpu_seconds=1.5, peak_memory_bytes=80 << 20, records=1200))
    '1.50 s of processor time, peak memory 80.0 MiB, 1,200 records'
    """
    cpu, memory, _ = cells(usage)
    records = show.number_of(usage.records, "record")
    return f"{cpu} of processor time, peak memory {memory}, {records}"


def cells(usage: Usage | None) -> tuple[str, str, str]:
    """For the `COLUMNS` of a table."""
    if not usage:
        return "-", "-", "-"
    cpu = show.duration(usage.cpu_seconds)
    memory = show.size(usage.peak_memory_bytes)
    return cpu, memory, f"{usage.records:,}"


def profile_rows(lines: Sequence[HotLine]) -> list[tuple[HotLine, float]]:
    """The user's hottest lines with their shares of all sampled time, then the engine's time."""
    total_s = sum(line.seconds for line in lines) or 1.0
    rows = [(line, line.seconds / total_s) for line in lines]
    own = [(line, share) for line, share in rows if line.file and share >= LEAST_SHARE]
    return own[:LINES_SHOWN] + [(line, share) for line, share in rows if not line.file]


def profile(lines: Sequence[HotLine]) -> list[str]:
    """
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
