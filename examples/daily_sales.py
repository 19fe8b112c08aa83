"""Loads sales files into a table partitioned by day, and prints each day's totals.

    python examples/daily_sales.py sales/ 2024-05-01.csv 2024-05-02.csv
    python examples/daily_sales.py sales/ 2024-05-03.csv
    python examples/daily_sales.py sales/ 2024-05-01-corrected.csv
    python examples/daily_sales.py /sales 2024-05-03.csv --cluster cluster.ini

Input: CSV with the columns day, shop and cents. Output: Parquet, with a folder for each day.

A load replaces the days that it has rows for, and leaves the others. So the same command adds a day
or corrects one, and to run it twice does no harm. Other programs read the table too:

    duckdb.sql("from read_parquet('sales/*/*.parquet', hive_partitioning = true)")
    polars.scan_parquet("sales/*/*.parquet", hive_partitioning=True)
"""

import argparse

from mapreduce import Dataset


def load(table: str, files: list[str], **how) -> None:
    sales = Dataset.read(*files, columns=["day", "shop", "cents"], types={"cents": int})
    sales.write(table, partition_by="day", overwrite="partitions", **how)


def totals(table: str) -> Dataset:
    days = Dataset.read(table).aggregate("day", sales="count", cents=("cents", "sum"))
    return days.sort("day")


def main() -> None:
    parser = argparse.ArgumentParser(description="Load files of sales into a table.")
    parser.add_argument("table", help="a folder; on a cluster, a path in its store")
    parser.add_argument("files", nargs="+", help="CSV files")
    parser.add_argument("--cluster", help="the configuration of a cluster to run on")
    args = parser.parse_args()
    load(args.table, args.files, cluster=args.cluster)
    totals(args.table).show(cluster=args.cluster)


if __name__ == "__main__":
    main()
