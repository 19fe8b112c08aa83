"""Summarize Parquet files of taxi trips by zone and hour, without Python row functions."""

import importlib
import multiprocessing
import sys
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

INPUTS = ("trips",)
KEYS = ["zone", "hour"]
MIN_METERS = 200


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    summary = (
        Dataset.read(inputs[0])
        .filter("passengers > 0 and meters >= $meters", values={"meters": MIN_METERS})
        .with_columns({"paid": "fare_cents + tip_cents"})
        .aggregate(KEYS, trips="count", cents=("paid", "sum"), max_meters=("meters", "max"))
    )
    summary.write(output, format="parquet", **options)


def _summarize_file(path: Path) -> pa.Table:
    trips = pq.read_table(path, columns=[*KEYS, "passengers", "meters", "fare_cents", "tip_cents"])
    trips = trips.filter((pc.field("passengers") > 0) & (pc.field("meters") >= MIN_METERS))
    trips = trips.append_column("paid", pc.add(trips["fare_cents"], trips["tip_cents"]))
    return trips.group_by(KEYS).aggregate([([], "count_all"), ("paid", "sum"), ("meters", "max")])


def by_hand(inputs: list[str], output: str) -> None:
    """Summarize each file with pyarrow in a pool, and merge the summaries."""
    # pyarrow loads this slow module on demand. Importing it before the fork loads it only once.
    importlib.import_module("pyarrow.dataset")
    with multiprocessing.get_context("fork").Pool(2) as pool:
        parts = pa.concat_tables(pool.map(_summarize_file, sorted(Path(inputs[0]).iterdir())))
    merges = [("count_all", "sum"), ("paid_sum", "sum"), ("meters_max", "max")]
    names = {"count_all_sum": "trips", "paid_sum_sum": "cents", "meters_max_max": "max_meters"}
    summary = parts.group_by(KEYS).aggregate(merges).rename_columns(names)
    Path(output).mkdir(parents=True)
    pq.write_table(summary, Path(output, "part-00000.parquet"))


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
