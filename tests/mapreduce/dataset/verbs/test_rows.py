"""Operations on named fields match Python lists, `statistics`, numpy and DuckDB."""

import math
import operator
import random
import statistics
from collections import Counter
from decimal import Decimal

import duckdb
import numpy
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.dataset.verbs.rows import DistinctItems, DistinctKeys
from mapreduce.errors import JobError

INLINE = {"runner": "inline"}
ROWS = [{"id": 1, "name": "ann", "age": 30}, {"id": 2, "name": "bo", "age": None}]


def dataset_of(rows):
    return Dataset.from_items(rows, per_task=7)


def fields(dataset):
    """Collect each row as a list of (name, value) pairs, so that field order is compared too."""
    return [list(row.items()) for row in dataset.collect(**INLINE)]


@pytest.mark.slow
def test_fields_are_selected_dropped_and_renamed():
    rows = dataset_of(ROWS[:1])
    assert fields(rows.select("age", "id")) == fields(rows.select(["age", "id"]))
    assert fields(rows.select("age", "id")) == [[("age", 30), ("id", 1)]]
    assert fields(rows.drop("name")) == [[("id", 1), ("age", 30)]]
    swapped = rows.rename({"id": "age", "age": "id"})
    assert fields(swapped) == [[("age", 1), ("name", "ann"), ("id", 30)]]
    assert fields(dataset_of([("be", 2)]).rename({"key": "word"})) == [
        [("word", "be"), ("value", 2)]
    ]


@pytest.mark.slow
def test_a_renamed_column_keeps_its_type(tmp_path):
    table = pyarrow.table({"a": pyarrow.array([1], "int8"), "b": pyarrow.array([1], "int32")})
    pyarrow.parquet.write_table(table, tmp_path / "in.parquet")
    renamed = Dataset.read(tmp_path / "in.parquet").rename({"a": "b", "b": "c"})
    assert renamed.schema(**INLINE) == pyarrow.schema({"b": "int8", "c": "int32"})


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (lambda rows: rows.select("nmae"), r"'nmae', but a row has only \['id', 'name', 'age'\]"),
        (lambda rows: rows.drop("nmae"), "drop names the field 'nmae'"),
        (lambda rows: rows.rename({"nmae": "n"}), "rename names the field 'nmae'"),
        (lambda rows: rows.rename({"id": "age"}), "two fields 'age'"),
        (lambda rows: rows.rename({"id": "n", "age": "n"}), "without duplicates"),
        (lambda rows: rows.rename("id"), "takes a dict"),
        (lambda rows: rows.select(), "without duplicates"),
        (lambda rows: rows.select(len), "without duplicates"),
        (lambda rows: rows.join(rows, on="id"), "both sides of the join have the field 'name'"),
        (lambda rows: rows.join(rows, on="di"), "no field 'di'"),
        (lambda rows: rows.sort(["id", "age"], reverse=[True]), "one flag for each field"),
        (lambda rows: rows.sort("id", reverse=["asc"]), "one flag for each field"),
        (lambda rows: rows.sort(len, reverse=[True, False]), "keys must be tuples"),
        (lambda rows: rows.aggregate(None, q=("age", "quantile")), "a share from 0 to 1"),
        (lambda rows: rows.aggregate(None, q=("age", "quantile", 90)), "a share from 0 to 1"),
        (lambda rows: rows.aggregate(None, s=("name", "std")), "std needs numbers"),
        (lambda rows: rows.aggregate(None, m=("name", "median")), "quantile needs numbers"),
        (lambda rows: rows.aggregate(None, n="count_distinct"), "is not hashable"),
    ],
)
def test_invalid_field_operation_error_names_the_cause(make, said):
    with pytest.raises(JobError, match=said):
        make(dataset_of(ROWS)).collect(**INLINE)


def random_rows(seed, count, **choices):
    chance = random.Random(seed)
    return [{name: chance.choice(own) for name, own in choices.items()} for _ in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "broadcast"),
    [
        ("inner", True),
        ("inner", False),
        ("left", True),
        ("left", False),
        ("right", None),
        ("outer", None),
        ("semi", None),
        ("anti", None),
    ],
)
def test_joined_rows_match_duckdb(how, broadcast):
    left = random_rows(1, 12, x=range(99), a=range(4), b="pq")
    right = random_rows(2, 9, b="qr", a=range(4), y=range(99))
    with duckdb.connect() as database:
        database.register("l", pyarrow.Table.from_pylist(left))
        database.register("r", pyarrow.Table.from_pylist(right))
        found = database.execute(f"from l {how.replace('outer', 'full')} join r using (a, b)")
        names = [column[0] for column in found.description]
        expected = Counter(tuple(zip(names, row)) for row in found.fetchall())
    joined = dataset_of(left).join(dataset_of(right), how, on=["a", "b"], broadcast=broadcast)
    assert Counter(map(tuple, fields(joined))) == expected
    assert len(expected) > 1


