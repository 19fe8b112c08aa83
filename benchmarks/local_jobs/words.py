"""Compares four styles of word count with other tools, on 128 MB of Zipf-distributed text.

natural      `yield word, 1`, and a reducer that adds up, also as the combiner
folding      the same mapper, with `operator.add` as the combiner
map_batch    a mapper that counts a batch of lines at once
map_table    a mapper that divides a table of lines into words with pyarrow
"""

from benchmarks.data import zipf
from benchmarks.support.contest import Aim, Contestant, ours, pipeline, python, run_contest

SIZE_BYTES = 128 << 20
MANY_WORDS = 200_000
"""The vocabulary size of a second input, which is half as large and consists of eight files.

Only our first three styles and the handwritten program run on that input.
"""
COUNT = """tr -s ' ' '\\n' < "$2" | sort | uniq -c | awk '{print $2 "\\t" $1}' > "$1/part-0" """
BY_HAND = Contestant("by hand, multiprocessing", python("handwritten_words"))
NATURAL = Contestant("`local` runner, natural", ours("words"))
FOLDING = Contestant("`local` runner, folding", ours("words-folding"))
BATCHES = Contestant("`local` runner, map_batch", ours("words-batches"))
COLUMNS = Contestant("`local` runner, map_table", python("our_columns"), ("pyarrow",))
OTHERS = (
    Contestant("Unix: tr, sort, uniq", pipeline(COUNT), ("tr", "sort", "uniq", "awk")),
    Contestant("DuckDB", python("with_duckdb", "words"), ("duckdb",)),
    Contestant("PySpark, DataFrame", python("with_pyspark", "words-frame"), ("pyspark", "java")),
    Contestant("PySpark, RDD", python("with_pyspark", "words"), ("pyspark", "java")),
    Contestant("natural, on PySpark", python("our_jobs_on_spark", "words"), ("pyspark", "java")),
    Contestant("Dask, bag", python("with_dask", "words"), ("dask",)),
)
AIMS = (
    Aim(NATURAL.name, BY_HAND.name, 0.95),
    Aim(FOLDING.name, BY_HAND.name, 0.95),
    Aim(BATCHES.name, BY_HAND.name, 1.1),
    Aim(COLUMNS.name, BY_HAND.name, 0.5),
    Aim(COLUMNS.name, "DuckDB", 1.8),
)


def main() -> None:
    run_contest(
        (BY_HAND, NATURAL, FOLDING, BATCHES, COLUMNS, *OTHERS), [zipf.text(SIZE_BYTES)], AIMS
    )
    print(f"\nWith {MANY_WORDS:,} different words:\n")
    run_contest(
        (BY_HAND, NATURAL, FOLDING, BATCHES), [zipf.texts(SIZE_BYTES // 2, 8, MANY_WORDS)], AIMS
    )


if __name__ == "__main__":
    main()
