"""The example adds a day and corrects an earlier one. DuckDB and Polars read the same table."""

import shlex
import sys
from datetime import date
from pathlib import Path

import duckdb
import polars
import pytest

from dynamo import files
from examples import daily_sales
from mapreduce import Cluster, Dataset

pytestmark = pytest.mark.slow

FILES = {
    "2024-05-01.csv": [("2024-05-01", "north", 100), ("2024-05-01", "south", 999)],
    "2024-05-02.csv": [("2024-05-02", "north", 250)],
    "2024-05-03.csv": [("2024-05-03", "north", 30), ("2024-05-03", None, None)],
    "2024-05-01-corrected.csv": [("2024-05-01", "south", 99)],
}
FINAL = [("2024-05-01", "south", 99), ("2024-05-02", "north", 250)]
FINAL += [("2024-05-03", "", None), ("2024-05-03", "north", 30)]
TOTALS = [(date(2024, 5, 1), 1, 99), (date(2024, 5, 2), 1, 250), (date(2024, 5, 3), 2, 30)]
LOADS = [shlex.split(line)[3:] for line in daily_sales.__doc__.splitlines() if " sales/ " in line]


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, rows in FILES.items():
        lines = (",".join(str(field or "") for field in row) for row in rows)
        Path(name).write_text("\n".join(["day,shop,cents", *lines]))


def check(table, **how):
    """Check the totals of `table`, and read its local copy in sales/ with DuckDB and Polars."""
    assert [tuple(row.values()) for row in daily_sales.totals(table).collect(**how)] == TOTALS
    source = "read_parquet('sales/*/*.parquet', hive_partitioning = true)"
    assert (
        duckdb.sql(f"select day::text, shop, cents from {source} order by all").fetchall() == FINAL
    )
    frame = polars.scan_parquet("sales/*/*.parquet", hive_partitioning=True).collect()
    assert sorted(frame.select(polars.col("day").cast(str), "shop", "cents").rows()) == FINAL


def test_daily_sales_adds_and_corrects_days_locally(monkeypatch, capsys):
    for names in LOADS:
        daily_sales.load("sales", names, runner="inline")
    monkeypatch.setattr(sys, "argv", ["daily_sales.py", "sales/", *LOADS[-1]])
    daily_sales.main()
    assert capsys.readouterr().out.split()[:6] == [
        "day",
        "sales",
        "cents",
        "2024-05-01",
        "1",
        "99",
    ]
    check("sales", runner="inline")


@pytest.mark.long
def test_daily_sales_adds_and_corrects_days_on_a_cluster(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        for names in LOADS:
            daily_sales.load("/sales", names, cluster=cluster)
        for path in files.paths_under(cluster.store, "/sales"):
            Path(path[1:]).parent.mkdir(parents=True, exist_ok=True)
            Path(path[1:]).write_bytes(b"".join(files.read(cluster.store, path)))
        check("/sales", cluster=cluster)
        day = Dataset.read("sales", partitions={"day": "2024-05-02"})
        result = day.write("/sales", partition_by="day", overwrite=True, cluster=cluster)
        assert list(result) == [{"shop": "north", "cents": 250, "day": date(2024, 5, 2)}]
        assert "no rows: day=2024-05-01, day=2024-05-03;" in str(result.notes)
        Dataset.from_items([]).write("empty", partition_by="day", runner="inline")
        assert Dataset.read("empty").collect(cluster=cluster) == []