@pytest.mark.slow
def test_unmatched_left_join_rows_have_none_for_every_right_field():
    others = Dataset.from_items([{"id": 7, "x": 1}, {"id": 8, "y": 2}], per_task=1)
    assert dataset_of(ROWS[:1]).join(others, "left", on="id").collect(**INLINE) == [
        {**ROWS[0], "x": None, "y": None}
    ]
    assert dataset_of(ROWS).join(dataset_of([]), "left", on="id").collect(**INLINE) == ROWS


def test_distinct_of_a_job_that_was_stored_with_the_combiner_add():
    stored = DistinctKeys.__new__(DistinctKeys)  # as from a pickle without attributes
    items = Dataset.from_items([{"a": 1}, {"a": 1.0}, "b", "b"], per_task=4)
    distinct = items._shuffle(stored, DistinctItems(), combiner=operator.add, reducers=1)
    assert sorted(map(repr, distinct.collect(**INLINE))) == ["'b'", "{'a': 1}"]


@pytest.mark.slow
def test_distinct_keeps_the_first_of_equal_dicts():
    rows = random_rows(3, 60, a=[1, 1.0, None, "1"], b=[[1], (1,), {"c": [1]}, {1}])
    rows = [dict(reversed(row.items())) if at % 2 else row for at, row in enumerate(rows)]
    expected = [row for at, row in enumerate(rows) if row not in rows[:at]] + ["a", ("a", 1)]
    found = dataset_of([*rows, "a", ("a", 1), "a"]).distinct(reducers=3).collect(**INLINE)
    assert sorted(map(repr, found)) == sorted(map(repr, expected))


@pytest.mark.slow
@pytest.mark.parametrize("reverse", [[False, True], [True, False], [True, True]])
def test_sort_applies_a_separate_direction_to_each_field(reverse):
    rows = random_rows(4, 80, shop=["a", "ab", "b", None], sold=[1, 2.5, 10, None], n=range(999))
    expected = rows
    for name, down in reversed(list(zip(["shop", "sold"], reverse))):
        ranked = [((row[name] is not None, row[name] or 0), row) for row in expected]
        expected = [row for _, row in sorted(ranked, key=lambda pair: pair[0], reverse=down)]
    assert (
        dataset_of(rows).sort(["shop", "sold"], reverse=reverse, reducers=3).collect(**INLINE)
        == expected
    )


@pytest.mark.slow
@pytest.mark.parametrize("numbers", [range(9), [1e9 + n / 7 for n in range(99)]])
def test_std_count_distinct_and_quantiles_are_exact_per_group(numbers):
    rows = random_rows(5, 150, key="abc", x=[*numbers, None])
    results = {"std": ("x", "std"), "different": ("x", "count_distinct"), "median": ("x", "median")}
    results |= {f"q{share}": ("x", "quantile", share) for share in (0, 0.9, 1)}
    found = dataset_of(rows).aggregate("key", **results).collect(**INLINE)
    assert len(found) == 3
    for group in found:
        own = [row["x"] for row in rows if row["key"] == group["key"] and row["x"] is not None]
        assert (group["std"], group["different"]) == (statistics.stdev(own), len(set(own)))
        quantiles = [group[name] for name in ("median", "q0", "q0.9", "q1")]
        assert quantiles == pytest.approx(numpy.quantile(own, [0.5, 0, 0.9, 1]), rel=1e-15)


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([None], [None, 0, None]),
        ([Decimal("1.5")], [None, 1, 1.5]),
        ([numpy.int8(100), numpy.float32(102), 104], [2.0, 3, 102.0]),
        ([1, 2, 3, math.nan, float("nan")], [math.nan, 4, 3.0]),
        ([1, math.inf], [math.nan, 2, math.inf]),
    ],
)
def test_std_count_distinct_and_median_handle_few_or_unusual_numbers(values, expected):
    spread = dataset_of(values).aggregate(None, a="std", b="count_distinct", c="median")
    assert repr(list(spread.collect(**INLINE)[0].values())) == repr(expected)
