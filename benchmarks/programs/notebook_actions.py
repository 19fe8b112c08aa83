"""Repeats an action, and prints the CPU seconds of the first run and the mean of later runs.

This program uses only public names, so it also runs on older versions. See
`benchmarks.local_jobs.processes`.
"""

import contextlib
import json
import os
import sys
from collections.abc import Callable

import psutil

from mapreduce import Dataset


def trivial() -> Callable[[int], object]:
    return lambda number: number + 1


def with_sklearn() -> Callable[[int], object]:
    from sklearn.linear_model import LinearRegression

    return lambda number: LinearRegression().fit([[0], [1]], [0, number]).coef_[0].round()


def with_duckdb() -> Callable[[int], object]:
    import duckdb

    return lambda number: duckdb.sql(f"select {number} + 1").fetchall()


def cpu_s() -> float:
    """Return the CPU time of this process and all its descendants, running or terminated."""
    total = sum(os.times()[:4])
    for process in psutil.Process().children(recursive=True):
        with contextlib.suppress(psutil.Error):
            total += sum(process.cpu_times()[:4])
    return total


def main(kind: str, later: str) -> None:
    numbers = Dataset.range(4, per_task=1).map(globals()[kind]())
    marks = [cpu_s()]
    for count in (1, int(later)):
        for _ in range(count):
            assert len(numbers.collect(processes=2)) == 4
        marks.append(cpu_s())
    print(json.dumps([marks[1] - marks[0], (marks[2] - marks[1]) / int(later)]))


if __name__ == "__main__":
    main(*sys.argv[1:])
