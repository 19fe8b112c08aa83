"""The everyday workloads on Ray Data, with the same per-row functions as our pipelines.

Grouping uses Ray's sort, because the actors of its hash shuffle need more than two CPUs.
"""

import logging
import os
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import pyarrow
import pyarrow.compute
import ray
from ray.data.context import ShuffleStrategy

from benchmarks.programs import everyday_functions as user
from benchmarks.support.contest import PROCESSES, SINCE_READY


def _write_lines(output: Path, rows: ray.data.Dataset, line) -> None:
    output.mkdir()
    with (output / "part-0").open("w") as file:
        for table in rows.iter_batches(batch_size=None, batch_format="pyarrow"):
            file.writelines(f"{line(*row)}\n" for row in zip(*table.to_pydict().values()))


def _summed(table: pyarrow.Table) -> pyarrow.Table:
    sums = table.group_by("key").aggregate([("value", "sum")])
    return pyarrow.table({"key": sums["key"], "value": sums["value_sum"]})


def _totals(pairs: ray.data.Dataset) -> ray.data.Dataset:
    """Sum the values by key with Arrow, because `groupby().sum()` would run Python per key."""
    partial = pairs.map_batches(_summed, batch_format="pyarrow", batch_size=None).repartition(1)
    return partial.map_batches(_summed, batch_format="pyarrow", batch_size=None)


def pagerank(output: Path, path: str) -> None:
    """Compute PageRank by broadcasting the ranks, because Ray's join needs its hash shuffle."""

    def shares(row: dict, ranks: dict[int, float]) -> dict:
        return {"key": row["target"], "value": ranks[row["page"]] / counts[row["page"]]}

    def link(row: dict) -> dict:
        return dict(zip(("page", "target"), map(int, row["text"].split())))

    links = ray.data.read_text(path).map(link).materialize()
    counts = Counter(row["page"] for row in links.iter_rows())
    ranks = dict.fromkeys(counts, 1.0)
    for _ in range(user.ROUNDS):
        received = _totals(links.map(shares, fn_args=[ranks])).take_all()
        ranks = {row["key"]: user.damped(row["value"]) for row in received}
    output.mkdir()
    (output / "part-0").write_text("".join(f"{user.rank_line(*one)}\n" for one in ranks.items()))


def parquet(output: Path, folder: str) -> None:
    ray.data.read_parquet(folder).map(user.priced).write_parquet(str(output))


def distinct(output: Path, folder: str) -> None:
    """Remove duplicates within each block, after a sort has put equal keys in the same block."""

    def firsts(table: pyarrow.Table) -> pyarrow.Table:
        ids = table.group_by("digest").aggregate([("id", "min")])["id_min"]
        return table.filter(pyarrow.compute.is_in(table["id"], ids)).drop_columns("digest")

    keyed = ray.data.read_json(folder).map(lambda row: {**row, "digest": user.digest(row).hex()})
    kept = keyed.sort("digest").map_batches(firsts, batch_format="pyarrow", batch_size=None)
    kept.write_json(str(output))


def words(output: Path, folder: str) -> None:
    def counted(table: pyarrow.Table) -> pyarrow.Table:
        counts = Counter(word for line in table["text"].to_pylist() for word in line.split())
        return pyarrow.table({"key": list(counts), "value": list(counts.values())})

    counts = ray.data.read_text(folder).map_batches(counted, batch_format="pyarrow")
    _write_lines(output, _totals(counts), "{}\t{}".format)


def sort(output: Path, path: str) -> None:
    _write_lines(output, ray.data.read_text(path).sort("text"), str)


def sums(output: Path, folder: str) -> None:
    sales = ray.data.read_csv(folder).map(lambda row: {"key": row["shop"], "value": row["cents"]})
    _write_lines(output, _totals(sales), "{}\t{}".format)


def clean(output: Path, folder: str) -> None:
    ray.data.read_json(folder).filter(user.is_served).map(user.cleaned).write_json(str(output))


PROGRAMS = {one.__name__: one for one in (pagerank, parquet, distinct, words, sort, sums, clean)}


def run(name: str, output: Path, source: str) -> None:
    context = ray.data.DataContext.get_current()
    context.shuffle_strategy = ShuffleStrategy.SORT_SHUFFLE_PULL_BASED
    context.enable_progress_bars = False
    began = time.perf_counter()
    PROGRAMS[name](output, source)
    print(SINCE_READY, time.perf_counter() - began, flush=True)
    for path in list(output.iterdir()):
        path.rename(path.with_name(f"part-{path.name}"))


if __name__ == "__main__":
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    with tempfile.TemporaryDirectory(prefix="ray-") as folder:
        quiet = {"logging_level": logging.ERROR, "include_dashboard": False}
        ray.init("local", num_cpus=PROCESSES, _temp_dir=folder, **quiet)
        try:
            run(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
        finally:
            ray.shutdown()
