"""Runs a query of `benchmarks.tables.questions` with Dask. Arguments: QUESTION OUTPUT FOLDER."""

import sys
from datetime import date

import dask
import dask.dataframe as dd

from benchmarks.programs.sql_questions import CSV_FILES, TYPED


def of_visits(name, folder):
    visits = dd.read_parquet(f"{folder}/visits")
    match name:
        case "integers":
            return visits.groupby("town").agg({"items": "sum"}).reset_index()
        case "floats":
            return visits.groupby("aisle").agg({"price": "mean"}).reset_index()
        case "two_keys":
            return with_dates(folder).groupby(["day", "town"]).agg({"price": "sum"}).reset_index()
        case "many_groups":
            return visits.groupby("person").agg({"items": "sum", "price": "mean"}).reset_index()
        case "batches":
            costs = visits[["town", "items", "price"]].map_partitions(with_cost)
            return costs.groupby("town").agg({"cost": "sum"}).reset_index()
        case "small_join":
            return with_dates(folder).merge(with_dates(folder, "shops"), how="left", on="shop")
        case "large_join":
            return with_dates(folder).merge(with_dates(folder, "payments"), on="id")
        case "sort":
            return with_dates(folder).sort_values("price")
        case "partitions":
            return with_dates(folder)
        case "sessions":
            return with_dates(folder).shuffle("person").map_partitions(with_sessions)
        case "top_n":
            return with_dates(folder).shuffle("person").map_partitions(dearest)


def of_sales(name, folder):
    if name == "parquet_to_csv":
        return dd.read_parquet(f"{folder}/sales")
    path = f"{folder}/{CSV_FILES[name]}"
    if name in TYPED:
        return dd.read_csv(path, parse_dates=["day", "paid"]).astype({"day": "date32[pyarrow]"})
    sales = dd.read_csv(path, blocksize=None if name == "csv_gzip" else "default")
    if name == "sorted_to_csv":
        return sales.sort_values("price")
    return sales.groupby("town").agg({"price": "sum"}).reset_index()


def with_dates(folder, table="visits"):
    """Read a table with Arrow types, so that dates don't become Python objects and then strings."""
    return dd.read_parquet(f"{folder}/{table}", dtype_backend="pyarrow")


def with_cost(frame):
    return frame.assign(cost=frame["items"] * frame["price"])


def with_sessions(frame):
    frame = frame.sort_values(["day", "id"], ignore_index=True)
    gap = frame.day.astype("int32[pyarrow]").groupby(frame.person).diff()
    begins = (gap > 2).fillna(False).astype("int64")
    return frame.assign(gap=gap, session=begins.groupby(frame.person).cumsum())


def dearest(frame):
    return frame.sort_values("price", ascending=False).groupby("person").head(3)


def tpch1(folder):
    items, key = with_dates(folder, "lineitem"), ["l_returnflag", "l_linestatus"]
    items = items[items.l_shipdate <= date(1998, 9, 2)]
    items = items[[*key, "l_quantity", "l_extendedprice", "l_discount", "l_tax"]]
    net = items.l_extendedprice * (1 - items.l_discount)
    groups = items.assign(net=net, charge=net * (1 + items.l_tax)).groupby(key)
    results = groups.agg(
        sum_qty=("l_quantity", "sum"),
        sum_base_price=("l_extendedprice", "sum"),
        sum_disc_price=("net", "sum"),
        sum_charge=("charge", "sum"),
        avg_qty=("l_quantity", "mean"),
        avg_price=("l_extendedprice", "mean"),
        avg_disc=("l_discount", "mean"),
        count_order=("l_quantity", "count"),
    )
    return results.reset_index().sort_values(key)


def tpch3(folder):
    customers, orders, items = (
        with_dates(folder, one) for one in ("customer", "orders", "lineitem")
    )
    day = date(1995, 3, 15)
    rows = (
        customers[customers.c_mktsegment == "BUILDING"]
        .merge(orders[orders.o_orderdate < day], left_on="c_custkey", right_on="o_custkey")
        .merge(items[items.l_shipdate > day], left_on="o_orderkey", right_on="l_orderkey")
    )
    rows = rows.assign(revenue=rows.l_extendedprice * (1 - rows.l_discount))
    sums = rows.groupby(["l_orderkey", "o_orderdate", "o_shippriority"]).agg({"revenue": "sum"})
    return sums.reset_index().nlargest(10, "revenue")


def tpch6(folder):
    items = with_dates(folder, "lineitem")
    day, discount = items.l_shipdate, items.l_discount
    in_1994 = (day >= date(1994, 1, 1)) & (day < date(1995, 1, 1))
    items = items[in_1994 & (discount > 0.045) & (discount < 0.075) & (items.l_quantity < 24)]
    revenue = (items.l_extendedprice * items.l_discount).sum().compute()
    return dd.from_dict({"revenue": [revenue]}, npartitions=1)


def answer(name, output, folder):
    tpch = {"tpch1": tpch1, "tpch3": tpch3, "tpch6": tpch6}
    with dask.config.set(scheduler="threads", num_workers=2):
        of_tables = of_sales if "csv" in name else of_visits
        rows = tpch[name](folder) if name in tpch else of_tables(name, folder)
        if name.endswith("to_csv"):
            rows.to_csv(f"{output}/part-*.csv", index=False)
            return
        rows.to_parquet(output, write_index=False, partition_on=["day"] * (name == "partitions"))


if __name__ == "__main__":
    answer(*sys.argv[1:])
