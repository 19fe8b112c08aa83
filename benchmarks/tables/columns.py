"""Measures the cost of omitting `select`, of `map_groups`, of missing values and of wide tables.

The figures are CPU seconds on the "inline" runner, as medians of alternating rounds.
"""

import functools
import itertools
import json
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy
import pandas
import pyarrow
import pyarrow.csv
import pyarrow.parquet

from benchmarks.data import questions_data
from benchmarks.programs import our_questions
from benchmarks.support import cache
from mapreduce import Dataset

ROUNDS = 3
SCALE = 0.3
GROUPED_ROWS = 500_000
VISITS, SURVEY_ROWS, WIDE_FIELDS = 1_000_000, 10_000, 1_500_000
GAPS = 0.03
"""The fraction of missing values in the columns that contain any."""


def shipping_priority(folder: Path, *, selects: bool) -> Any:
    """Run TPC-H query 3, with or without explicit `select` calls."""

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


def compare_groups(count: int, function: Callable[[Any], Any], gaps: float) -> None:
    def write(folder: Path) -> None:
        draw = numpy.random.default_rng(1)
        shops, sold = (draw.integers(most, size=GROUPED_ROWS) for most in (count, 100))
        columns = {"shop": shops, "day": draw.permutation(GROUPED_ROWS), "sold": sold}
        folder.mkdir(exist_ok=True)
        table = questions_data.with_nulls(pyarrow.table(columns), ["sold"], gaps)
        pyarrow.parquet.write_table(table, folder / "sales.parquet")

    def ours() -> Any:
        results = Dataset.read(sales).map_groups(
            lambda shop, frame: function(frame), by="shop", sort="day", format="pandas"
        )
        return results.to_pandas(runner="inline").total.sum()

    def theirs() -> Any:
        groups = pandas.read_parquet(sales).sort_values("day").groupby("shop")
        return groups.apply(function, include_groups=False).total.sum()

    sales = cache.made(f"groups-{count}-{gaps}", write)
    title = f"`map_groups`, {count:,} groups, {gaps:.0%} gaps, {function.__name__}"
    compare(f"{title} ÷ `groupby.apply`", ours, theirs)


def compare_question(name: str, scratch: Path) -> None:
    """Compare a query's time with and without missing values.

    The two results differ, so `tests/benchmarks/test_questions.py` checks them instead.
    """

    def answer(folder: Path) -> None:
        our_questions.answer(name, scratch / name, folder, runner="inline", overwrite=True)

    def visits(gaps: float) -> Path:
        write = functools.partial(questions_data.write_visits, rows=VISITS, gaps=gaps)
        return cache.made(f"visits-{VISITS}-{gaps}", write)

    both = (functools.partial(answer, visits(gaps)) for gaps in (GAPS, 0))
    compare(f"the question {name} with gaps ÷ without", *both)


def compare_survey(scratch: Path) -> None:
    """Compare summing twenty survey answers when a quarter are null and when they are 0."""
    names = [f"q{number}" for number in range(20)]
    answers = numpy.random.default_rng(1).integers(4, size=(SURVEY_ROWS, len(names))).tolist()
    score = " + ".join(f"coalesce({name}, 0)" for name in names)

    def total(gap: int | None) -> Callable[[], Any]:
        rows = ({name: one or gap for name, one in zip(names, row)} for row in answers)
        (path := scratch / f"{gap}.jsonl").write_text("\n".join(map(json.dumps, rows)))
        return lambda: Dataset.read(path).with_columns({"it": score}).sum("it", runner="inline")

    compare("SQL on JSON with nulls ÷ without", total(None), total(0))


def compare_width(width: int, scratch: Path) -> None:
    names, path = [f"gene{at}" for at in range(width)], scratch / "wide.csv"
    counts = numpy.random.default_rng(1).integers(1000, size=(width, WIDE_FIELDS // width))
    table = questions_data.with_nulls(pyarrow.table(list(counts), names), names, GAPS)
    pyarrow.csv.write_csv(table, path)

    def copy(rows: Dataset[Any]) -> bytes:
        rows.write(scratch / "copy", format="csv", overwrite=True, runner="inline")
        return b"".join(map(Path.read_bytes, sorted(scratch.glob("copy/*.csv"))))

    genes = Dataset.read(path, types=dict.fromkeys(names, int))
    title = f"CSV with {width:,} typed columns ÷ by rows"
    compare(title, lambda: copy(genes), lambda: copy(genes.map(dict)))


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
    for case in itertools.product((400, 10_000), (one_row, running_total), (0, GAPS)):
        compare_groups(*case)
    with tempfile.TemporaryDirectory() as scratch:
        for name in ("integers", "many_groups", "batches", "sort"):
            compare_question(name, Path(scratch))
        compare_survey(Path(scratch))
        for width in (100, 500, 2000):
            compare_width(width, Path(scratch))
