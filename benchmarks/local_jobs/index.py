"""Measures an inverted index of 32 MB, which maps each word to its sorted document names."""

from benchmarks.data import zipf
from benchmarks.support.contest import (
    PROCESSES,
    Aim,
    Contestant,
    ours,
    pipeline,
    python,
    run_contest,
)

SIZE_BYTES = 32 << 20
PAIRS = """awk '{ for (i = 2; i <= NF; i++) print $i, $1 }' "$2" """
GATHER = """awk '
    NR == 1 || $1 "" != word { if (NR > 1) print ""; word = $1 ""; printf "%s\\t%s", $1, $2; next }
    { printf " %s", $2 }
    END { print "" }' """
UNIX = f'{PAIRS} | sort -u --parallel={PROCESSES} | {GATHER} > "$1/part-0"'
BY_HAND = Contestant("by hand, multiprocessing", python("handwritten_index"))
OURS = Contestant("`local` runner", ours("index"))
OTHERS = (
    Contestant("Unix: awk, sort, awk", pipeline(UNIX), ("awk", "sort")),
    Contestant("DuckDB", python("with_duckdb", "index"), ("duckdb",)),
    Contestant("PySpark, DataFrame", python("with_pyspark", "index-frame"), ("pyspark", "java")),
    Contestant("PySpark, RDD", python("with_pyspark", "index"), ("pyspark", "java")),
    Contestant("Dask, bag", python("with_dask", "index"), ("dask",)),
)


def main() -> None:
    aims = (Aim(OURS.name, BY_HAND.name, 1.0),)
    run_contest((BY_HAND, OURS, *OTHERS), [zipf.documents(SIZE_BYTES)], aims)


if __name__ == "__main__":
    main()
