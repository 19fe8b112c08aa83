"""Starts Spark's Python processes in place of `pyspark.daemon`, which it wraps.

Each worker process is forked from this daemon, so the task modules are already imported.
"""

import sys
from pathlib import Path

import mapreduce.runners.spark.tasks  # noqa: F401 - for the forks


def compiled_first(paths: list[str]) -> list[str]:
    """Reorder a module search path so that an installed PySpark precedes its source zip file.

    Spark puts the zip file first, which makes Python compile the sources at every start.

    >>> compiled_first(["/env/pyspark/python/lib/pyspark.zip", "/env"])
    ['/env', '/env/pyspark/python/lib/pyspark.zip']
    """
    zipped = {Path(path, "pyspark/python/lib") for path in paths}
    return sorted(paths, key=lambda path: Path(path).parent in zipped)


if __name__ == "__main__":
    sys.path[:] = compiled_first(sys.path)
    from pyspark.daemon import manager

    manager()
