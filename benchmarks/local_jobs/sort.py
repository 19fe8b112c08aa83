"""Measures sorting a million 100-byte records into a total order across all part files."""

from benchmarks.data import tables
from benchmarks.support.contest import (
    PROCESSES,
    Aim,
    Contestant,
    in_order,
    ours,
    pipeline,
    python,
    run_contest,
)

RECORDS = 1_000_000
BY_HAND = Contestant("by hand, multiprocessing", python("handwritten_sort"))
OURS = Contestant("`local` runner, total order", ours("sort"))
FRAME = Contestant("PySpark, DataFrame", python("with_pyspark", "sort-frame"), ("pyspark", "java"))
RDD = Contestant("PySpark, RDD", python("with_pyspark", "sort"), ("pyspark", "java"))
UNIX = f'sort --parallel={PROCESSES} "$2" > "$1/part-0"'
OTHERS = (
    Contestant("Unix: sort", pipeline(UNIX), ("sort",)),
    Contestant("DuckDB", python("with_duckdb", "sort"), ("duckdb",)),
    FRAME,
    RDD,
)


def main() -> None:
    aims = [Aim(OURS.name, BY_HAND.name, 1.8)]
    aims += [Aim(OURS.name, each.name, 0.25) for each in (RDD, FRAME)]
    run_contest((BY_HAND, OURS, *OTHERS), [tables.records(RECORDS)], aims, in_order)


if __name__ == "__main__":
    main()
