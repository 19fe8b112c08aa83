"""Programs that write and read tables, each with its default settings.

`write` takes a `pyarrow.Table`, and `read` returns rows. CSV files have a header.
"""

import contextlib
import multiprocessing
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import pyarrow
import pyarrow.csv
import pyarrow.dataset
import pyarrow.parquet
import pytest

from mapreduce import Dataset

ENDINGS = {"parquet": "parquet", "csv": "csv", "json": "jsonl"}


class We:
    name = "we"

    def write(self, table, folder, form, by):
        """Write `table` through a Dataset filter, so that its rows become Python objects."""
        source = folder.with_name(f"{folder.name}.source.parquet")
        pyarrow.parquet.write_table(table, source)
        self.copy(source, folder, form, by)

    def copy(self, source, folder, form="parquet", by=None):
        options = {"partition_by": by} if by else {}
        rows = Dataset.read(source).filter(lambda row: True)
        rows.write(folder, format=form.replace("json", "jsonlines"), runner="inline", **options)

    def read(self, folder, form):
        named = {"json": "jsonlines"}.get(form, form)
        return Dataset.read(folder, format=named).collect(runner="inline")


class PyArrow:
    name = "pyarrow"

    def write(self, table, folder, form, by):
        if form == "json":
            raise NotImplementedError
        layout = {"partitioning": [by], "partitioning_flavor": "hive"} if by else {}
        pyarrow.dataset.write_dataset(table, folder, format=form, **layout)

    def read(self, folder, form):
        return (
            pyarrow.dataset.dataset(folder, format=form, partitioning="hive").to_table().to_pylist()
        )


class Polars:
    name = "Polars"

    def write(self, table, folder, form, by):
        import polars

        frame = polars.from_arrow(table)
        folder.mkdir()
        if by:
            frame.write_parquet(folder, partition_by=by)
        else:
            getattr(frame, f"write_{form.replace('json', 'ndjson')}")(folder / f"a.{ENDINGS[form]}")

    def read(self, folder, form):
        import polars

        scan = getattr(polars, f"scan_{form.replace('json', 'ndjson')}")
        frame = scan(
            f"{folder}/**/part-*", **{"hive_partitioning": True} if form == "parquet" else {}
        )
        return frame.collect().to_arrow().to_pylist()


class DuckDB:
    """Reads and writes with DuckDB. `call` can run the queries in another version's process."""

    def __init__(self, name="DuckDB", call=lambda function, *arguments: function(*arguments)):
        self.name = name
        self._call = call

    def write(self, table, folder, form, by):
        folder.mkdir()
        target = f"'{folder}' (partition_by {by}," if by else f"'{folder}/a.{ENDINGS[form]}' ("
        self._call(_in_duckdb, f"copy given to {target} format {form})", table)

    def read(self, folder, form):
        return self._call(_in_duckdb, f"from read_{form}('{folder}/**/part-*')", None).to_pylist()


def _in_duckdb(query, table):
    import duckdb

    with duckdb.connect() as connection:
        if table is not None:
            connection.register("given", table)
        result = connection.sql(query)
        return None if result is None else pyarrow.table(result)


@contextlib.contextmanager
def older_duckdb(folder: Path) -> Iterator[DuckDB]:
    """Install DuckDB 1.4 into `folder`, and yield an adapter that runs it in a separate process."""
    command = [sys.executable, "-m", "pip", "install", "--no-deps", "--target", folder]
    installed = subprocess.run([*command, "duckdb==1.4.*"], capture_output=True, text=True)
    if installed.returncode:
        pytest.skip(f"pip can't install DuckDB 1.4, perhaps without an index: {installed.stderr}")
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        assert process.submit(_import_duckdb, str(folder)).result().startswith("1.4.")
        yield DuckDB("DuckDB 1.4", lambda *call: process.submit(*call).result())


def _import_duckdb(folder):
    sys.path.insert(0, folder)
    import duckdb

    return duckdb.__version__


class Spark:
    """Reads and writes tables in the running `SparkContext`.

    The session's time zone is not UTC, which exposes any confusion of local and UTC timestamps.
    """

    name = "Spark"

    def __init__(self):
        from pyspark.sql import SparkSession

        self.session = SparkSession.builder.getOrCreate().newSession()
        self.session.conf.set("spark.sql.session.timeZone", "Asia/Kolkata")

    def write(self, table, folder, form, by):
        source = folder.with_name(f"{folder.name}.source.parquet")
        pyarrow.parquet.write_table(table, source)
        writer = self.session.read.parquet(str(source)).write
        writer.save(str(folder), form, partitionBy=by, header=True)

    def read(self, folder, form):
        return self.session.read.load(str(folder), form, header=True).toArrow().to_pylist()
