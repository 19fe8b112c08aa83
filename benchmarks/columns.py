"""What two conveniences of `Dataset` cost: leaving out `select`, and a function for each group.

Figures are processor seconds of the runner "inline": medians of rounds in turns.
"""

import statistics
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy
import pandas

from benchmarks import cache, questions_data
from mapreduce import Dataset

ROUNDS = 3
SCALE = 0.3
GROUPED_ROWS = 500_000


def shipping_priority(folder: Path, *, selects: bool) -> Any:
    """Query 3 of TPC-H."""

    def read(table: str, condition: str, names: str) -> Dataset[Any]:
        rows = Dataset.read(folder / table).filter(condition)
        return rows.select(names.split()) if selects else rows

    buyers = read("customer", "c_mktsegment = 'BUILDING'", "c_custkey")
    of_orders = "o_orderkey o_custkey o_orderdate o_shippriority"
    orders = read("orders", "o_orderdate < '1995-03-15'", of_orders)
    lines = read("lineitem", "l_shipdate > '1995-03-15'", "l_orderkey l_extendedprice l_discount")
    orders = orders.join(buyers, on={"o_custkey": "c_custkey"})
    return (
        lines.join(orders, on={"l_orderkey": "o_orderkey"})
        .with_columns({"net": "l_extendedprice * (1 - l_discount)"})
        .aggregate(["l_orderkey", "o_orderdate", "o_shippriority"], revenue=("net", "sum"))
        .top(10, "revenue")
        .collect(runner="inline")
    )


def one_row(frame: Any) -> Any:
    return pandas.DataFrame({"total": [frame.sold.sum()], "last": [frame.sold.iloc[-1]]})


def running_total(frame: Any) -> Any:
    return frame.assign(total=frame.sold.cumsum())


def compare_groups(count: int, function: Callable[[Any], Any]) -> None:
    def write(folder: Path) -> None:
        draw = numpy.random.default_rng(1)
        shops, sold = (draw.integers(most, size=GROUPED_ROWS) for most in (count, 100))
        columns = {"shop": shops, "day": draw.permutation(GROUPED_ROWS), "sold": sold}
        folder.mkdir(exist_ok=True)
        pandas.DataFrame(columns).to_parquet(folder / "sales.parquet")

    def ours() -> Any:
        results = Dataset.read(sales).map_groups(
            lambda shop, frame: function(frame), by="shop", sort="day", format="pandas"
        )
        return results.to_pandas(runner="inline").total.sum()

    def theirs() -> Any:
        groups = pandas.read_parquet(sales).sort_values("day").groupby("shop")
        return groups.apply(function, include_groups=False).total.sum()

    sales = cache.made(f"groups-{count}", write)
    compare(f"`map_groups`, {count:,} groups, {function.__name__} ÷ `groupby.apply`", ours, theirs)


def compare(title: str, *both: Callable[[], Any]) -> None:
    seconds: tuple[list[float], ...] = [], []
    answers = []
    for _ in range(ROUNDS):
        for compute, own in zip(both, seconds):
            began = time.process_time()
            answers.append(compute())
            own.append(time.process_time() - began)
    if any(answer != answers[0] for answer in answers):
        raise SystemExit(f"the answers differ: {title}")
    first, second = map(statistics.median, seconds)
    print(f"| {title} | {first:.2f} ÷ {second:.2f} | {first / second:.2f} |", flush=True)


def main() -> None:
    folder = cache.made(f"tpch-{SCALE}", lambda path: questions_data.write_tpch(path, SCALE))
    print("| | seconds | ratio |\n|---|--:|--:|")
    compare(
        "TPC-H 3 without `select` ÷ with it",
        lambda: shipping_priority(folder, selects=False),
        lambda: shipping_priority(folder, selects=True),
    )
    for count in (400, 10_000):
        for function in (one_row, running_total):
            compare_groups(count, function)
