"""The questions of `benchmarks.questions` for Polars: QUESTION OUTPUT FOLDER."""

import os
import sys

from benchmarks.programs.sql_questions import SQL, tables_of


def answer(name, output, folder):
    os.environ["POLARS_MAX_THREADS"] = "2"
    import polars

    scan = polars.scan_csv if name == "csv" else polars.scan_parquet
    tables = {table: scan(files) for table, files in tables_of(name, folder).items()}
    rows = polars.SQLContext(tables).execute(SQL[name])
    if name == "partitions":
        rows.collect().write_parquet(output, partition_by="day", compression="snappy")
    else:
        rows.sink_parquet(f"{output}/part-0.parquet", mkdir=True, compression="snappy")


if __name__ == "__main__":
    answer(*sys.argv[1:])
