"""`aggregate` and actions such as `sum` match pandas and Python under any plan."""

import dataclasses
import math
import operator
import random
import tracemalloc
from decimal import Decimal
from typing import NamedTuple

import numpy
import pandas
import pytest

from mapreduce import Dataset
from mapreduce.dataset.shuffles import aggregation
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
draw = random.Random(1)
ORDERS = [
    {
        "user": draw.choice(["ann", "bo", None]),
        "day": draw.randrange(3),
        "price": draw.choice([None, draw.random() * 10 ** draw.randrange(12)]),
    }
    for _ in range(300)
]
FIELDS = "day", "price"
PRICES = [row["price"] for row in ORDERS if row["price"] is not None]


@pytest.mark.parametrize("per_task", [17, 300])
def test_aggregate_by_several_fields_matches_pandas(per_task, monkeypatch):
    monkeypatch.setattr(aggregation, "BLOCK_ITEMS", 7)
    wanted = {name: ("price", name) for name in ("count", "sum", "mean", "min", "max")}
    rows = Dataset.from_items(ORDERS, per_task=per_task).aggregate(
        ["user", "day"], rows="count", **wanted
    )
    found = rows.to_pandas(**INLINE).sort_values(["user", "day"], ignore_index=True)
    groups = pandas.DataFrame(ORDERS).groupby(["user", "day"], dropna=False)
    expected = groups.agg(rows=("price", "size"), **wanted).reset_index()
    pandas.testing.assert_frame_equal(found, expected, check_dtype=False)


class Order(NamedTuple):
    user: str | None
    day: int
    price: float | None


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("held_share", [16, 1 << 40])
@pytest.mark.parametrize("convert", [dict, lambda row: Order(**row)])
def test_fields_and_functions_give_the_same_aggregates(held_share, convert, monkeypatch):
    monkeypatch.setattr(aggregation, "BLOCK_ITEMS", 7)
    monkeypatch.setattr(aggregation, "HELD_SHARE", held_share)
    folds = "count", "sum", "mean", "min", "max", "std", "median", "count_distinct"

    def results(rows, source):
        wanted = {f"{fold} {name}": (source(name), fold) for fold in folds for name in FIELDS}
        return Dataset.from_items(rows).aggregate("user", **wanted, n="count").collect(**INLINE)

    assert results(list(map(convert, ORDERS)), str) == results(ORDERS, operator.itemgetter)


def test_aggregates_do_not_depend_on_the_number_of_partial_results(monkeypatch):
    folds = "count", "sum", "mean", "min", "max", "std", "median", "count_distinct"
    wanted = {f"{fold} {name}": (name, fold) for fold in folds for name in FIELDS}
    aggregated = Dataset.from_items(ORDERS, per_task=300).aggregate("user", **wanted)
    from_one_partial = aggregated.collect(**INLINE)
    monkeypatch.setattr(aggregation, "BLOCK_ITEMS", 3)
    assert aggregated.collect(**INLINE) == from_one_partial


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("source", ["page", operator.itemgetter("page")])
@pytest.mark.parametrize("letter", ["a", b"a"])
def test_count_does_not_hold_the_counted_values(source, letter):
    def pages(_):
        return ({"page": letter * 500_000 if n % 2 else None} for n in range(400))

    counted = Dataset.from_items([0]).flat_map(pages).aggregate(None, n=(source, "count"))
    tracemalloc.start()
    try:
        assert counted.collect(**INLINE) == [{"n": 200}]
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 50_000_000  # the pages take twice as much


def test_aggregate_copies_the_values_of_a_reused_row():
    def reused(_):
        row = {"key": "a", "sizes": [0], "n": 0}
        for n in (2, 3, 1):
            row["n"] = row["sizes"][0] = n
            yield row

    rows = Dataset.range(1).flat_map(reused)
    found = rows.aggregate("key", most=("sizes", "max"), n=("n", "sum")).collect(**INLINE)
    assert found == [{"key": "a", "most": [3], "n": 6}]


@pytest.mark.parametrize(
    ("last", "message"), [({"n": "7"}, "sum needs numbers"), ({"m": 7}, "has no field 'n'")]
)
def test_aggregate_checks_a_bad_row_that_follows_good_rows(last, message):
    rows = Dataset.from_items([{"n": 1}, {"n": 2}, last], per_task=3)
    with pytest.raises(JobError, match=message):
        rows.aggregate(None, n=("n", "sum")).collect(**INLINE)


@pytest.mark.parametrize("per_task", [17, 100, 300])
def test_float_sums_do_not_depend_on_task_size(per_task):
    orders = Dataset.from_items(ORDERS, per_task=per_task)
    assert orders.sum("price", **INLINE) == math.fsum(PRICES)
    assert orders.mean(lambda row: row["price"], **INLINE) == math.fsum(PRICES) / len(PRICES)


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        ([], None),
        ([None], None),
        ([0.0], 0.0),
        ([2**70, 1, True], 2**70 + 2),
        ([Decimal("0.1")] * 3, Decimal("0.3")),
        ([numpy.int8(100)] * 3, 300),
        ([1.5, math.inf, 2], math.inf),
        ([math.inf, 1.5, -math.inf], math.nan),
    ],
)
def test_sum_keeps_the_numeric_type_of_its_items(items, expected):
    assert repr(Dataset.from_items(items, per_task=1).sum(**INLINE)) == repr(expected)


def test_sum_adds_numpy_vectors_elementwise():
    vectors = Dataset.range(4, per_task=3).map(lambda n: numpy.array([n, 1.0]))
    assert vectors.sum(**INLINE).tolist() == [6.0, 4.0]


def test_count_omits_only_missing_values():
    rows = Dataset.from_items([{"tags": ["a"]}, {"tags": {}}, {"tags": 0}, {"tags": None}])
    assert rows.aggregate(None, n=("tags", "count")).collect(**INLINE) == [{"n": 3}]


@dataclasses.dataclass(frozen=True)
class Word:
    text: str
    size: int


def test_keyed_operations_accept_a_field_name_as_key():
    be, to, question = words = Word("be", 2), Word("to", 2), Word("question", 8)
    dataset = Dataset.from_items(words, per_task=1)
    assert dataset.sort("text").collect(**INLINE) == [be, question, to]
    assert dataset.top(1, "size").collect(**INLINE) == [question]
    assert dataset.distinct("size").sort("size").collect(**INLINE) == [be, question]
    assert dict(dataset.count_by("size").collect(**INLINE)) == {2: 2, 8: 1}
    assert dict(dataset.group_by("size").collect(**INLINE)) == {2: [be, to], 8: [question]}
    in_order = dataset.map(lambda word: (0, word)).map_groups(lambda _, all: all, sort="text")
    assert in_order.collect(**INLINE) == [be, question, to]
    assert (dataset.min("text", **INLINE), dataset.max("size", **INLINE)) == ("be", 8)
    assert "count_by('size')" in repr(dataset.count_by("size"))


def test_reduce_keeps_item_order_and_its_function_may_mutate_arguments():
    lists = Dataset.range(10, per_task=3).filter(lambda n: n not in (3, 4, 5)).map(lambda n: [n])
    assert lists.reduce(operator.iadd, **INLINE) == [0, 1, 2, 6, 7, 8, 9]
