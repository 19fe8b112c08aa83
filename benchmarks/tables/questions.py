"""Compares `Dataset` with Dask DataFrame, Polars and DuckDB on Parquet and CSV queries.

`python -m benchmarks.tables.questions --help` lists the options.
"""

import argparse
import os
import statistics
from collections.abc import Sequence
from pathlib import Path

from benchmarks.data import questions_data
from benchmarks.support import cache
from benchmarks.support.contest import (
    ROUNDS,
    Answer,
    Contestant,
    python,
    ratio,
    run_rounds,
    warm_page_cache,
)

ROWS = 4_000_000
SALES_ROWS = 2_000_000
OF_PARQUET = {
    "integers": "sum of integers by 100 strings",
    "floats": "mean of floats by 100 integers",
    "two_keys": "sum of floats by date and string",
    "many_groups": "sum and mean by 200,000 strings",
    "batches": "a function of pandas batches, then a sum",
    "small_join": "left join with 10,000 rows",
    "large_join": "join with 4 million rows",
    "sort": "sort by a float",
    "partitions": "`partition_by` of 30 days",
    "tpch1": "TPC-H 1",
    "tpch3": "TPC-H 3",
    "tpch6": "TPC-H 6",
}
OF_CSV = {
    "csv_sum": "CSV: sum of floats by 100 strings",
    "csv_gzip": "CSV: the same from one .csv.gz",
    "csv_wide": "CSV: the same from 100 columns",
    "csv_to_parquet": "CSV to Parquet, all columns typed",
    "csv_to_parts": "the same with `split=yes`",
    "sorted_to_csv": "CSV to CSV, sorted by a float",
    "parquet_to_csv": "Parquet to CSV",
}
WITH_WINDOWS = {"sessions": "sessions of each person", "top_n": "top 3 of each person"}
QUESTIONS = OF_PARQUET | OF_CSV | WITH_WINDOWS
PEERS = {"dask": "Dask", "polars": "Polars", "duckdb": "DuckDB"}
AIM = 0.7
"""The target for the geometric mean of our time divided by Dask's, over the Parquet queries.

No query should take longer than in Dask, and queries that write CSV should take 0.3 of Dask's time.
"""


def same_table(folder: Path) -> Answer:
    """Count and hash the rows of the files in a folder, ignoring their order.

    Numbers are compared as 32-bit floats, because the other tools accumulate rounding errors in
    sums.
    """
    import duckdb

    with duckdb.connect() as database:
        if any(folder.glob("*.csv")):
            # A sorted column may begin with nulls, so a sample would not show its type.
            rows = database.read_csv(f"{folder}/*.csv", sample_size=-1)
        else:
            rows = database.read_parquet(f"{folder}/**/*.parquet", hive_partitioning=True)
        fields = (
            f'"{name}"::VARCHAR'
            if str(kind).startswith(("VARCHAR", "DATE", "TIMESTAMP"))
            else f'"{name}"::DOUBLE::FLOAT'
            for name, kind in sorted(zip(rows.columns, rows.types))
        )
        return rows.aggregate(f"count(*), sum(hash({', '.join(fields)}))").fetchall()[0]


def data_for(name: str, scale: float) -> Path:
    if name.startswith("tpch"):
        return cache.made(f"tpch-{scale}", lambda path: questions_data.write_tpch(path, scale))
    if name in OF_CSV:
        rows = round(SALES_ROWS * scale)
        return cache.made(f"sales-{rows}", lambda path: questions_data.write_sales(path, rows))
    rows = round(ROWS * scale)
    return cache.made(f"visits-{rows}", lambda path: questions_data.write_visits(path, rows))


def main(
    names: Sequence[str] = (),
    scale: float = 1.0,
    peers: Sequence[str] = tuple(PEERS),
    rounds: int = ROUNDS,
) -> None:
    heads = ["seconds", "largest process, MiB", *(f"÷ {PEERS[peer]}" for peer in peers)]
    rows = [f"| question | {' | '.join(heads)} |", "|---|" + "---:|" * len(heads)]
    of_parquet = []
    for name in names or QUESTIONS:
        folder = data_for(name, scale)
        warm_page_cache(list(folder.iterdir()))
        chosen = [Contestant(one, python(f"{one}_questions", name)) for one in ("our", *peers)]
        ours, *others = run_rounds(chosen, [folder], same_table, rounds).values()
        ratios = [ratio(ours, other) for other in others]
        seconds = statistics.median(one.seconds for one in ours)
        peak_mib = max(one.peak_bytes for one in ours) >> 20
        rows.append(_row(f"{QUESTIONS[name]} | {seconds:.1f} | {peak_mib}", ratios))
        if name in OF_PARQUET:
            of_parquet.append(ratios)
    means = list(map(statistics.geometric_mean, zip(*of_parquet)))
    print(*rows, _row(f"geometric mean for Parquet (aim: {AIM} of Dask) | |", means), sep="\n")


def _row(first_cells: str, ratios: Sequence[float]) -> str:
    return f"| {first_cells} |" + "".join(f" {one:.2f} |" for one in ratios)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.tables.questions", description=__doc__
    )
    parser.add_argument("--only", dest="names", nargs="+", choices=QUESTIONS, default=())
    parser.add_argument("--scale", type=float, default=1.0, help="factor for the input sizes")
    parser.add_argument("--peers", nargs="*", choices=PEERS, default=tuple(PEERS))
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    return parser.parse_args()


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cache bytecode, like installed packages
    main(**vars(_arguments()))
