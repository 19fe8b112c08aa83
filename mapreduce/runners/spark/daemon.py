"""Starts Spark's Python processes in place of `pyspark.daemon`, which it wraps.

Each process is a fork of this one, so it has the modules of tasks at once.
"""

import sys
from pathlib import Path

import mapreduce.runners.spark.tasks  # noqa: F401 - for the forks


def compiled_first(paths: list[str]) -> list[str]:
    """The module search path `paths` with an installed PySpark before the zip file of its sources.
    Spark puts that first, and Python compiles it at every start.

    >>> compiled_first(["/env/pyspark/python/lib/pyspark.zip", "/env"])
    ['/env', '/env/pyspark/python/lib/pyspark.zip']
    """
    zipped = {Path(path, "pyspark/python/lib") for path in paths}
    return sorted(paths, key=lambda path: Path(path).parent in zipped)


if __name__ == "__main__":
    sys.path[:] = compiled_first(sys.path)
    from pyspark.daemon import manager

    manager()
