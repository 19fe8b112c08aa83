"""Our jobs on PySpark, local[2]: see `our_jobs`.

`python -m benchmarks.programs.our_jobs_on_spark words OUTPUT INPUT`
"""

import sys
import time

from benchmarks.programs.our_jobs import JOBS
from benchmarks.programs.with_pyspark import MASTER, warm_up
from benchmarks.support.contest import SINCE_READY
from mapreduce.runners.spark.context import DEFAULTS, opened


def run(name: str, output: str, *inputs: str) -> None:
    with opened(DEFAULTS, MASTER, {}) as spark:
        warm_up(spark)
        began = time.perf_counter()
        JOBS[name](*inputs).run(output=output, runner="spark")
        print(f"{SINCE_READY} {time.perf_counter() - began:.2f}")


if __name__ == "__main__":
    run(*sys.argv[1:])
