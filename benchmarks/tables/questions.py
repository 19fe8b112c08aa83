"""Questions to tables in Parquet and CSV: `Dataset` beside Dask's DataFrame, Polars and DuckDB.

`python -m benchmarks.tables.questions --help` has the options.
"""

import argparse
import os
import statistics
from collections.abc import Sequence
from pathlib import Path

from benchmarks.data import questions_data
from benchmarks.support import cache
from benchmarks.support.contest import ROUNDS, Answer, Contestant, play, python, ratio, read_once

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
QUESTIONS = OF_PARQUET | OF_CSV
PEERS = {"dask": "Dask", "polars": "Polars", "duckdb": "DuckDB"}
AIM = 0.7
"""For the geometric mean of ours ÷ Dask, without CSV. No question should take longer than Dask,
and those that write CSV 0.3 of its time."""


def same_table(folder: Path) -> Answer:
    """What the files below a folder hold, in any order. The others round while they add,
    so numbers are compared as floats of 32 bits."""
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
        read_once(list(folder.iterdir()))
        chosen = [Contestant(one, python(f"{one}_questions", name)) for one in ("our", *peers)]
        ours, *others = play(chosen, [folder], same_table, rounds).values()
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
    parser.add_argument("--scale", type=float, default=1.0, help="times the usual size")
    parser.add_argument("--peers", nargs="*", choices=PEERS, default=tuple(PEERS))
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    return parser.parse_args()


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # as in `benchmarks.__main__`
    main(**vars(_arguments()))
