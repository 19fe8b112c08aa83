"""Times tiny jobs and empty tasks on Dask's distributed scheduler, after a warm-up.

See `benchmarks.baselines.warm`.
"""

import sys

from dask import bag
from distributed import Client

from benchmarks.baselines.warm import LINES, PROCESSES, report_seconds


def nothing(number: int) -> None:
    pass


def main(*arguments: str) -> None:
    with Client(n_workers=PROCESSES, threads_per_worker=1, dashboard_address=None) as client:

        def tiny() -> None:
            words = bag.from_sequence(LINES, npartitions=1).str.split().flatten()
            assert len(words.frequencies().compute()) > 1

        def tasks(number: int) -> None:
            client.gather(client.map(nothing, range(number), pure=False))

        report_seconds(tiny, tasks, *arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
