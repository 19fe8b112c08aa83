"""Joins, groups and aggregates of values that are equal or similar, but differ in type."""

import math
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from http import HTTPMethod

import numpy
import pandas
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.dataset.shuffles import joins

pytestmark = pytest.mark.slow

NOON = datetime(2024, 1, 1, 12, tzinfo=UTC)
EVENING = NOON.astimezone(timezone(timedelta(hours=9)))
LEFT_KEYS = [7, 7.0, True, "GET", HTTPMethod.PUT, EVENING, (2, "a"), numpy.int8(3)]
RIGHT_KEYS = [Decimal(7), 1, HTTPMethod.GET, "PUT", NOON, (2.0, "a"), 3]


@pytest.fixture
def parquet(tmp_path):
    def write(name, **columns):
        path = tmp_path / f"{name}.parquet"
        pyarrow.parquet.write_table(pyarrow.table(columns), path)
        return path

    return write


def run_join(joined, small_side):
    return sorted(map(repr, joined.to_job(small_sides=[small_side]).run(runner="inline")))


@pytest.mark.parametrize(("small_side", "block_values"), [(0, 9), (1, 9), (None, 9), (None, 1)])
def test_join_of_pairs_keeps_each_left_key(small_side, block_values, monkeypatch):
    monkeypatch.setattr(joins, "BLOCK_VALUES", block_values)
    left = Dataset.from_items([(key, "left") for key in LEFT_KEYS], per_task=99)
    right = Dataset.from_items([(key, n) for key in RIGHT_KEYS for n in (1, 2)], per_task=99)
    expected = sorted(repr((key, ("left", n))) for key in LEFT_KEYS for n in (1, 2))
    assert run_join(left.join(right), small_side) == expected


@pytest.mark.parametrize("small_side", [0, 1, None])
@pytest.mark.parametrize("right_key", [7, 7.0])
def test_join_of_tables_of_pairs_keeps_the_left_key(right_key, small_side, parquet):
    left = Dataset.read(parquet("left", id=[7.0, 7.0, 8.0])).count_by("id")
    right = Dataset.read(parquet("right", id=[right_key])).count_by("id")
    assert run_join(left.join(right), small_side) == ["(7.0, (2, 1))"]


def test_shuffled_join_warns_of_a_key_type_that_only_one_side_has(capsys):
    numbers = Dataset.from_items([(n, 0) for n in range(0, 600, 2)], per_task=999)
    mixed = Dataset.from_items([(kind(n), 0) for n in range(600) for kind in (int, str)])
    for left, right in (mixed, numbers), (numbers, mixed), (mixed, mixed):
        left.join(right, broadcast=False).collect(runner="inline")
        assert ("never match" in capsys.readouterr().err) == (left is not right)


@pytest.mark.parametrize(
    ("first", "second", "warns"),
    [
        (NOON, datetime(2024, 1, 1), True),
        (date(2024, 1, 2), datetime(2024, 1, 1), True),
        (1, "1", True),
        (NOON, EVENING, False),
        (1, 1.5, False),
    ],
)
def test_shuffles_warn_if_inputs_disagree_on_a_key_type(first, second, warns, parquet, capsys):
    rows = Dataset.read(parquet("a", at=[first], n=[1]), parquet("b", at=[second], n=[2]))
    for dataset in rows.sort("at"), rows.count_by("at"), rows.aggregate("at", n="count"):
        dataset.collect(runner="inline")
        assert ("disagree on the type" in capsys.readouterr().err) == warns
    rows.sort("n").collect(runner="inline")
    assert "disagree on the type" not in capsys.readouterr().err


@pytest.mark.parametrize(
    "values",
    [
        [{"a": 1}, {"b": 2}],
        [[1], [0.5]],
        [Decimal("1.5"), Decimal("1.125")],
        ["a", b"b"],
        [date(2024, 1, 1), datetime(2024, 1, 1, 12)],
        ["a", True, date(2024, 1, 1), None],
    ],
)
def test_frames_returned_by_map_groups_do_not_coerce_each_others_types(values, parquet):
    values = values * 8

    def frame_for(key, _):
        return pandas.DataFrame({"value": [values[key]]}, dtype=object)

    rows = Dataset.read(parquet("keys", key=range(len(values))))
    results = rows.map_groups(frame_for, by="key", format="pandas", reducers=1)
    assert repr([row["value"] for row in results.collect(runner="inline")]) == repr(values)


def test_count_omits_missing_times():
    times = [numpy.datetime64("NaT", "s"), numpy.timedelta64("NaT", "s"), pandas.NaT, NOON]
    counted = Dataset.from_items({"at": time} for time in times).aggregate(None, n=("at", "count"))
    assert counted.collect(runner="inline") == [{"n": 1}]


@pytest.mark.parametrize("collection", [tuple, frozenset])
def test_count_distinct_treats_nested_nans_as_one_value(collection):
    values = Dataset.range(6).map(lambda n: collection([n % 2, n * math.nan]))
    assert values.aggregate(None, n="count_distinct").collect(runner="inline") == [{"n": 2}]


@pytest.mark.parametrize("minute", [timedelta(minutes=1), pandas.Timedelta(minutes=1)])
def test_sum_by_key_adds_durations(minute):
    calls = Dataset.from_items([("ann", None), ("ann", minute), ("ann", minute)])
    assert calls.reduce_by_key("sum").collect(runner="inline") == [("ann", 2 * minute)]
