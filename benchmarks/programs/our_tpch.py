"""The queries 1, 3 and 6 of TPC-H as datasets, for `our_questions`."""

from datetime import date

import pyarrow
import pyarrow.compute as pc
from pyarrow.compute import field

from mapreduce import Dataset

BATCH_ROWS = 1 << 17


def discounted(items):
    price = items["l_extendedprice"]
    return pc.subtract(price, pc.multiply(price, items["l_discount"]))


def with_charges(items):
    net = discounted(items)
    if pyarrow.types.is_decimal(net.type):  # a third factor would need more than 38 digits
        net = net.cast(pyarrow.decimal128(18, 4))
    charge = pc.add(net, pc.multiply(net, items["l_tax"]))
    return items.append_column("net", net).append_column("charge", charge)


def tpch1(folder):
    key = ["l_returnflag", "l_linestatus"]
    return (
        Dataset.read(f"{folder}/lineitem")
        .filter(field("l_shipdate") <= date(1998, 9, 2))
        .select(*key, "l_quantity", "l_extendedprice", "l_discount", "l_tax")
        .map_batches(with_charges, format="arrow", size=BATCH_ROWS)
        .aggregate(
            key,
            sum_qty=("l_quantity", "sum"),
            sum_base_price=("l_extendedprice", "sum"),
            sum_disc_price=("net", "sum"),
            sum_charge=("charge", "sum"),
            avg_qty=("l_quantity", "mean"),
            avg_price=("l_extendedprice", "mean"),
            avg_disc=("l_discount", "mean"),
            count_order="count",
        )
        .sort(key)
    )


def revenues(items):
    return {"l_orderkey": items["l_orderkey"], "revenue": discounted(items)}


def tpch3(folder):
    day = date(1995, 3, 15)
    customers = (
        Dataset.read(f"{folder}/customer")
        .filter(field("c_mktsegment") == "BUILDING")
        .select("c_custkey")
    )
    orders = (
        Dataset.read(f"{folder}/orders")
        .filter(field("o_orderdate") < day)
        .select("o_orderkey", "o_custkey", "o_orderdate", "o_shippriority")
        .rename({"o_orderkey": "l_orderkey", "o_custkey": "c_custkey"})
        .join(customers, on="c_custkey")
    )
    return (
        Dataset.read(f"{folder}/lineitem")
        .filter(field("l_shipdate") > day)
        .select("l_orderkey", "l_extendedprice", "l_discount")
        .map_batches(revenues, format="arrow", size=BATCH_ROWS)
        .join(orders, on="l_orderkey")
        .aggregate(["l_orderkey", "o_orderdate", "o_shippriority"], revenue=("revenue", "sum"))
        .top(10, "revenue")
    )


def discounts(items):
    return {"revenue": pc.multiply(items["l_extendedprice"], items["l_discount"])}


def tpch6(folder):
    day, discount = field("l_shipdate"), field("l_discount")
    in_1994 = (day >= date(1994, 1, 1)) & (day < date(1995, 1, 1))
    return (
        Dataset.read(f"{folder}/lineitem")
        .filter(in_1994 & (discount > 0.045) & (discount < 0.075) & (field("l_quantity") < 24.0))
        .select("l_extendedprice", "l_discount")
        .map_batches(discounts, format="arrow", size=BATCH_ROWS)
        .aggregate(None, revenue=("revenue", "sum"))
    )
