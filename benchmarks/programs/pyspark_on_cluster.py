"""Times a workload of `with_pyspark` after a warm-up, with Spark's default partitions.

`python -m benchmarks.programs.pyspark_on_cluster sort-frame OUTPUT INPUT WARM_UP_INPUT`
"""

import sys
from functools import partial

from benchmarks.baselines.warm import report_after_warm_up
from benchmarks.programs.with_pyspark import WORKLOADS, session


def run(name: str, output: str, source: str, warm_up_source: str) -> None:
    with session(partitions=None) as spark:
        report_after_warm_up(partial(WORKLOADS[name], spark), output, source, warm_up_source)


if __name__ == "__main__":
    run(*sys.argv[1:])
