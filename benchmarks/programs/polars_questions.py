"""Runs a query of `benchmarks.tables.questions` with Polars. Arguments: QUESTION OUTPUT FOLDER."""

import functools
import os
import sys

from benchmarks.programs.sql_questions import CSV_FILES, SQL, TYPED, tables_of


def answer(name, output, folder):
    os.environ["POLARS_MAX_THREADS"] = "2"
    import polars

    scan_csv = functools.partial(polars.scan_csv, try_parse_dates=name in TYPED)
    scan = scan_csv if name in CSV_FILES else polars.scan_parquet
    tables = {table: scan(files) for table, files in tables_of(name, folder).items()}
    column = polars.col
    if name == "sessions":
        of_person = {"partition_by": "person", "order_by": ["day", "id"]}
        rows = tables["visits"].with_columns(gap=column("day").cast(int).diff().over(**of_person))
        rows = rows.with_columns(
            session=(column("gap") > 2).fill_null(False).cum_sum().over(**of_person)
        )
    elif name == "top_n":
        place = column("price").rank("ordinal", descending=True).over("person")
        rows = tables["visits"].filter(place <= 3)
    else:
        rows = polars.SQLContext(tables).execute(SQL[name])
    if name == "partitions":
        rows.collect().write_parquet(output, partition_by="day", compression="snappy")
    elif name.endswith("to_csv"):
        rows.sink_csv(f"{output}/part-0.csv", mkdir=True)
    else:
        rows.sink_parquet(f"{output}/part-0.parquet", mkdir=True, compression="snappy")


if __name__ == "__main__":
    answer(*sys.argv[1:])
