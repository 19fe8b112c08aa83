"""Measures aspects of terabyte-scale jobs: many tasks and pieces, large rows, and large sorts.

`python -m benchmarks.cluster_jobs.shapes` runs all parts, which takes hours. Arguments select a
single part:

    plan [GB]          the plan of a sort of 1,000 GB, with tiny splits
    rows [N...]        the memory of tasks, with the Nth of four shapes
    local [GB [GB]]    a local sort of 10 GB, against one of 1 GB
    cluster [GB [GB]]  the same on a cluster, with 4 GB
    ratio [GB [N]]     a sort of 1 GB, cluster against local, 3 times
"""

import functools
import signal
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager

from benchmarks.cluster_jobs import large_plan, real_sorts, row_sizes
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.contest import PROCESSES
from mapreduce.cluster.launch.cluster_keys import SETTING

GB = 10**9


def plan(size_gb: float = 1000) -> None:
    with _cluster() as running:
        large_plan.report(running, round(size_gb * GB))


def rows(*numbers: float) -> None:
    row_sizes.main([row_sizes.SHAPES[int(number) - 1] for number in numbers] or row_sizes.SHAPES)


def sort_locally(large_gb: float = 10, small_gb: float = 1) -> None:
    small, large = (real_sorts.unsorted(round(size * GB)) for size in (small_gb, large_gb))
    real_sorts.report_growth("local", real_sorts.locally, small, large)


def sort_on_a_cluster(large_gb: float = 4, small_gb: float = 1) -> None:
    small, large = (real_sorts.unsorted(round(size * GB)) for size in (small_gb, large_gb))
    with _cluster() as running:
        sort = functools.partial(real_sorts.on_the_cluster, running)
        real_sorts.report_growth("cluster", sort, small, large)


def ratio(size_gb: float = 1, rounds: float = 3) -> None:
    with _cluster() as running:
        real_sorts.report_ratio(running, real_sorts.unsorted(round(size_gb * GB)), int(rounds))


def _cluster() -> AbstractContextManager[Running]:
    return cluster(masters=1, workers=PROCESSES, slots=1, settings=SETTING)


ROWS: dict[str, Callable[..., None]] = {
    "plan": plan,
    "rows": rows,
    "local": sort_locally,
    "cluster": sort_on_a_cluster,
    "ratio": ratio,
}


def main(name: str = "", *numbers: str) -> None:
    if name and name not in ROWS:
        raise SystemExit(__doc__)
    for row in [ROWS[name]] if name else ROWS.values():
        row(*map(float, numbers))
        print(flush=True)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))  # clean up on SIGTERM too
    main(*sys.argv[1:])
