"""Runs a query of `benchmarks.tables.questions` as a dataset. Arguments: QUESTION OUTPUT FOLDER."""

import sys
from datetime import date, datetime

from benchmarks.programs import our_tpch
from benchmarks.programs.sql_questions import CSV_FILES, GAP, IS_TOP, SESSION, TYPED
from mapreduce import Dataset

BATCH_ROWS = 1 << 17


def of_visits(name, folder):
    visits = Dataset.read(f"{folder}/visits")
    match name:
        case "integers":
            return visits.aggregate("town", items=("items", "sum"))
        case "floats":
            return visits.aggregate("aisle", price=("price", "mean"))
        case "two_keys":
            return visits.aggregate(["day", "town"], price=("price", "sum"))
        case "many_groups":
            return visits.aggregate("person", items=("items", "sum"), price=("price", "mean"))
        case "batches":
            some = visits.select("town", "items", "price")
            costs = some.map_batches(with_cost, format="pandas", size=BATCH_ROWS)
            return costs.aggregate("town", cost=("cost", "sum"))
        case "small_join":
            return visits.join(Dataset.read(f"{folder}/shops"), "left", on="shop")
        case "large_join":
            return visits.join(Dataset.read(f"{folder}/payments"), on="id", broadcast=False)
        case "sort":
            return visits.sort("price")
        case "partitions":
            return visits
        case "sessions":
            return visits.with_columns({"gap": GAP}).with_columns({"session": SESSION})
        case "top_n":
            return visits.filter(IS_TOP)


def of_sales(name, folder):
    if name == "parquet_to_csv":
        return Dataset.read(f"{folder}/sales")
    path = f"{folder}/{CSV_FILES[name]}"
    if name in TYPED:
        types = {"id": int, "day": date, "paid": datetime, "items": int, "price": float}
        form = "csv:split=yes" if name == "csv_to_parts" else "csv"
        return Dataset.read(path, format=form, types=types)
    sales = Dataset.read(path, types={"price": float})
    if name == "sorted_to_csv":
        return sales.sort("price")
    return sales.aggregate("town", price=("price", "sum"))


def with_cost(frame):
    return frame.assign(cost=frame["items"] * frame["price"])


def answer(name, output, folder, **options):
    if name.startswith("tpch"):
        rows = getattr(our_tpch, name)(our_tpch.Tables(folder))
    else:
        rows = of_sales(name, folder) if "csv" in name else of_visits(name, folder)
    if name.endswith("to_csv"):
        return rows.write(output, format="csv", **options)
    partition_by = "day" if name == "partitions" else ()
    return rows.write(output, format="parquet", partition_by=partition_by, **options)


if __name__ == "__main__":
    answer(*sys.argv[1:], processes=2)
