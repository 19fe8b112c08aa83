"""Times a word count or a sort on Dask's distributed scheduler, after a warm-up.

`python -m benchmarks.programs.dask_on_cluster sort OUTPUT INPUT WARM_UP_INPUT`
"""

import sys

from dask import dataframe
from distributed import Client

from benchmarks.baselines.warm import PROCESSES, report_after_warm_up
from benchmarks.programs import with_dask

LOOPBACK = "127.0.0.1"
BLOCK = "64MB"
"""The size of a bag's partitions, which is also the default for a DataFrame.

Smaller partitions would handicap Dask, because it is slow to send their counts between workers.
"""


def words(output: str, text: str) -> None:
    with_dask.save(with_dask.words(text, BLOCK), output)


def sort(output: str, records: str) -> None:
    """Sort the records as a DataFrame, because bags cannot be sorted."""
    rows = dataframe.read_csv(
        records, sep="\t", names=["key", "rest"], dtype="string[pyarrow]", na_filter=False
    )
    rows.sort_values("key").to_csv(f"{output}/part-*", sep="\t", header=False, index=False)


WORKLOADS = {"words": words, "sort": sort}


def run(name: str, output: str, source: str, warm_up_source: str) -> None:
    with Client(n_workers=PROCESSES, threads_per_worker=1, host=LOOPBACK, dashboard_address=None):
        report_after_warm_up(WORKLOADS[name], output, source, warm_up_source)


if __name__ == "__main__":
    run(*sys.argv[1:])
