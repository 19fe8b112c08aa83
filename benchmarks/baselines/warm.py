"""Times jobs on other frameworks, excluding their startup.

Each framework runs in a separate program, which warms up and then prints each job's duration.

    python -m benchmarks.programs.warm_dask tiny 100      a tiny job, a hundred times
    python -m benchmarks.programs.warm_dask tasks 1000    a thousand empty tasks, twice
"""

import json
import os
import tempfile
import time
from collections.abc import Callable
from typing import NamedTuple

from benchmarks.support.contest import SINCE_READY, Contestant, on_ray, python
from benchmarks.support.measured import measure

PROCESSES = 2
LINES = ["to be or not to be"] * 10
"""The input of the tiny word count job."""
WARM = 5
"""The number of warm-up jobs that run before the measured jobs."""
OTHERS = (
    on_ray("Ray", "warm_ray"),
    Contestant("Dask, distributed", python("warm_dask"), ("dask", "distributed")),
    Contestant("PySpark", python("warm_pyspark"), ("pyspark", "java")),
)


class Tail(NamedTuple):
    """The median and the 99th percentile of a set of durations."""

    median_ms: float
    tail_ms: float


def reported_seconds(program: Contestant, what: str, number: int) -> list[float]:
    """Run a framework's program, and return the job durations that it prints."""
    stdout = measure([*program.command, what, str(number)]).stdout
    seconds: list[float] = json.loads(stdout.splitlines()[-1])
    return seconds


def report_seconds(
    tiny: Callable[[], None], tasks: Callable[[int], None], what: str, number: str
) -> None:
    """Time the workload named `what`, and print the durations for `reported_seconds` to read."""
    if what == "tiny":
        seconds = timed(tiny, int(number) + WARM)[WARM:]
    else:
        tasks(100)
        seconds = timed(lambda: tasks(int(number)), 2)
    print(json.dumps(seconds), flush=True)


def report_after_warm_up(
    job: Callable[[str, str], object], output: str, source: str, warm_up_source: str
) -> None:
    """Run `job(output, source)` on a warm-up input, and then time it on the real input."""
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        job(f"{folder}/output", warm_up_source)
    report_run(lambda: job(output, source))


def report_run(job: Callable[[], object]) -> None:
    """Time one run of a job, and print the duration for `contest.seconds_since_ready` to read."""
    os.sync()  # Otherwise the job would share the disk with the writes of earlier programs.
    [seconds] = timed(job, 1)
    print(f"{SINCE_READY} {seconds:.3f}", flush=True)


def timed(job: Callable[[], object], number: int) -> list[float]:
    """Run `job` `number` times, and return the duration of each run in seconds."""
    seconds = []
    for _ in range(number):
        began = time.perf_counter()
        job()
        seconds.append(time.perf_counter() - began)
    return seconds


def tail(seconds: list[float]) -> Tail:
    """Return the median and the 99th percentile, in milliseconds.

    >>> tail([0.002] * 98 + [0.001, 0.5])
    Tail(median_ms=2.0, tail_ms=500.0)
    """
    ordered = sorted(seconds)
    middle, last = (ordered[int(len(ordered) * share)] * 1000 for share in (0.5, 0.99))
    return Tail(middle, last)


def not_installed(program: Contestant, columns: int) -> str:
    """Return the table row for a framework that is not installed."""
    lacks = f"not installed: {' and '.join(program.missing)}"
    return f"| {program.name} | {lacks} |" + " |" * (columns - 2)
