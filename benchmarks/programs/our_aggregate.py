"""Computes sums and counts by a field with `Dataset.aggregate`."""

import sys

from mapreduce import Dataset

PROCESSES = 2


def run(output: str, path: str) -> None:
    totals = Dataset.read(path).aggregate("key", total=("value", "sum"), rows="count")
    totals.map(lambda row: tuple(row.values())).write(output, processes=PROCESSES)


if __name__ == "__main__":
    run(*sys.argv[1:])
