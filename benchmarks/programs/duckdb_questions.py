"""Runs a query of `benchmarks.tables.questions` with DuckDB. Arguments: QUESTION OUTPUT FOLDER."""

import sys
from pathlib import Path

import duckdb

from benchmarks.programs.sql_questions import SQL, tables_of


def answer(name, output, folder):
    with duckdb.connect(config={"threads": 2}) as database:
        for table, files in tables_of(name, folder).items():
            database.execute(f"CREATE VIEW {table} AS FROM '{files}'")
        Path(output).mkdir()
        ending = "csv" if name.endswith("to_csv") else "parquet"
        target = f"'{output}/part-0.{ending}'"
        if name == "partitions":
            target = f"'{output}' (FORMAT parquet, PARTITION_BY (day))"
        database.execute(f"COPY ({SQL[name]}) TO {target}")


if __name__ == "__main__":
    answer(*sys.argv[1:])
