"""Joins, groups and aggregates of values that are equal or similar, but differ in type."""

import contextlib
import math
import re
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
from mapreduce.errors import JobFailed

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


def fails_if(is_wrong, match):
    return pytest.raises(JobFailed, match=match) if is_wrong else contextlib.nullcontext()


MAY = date(2024, 5, 1)
JOINED_KEYS = [
    ([1], ["a"], True),
    ([1, "2"], [1, 2], True),
    ([MAY, "2024-05-02"], [MAY], True),
    ([(1, MAY)], [(1, "2024-05-01")], True),
    ([(1, 2)], [1], True),
    ([NOON], [datetime(2024, 1, 1)], True),
    ([1], [2.5], False),
    ([1, "guest"], [1, 2], False),
    ([1, "2"], ["a", 1], False),
    ([None, "", math.nan], [MAY], False),
    ([(1, None)], [(1, "a")], False),
    ([], ["a"], False),
    ([frozenset()], [1], False),
]


@pytest.mark.max_cases(slow=13)
@pytest.mark.parametrize("small_side", [0, 1, None])
@pytest.mark.parametrize(("left", "right", "is_wrong"), JOINED_KEYS)
def test_join_fails_if_its_keys_cannot_match_over_all_tasks(left, right, is_wrong, small_side):
    left, right = (Dataset.from_items([(k, 0) for k in keys], per_task=1) for keys in (left, right))
    with fails_if(is_wrong, "never match"):
        run_join(left.join(right, reducers=3), small_side)


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("how", ["inner", "outer", "semi", "anti"])
@pytest.mark.parametrize(("text", "is_wrong"), [("7", True), ("guest", False)])
def test_failed_join_of_tables_writes_nothing(text, is_wrong, how, parquet, tmp_path):
    mixed = Dataset.read(parquet("a", id=[8], n=[1])).union(
        Dataset.read(parquet("b", id=[None, text]))
    )
    joined = mixed.join(Dataset.read(parquet("c", id=[7, 8])), how, on="id")
    with fails_if(is_wrong, "strings that spell numbers in its keys on the left side"):
        joined.write(tmp_path / "out", format="pickle", runner="inline")
    assert (tmp_path / "out/_SUCCESS").exists() != is_wrong


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("first", "second", "is_wrong"),
    [
        (NOON, datetime(2024, 1, 1), True),
        (date(2024, 1, 2), datetime(2024, 1, 1), True),
        (1, "1", True),
        (NOON, EVENING, False),
        (1, 1.5, False),
    ],
)
def test_shuffles_fail_if_inputs_disagree_on_a_key_type(first, second, is_wrong, parquet):
    rows = Dataset.read(parquet("a", at=[first], n=[1]), parquet("b", at=[second], n=[2]))
    shuffles = rows.sort("at"), rows.count_by("at", reducers=5), rows.aggregate("at", n="count")
    for dataset in (
        *shuffles,
        rows.group_by("at"),
        rows.distinct("at"),
        rows.count_by(["n", "at"]),
    ):
        with fails_if(is_wrong, "disagree on the type of 'at'"):
            dataset.collect(runner="inline", task_per_file=True)
    same_type = rows.sort("n").with_columns({"at": "n::text"})
    assert same_type.sort("at").count(runner="inline") == 2


@pytest.mark.parametrize("as_rows", [False, True])
@pytest.mark.parametrize("size", [0, 2])
def test_type_of_a_key_column_without_values_conflicts_with_nothing(size, as_rows, parquet):
    blank = parquet(
        "blank", town=pyarrow.nulls(size, "double"), n=pyarrow.array([1] * size, "int8")
    )
    rows = Dataset.read(blank, parquet("filled", town=["Oslo"], n=[2]))
    rows = rows.filter(bool) if as_rows else rows
    ordered = rows.sort(["town", "n"]).collect(runner="inline")
    assert [row["town"] for row in ordered] == [None] * size + ["Oslo"]
    assert dict(rows.count_by("town").collect(runner="inline"))["Oslo"] == 1
    assert rows.aggregate("town", k="count").sum("k", runner="inline") == size + 1


BEFORE_SQL = [
    lambda rows: rows,
    lambda rows: rows.persist(runner="inline"),
    lambda rows: rows.sort("id"),
    lambda rows: rows.filter(bool),
]


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("before", BEFORE_SQL)
@pytest.mark.parametrize(
    ("old", "new", "condition", "is_wrong"),
    [
        ("float32", "double", "n >= 0.7", True),
        ("int64", "double", "n * 0.1 >= 0.3", True),
        ("int64", "double", "n::text = '3'", True),
        ("int64", "double", "n > 2", False),
        ("int8", "int64", "n * 2 > 2", False),
        ("float32", "double", "n is not null", False),
    ],
)
def test_sql_fails_if_the_files_numeric_types_could_change_its_result(
    old, new, condition, is_wrong, before, parquet
):
    paths = (parquet(kind, id=[1], n=pyarrow.array([3], kind)) for kind in (old, new))
    rows = before(Dataset.read(*paths))
    with fails_if(is_wrong, re.escape("""with_columns({'n': '"n"::double'})""")):
        assert rows.filter(condition).count(runner="inline", task_per_file=True) == 2
    assert rows.with_columns({"n": '"n"::double'}).filter("n * 2 = 6").count(runner="inline") == 2


@pytest.mark.parametrize("expression", ["hash(n) % 100", "bit_count(n + 1)"])
def test_sql_that_sees_the_width_of_integers_gets_one_width(expression, parquet):
    paths = [parquet(kind, n=pyarrow.array([-5], kind)) for kind in ("int32", "int64")]
    rows = Dataset.union(*map(Dataset.read, paths))
    with fails_if(True, re.escape("""with_columns({'n': '"n"::bigint'})""")):
        rows.with_columns({"m": expression}).collect(runner="inline", task_per_file=True)
    widened = rows.with_columns({"n": '"n"::bigint'}).with_columns({"m": expression})
    first, second = widened.collect(runner="inline", task_per_file=True)
    assert first == second
    for read in Dataset.read(*paths), Dataset.read(*paths).filter(bool):
        together = read.with_columns({"m": expression})
        assert together.collect(runner="inline", task_per_file=True) == [first, second]


@pytest.mark.parametrize("expression", ["hash(n::varchar)", "hash(concat(n, 'x'), n || 'x')"])
def test_hash_of_a_string_does_not_see_the_width_of_integers(expression, parquet):
    paths = [parquet(kind, n=pyarrow.array([-5], kind)) for kind in ("int32", "int64")]
    rows = Dataset.union(*map(Dataset.read, paths)).with_columns({"m": expression})
    first, second = rows.collect(runner="inline", task_per_file=True)
    assert first == second


@pytest.mark.parametrize("task_per_file", [False, True])
def test_advice_for_hash_of_integers_and_doubles_does_not_round(task_per_file, parquet):
    rows = Dataset.read(parquet("a", n=[1]), parquet("b", n=[1.5])).with_columns({"m": "hash(n)"})
    with fails_if(True, "::double"):
        rows.collect(runner="inline", task_per_file=task_per_file)


def test_sql_accepts_integers_that_pandas_makes_floats_in_some_batches(parquet):
    rows = Dataset.read(parquet("a", n=[1, 2, None, 4]))
    batches = rows.map_batches(
        lambda frame: frame.assign(m=frame["n"].to_numpy()), size=2, format="pandas"
    )
    for dataset in batches, batches.persist(runner="inline"):
        assert dataset.with_columns({"m": "m * 2"}).sum("m", runner="inline") == 14


@pytest.mark.max_cases(slow=2)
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
