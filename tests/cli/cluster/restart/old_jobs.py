"""Jobs that are half done at an upgrade, for the cluster in the current folder.

    python old_jobs.py start NAME...     # by the earlier release
    python old_jobs.py finish NAME...    # by this one

The cluster has one slot. `start` pauses a job when a task reaches its `gate`. That task then ends,
and the next release starts the job again. Without names, all jobs run.
"""

import io
import pickle
import sys
import time
from pathlib import Path

import pyarrow
import pyarrow.csv
import pyarrow.parquet

from dynamo import files
from mapreduce import Cluster, Dataset, Job, Mapper

HOLD, REACHED = Path("hold").absolute(), Path("reached").absolute()
OPTIONS = {"task_per_file": True, "slow_start": 1.0, "max_running": 1}
"""Options for all jobs.

Without `max_running`, the worker receives short tasks in advance and runs them despite a pause.
"""


def wait_for(condition):
    while not condition():
        time.sleep(0.02)


def gate(item):
    if HOLD.exists():
        REACHED.touch()
        wait_for(lambda: not HOLD.exists())
    return item


def cents_by_shop(key, row):
    yield gate(row)["shop"], row["cents"]


class Columns(Mapper):
    def map_table(self, table):
        return gate(table).select(["shop", "cents"]).rename_columns(["key", "value"])


def jobs():
    def job(mapper, reducer):
        options = OPTIONS | {"input_format": "parquet", "reducers": 3}
        return Job("sales", mapper=mapper, reducer=reducer, **options)

    sales = Dataset.read(format="parquet")
    gated = sales.map_batches(gate, format="arrow")
    csv = Dataset.read(format="csv", types={"shop": int, "cents": int})
    folds = {name: ("cents", name) for name in ("sum", "mean", "min")} | {
        "n": "count",
        "reducers": 3,
    }
    pipelines = {
        "aggregate": gated.aggregate("shop", **folds),
        "median": gated.aggregate(["shop", "day"], median=("cents", "median"), reducers=3),
        "count_by": gated.count_by("day", reducers=3),
        "distinct": gated.select("shop", "day").distinct(reducers=3),
        "reduces": sales.aggregate("shop", **folds).map(gate),
        "sample": gated.sort(["day", "id"], reducers=3),
        "sort": sales.sort(["day", "id"], reducers=3).map(gate),
        "join": gated.join(sales.aggregate("shop", **folds), on="shop", broadcast=False),
        "count_distinct": gated.aggregate("shop", days=("day", "count_distinct"), reducers=3),
        "limit": gated.limit(7000),
        "unused": gated.join(sales.select("id"), on="id", broadcast=False).select("cents"),
        "csv_maps": csv.map_batches(gate, format="arrow").aggregate("shop", **folds),
        "csv_reduces": csv.aggregate("shop", **folds).map(gate),
        "steps": sales.aggregate("shop", **folds).sort("mean").map(gate).count_by("n"),
    }
    return {
        "mean": job(cents_by_shop, "mean"),
        "count": job(cents_by_shop, "count"),
        "table_mean": job(Columns, "mean"),
        "table_count": job(Columns, "count"),
        **{name: pipeline.to_job(**OPTIONS) for name, pipeline in pipelines.items()},
    }


def write_sales(store):
    """Write the sales table as Parquet and CSV files.

    The table has enough keys that shuffle pieces are stored instead of sent with task results.
    """
    Path("sales").mkdir()
    for part in range(4):
        ids = range(6000 * part, 6000 * (part + 1))
        rows = [
            {"id": n, "shop": n**3 % 5003, "day": f"d{n % 7}", "cents": n * n % 9973} for n in ids
        ]
        path = Path(f"sales/{part}.parquet")
        pyarrow.parquet.write_table(table := pyarrow.Table.from_pylist(rows), path)
        files.write(store, f"/{path}", io.BytesIO(path.read_bytes()))
        pyarrow.csv.write_csv(table, text := io.BytesIO())
        files.write(store, f"/csv/{part}.csv", io.BytesIO(text.getvalue()))


def start(cluster, name):
    job, folder = jobs()[name], "/csv" if name.startswith("csv") else "/sales"
    expected = list(cluster.submit(job, folder).results())
    Path(f"{name}.expected").write_bytes(pickle.dumps(expected))
    REACHED.unlink(missing_ok=True)
    HOLD.touch()
    running = cluster.submit(job, folder, name=name)
    wait_for(REACHED.exists)
    running.pause()
    HOLD.unlink()
    wait_for(lambda: not running.record()["tasks"])
    record = running.record()
    assert record["state"] == "running" and (record["map"]["done"] or record["step"] > 1), record


def finish(cluster, name):
    job = cluster.job(name)
    wait_for(lambda: job.record()["restarted_runs"])
    assert job.record()["paused"] and not job.record()["map"]["done"], job.record()
    job.resume()
    expected = pickle.loads(Path(f"{name}.expected").read_bytes())
    assert expected and repr(list(job.results())) == repr(expected), name
    assert not job.record()["first_error"], job.record()


if __name__ == "__main__":
    with Cluster("cluster.ini") as cluster:
        if not Path("sales").exists():
            write_sales(cluster.store)
        for name in sys.argv[2:] or jobs():
            {"start": start, "finish": finish}[sys.argv[1]](cluster, name)
