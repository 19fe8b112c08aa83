"""`map_groups` and `map_batches` warn about results that are probably mistakes, and no others."""

import math
from collections import UserDict

import numpy
import pandas
import pytest

from mapreduce import Dataset

SALES = Dataset.from_arrow(pandas.DataFrame({"shop": list("aab"), "day": list("xyz"), "sold": 4}))


def in_groups(function):
    return SALES.map_groups(lambda shop, frame: function(frame), by="shop", format="pandas")


def in_batches(function):
    return SALES.map_batches(function, format="pandas", size=2)


def in_lists(function):
    return SALES.map_batches(lambda rows: function(pandas.DataFrame(rows)), size=2)


def in_pairs(function):
    pairs = SALES.map(lambda row: (row["shop"], row))
    return pairs.map_groups(lambda shop, rows: function(pandas.DataFrame(list(rows))))


def awaited(function):
    async def call(rows):
        return function(pandas.DataFrame(rows))

    return SALES.map_batches(call, size=2)


@pytest.fixture
def run(capsys):
    def run(dataset, warning):
        items, printed = dataset.collect(runner="inline"), capsys.readouterr().err
        assert printed.count("warning") == bool(warning) and warning in printed
        return items

    return run


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("way", "function"),
    [
        (in_groups, lambda frame: {"sd": frame.sold.std()}),
        (in_groups, lambda frame: [{"sd": numpy.float32(frame.sold.std())}]),
        (in_batches, lambda frame: {"sd": [frame.sold.std()]}),
        (in_batches, lambda frame: {"sd": numpy.array([frame.sold.std()])}),
    ],
)
def test_nan_returned_outside_pandas_objects_is_kept_with_a_warning(way, function, run):
    assert math.isnan(run(way(function), "NaN for 'sd'")[1]["sd"])


@pytest.mark.parametrize("way", [in_groups, in_batches])
@pytest.mark.parametrize("kind", [dict, pandas.DataFrame])
def test_nan_returned_in_pandas_objects_becomes_none(way, kind, run):
    spreads = way(lambda frame: kind({"sd": pandas.Series([frame.sold.std()])}))
    assert run(spreads, "") == [{"sd": 0}, {"sd": None}]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("way", [in_groups, in_batches, in_lists, in_pairs, awaited])
def test_returning_describe_frame_warns_that_index_labels_are_lost(way, run):
    assert run(way(lambda frame: frame.describe()), "reset_index")[0] == {"sold": 2}


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("function", "warning"),
    [
        (lambda frame: frame.set_index(frame.day + "!"), "the index 'day'"),
        (lambda frame: frame.set_index("day").stack().astype(str).to_frame("it"), "without a name"),
        (lambda frame: {"sold": frame.groupby("day").sold.sum()}, "the index 'day'"),
        (lambda frame: frame.iloc[[0, 0]], ""),
        (lambda frame: frame.set_index("day"), ""),
        (lambda frame: frame.set_index(["shop", "day"], drop=False), ""),
        (lambda frame: frame.set_index(frame.day.to_numpy()), ""),
        (lambda frame: frame.describe()[:0], ""),
    ],
)
def test_returned_frame_index_warns_only_if_data_is_lost(function, warning, run):
    run(in_groups(function), warning)


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("way", [in_groups, in_lists, in_pairs, awaited])
@pytest.mark.parametrize("kind", [list, iter])
def test_data_frame_among_returned_items_is_one_item_and_warns(way, kind, run):
    items = run(way(lambda frame: kind([1, frame])), "counts as one item")
    assert list(map(type, items)) == [int, pandas.DataFrame] * 2


def test_any_mapping_of_columns_becomes_rows():
    def count(rows):
        return UserDict(count=[len(rows)])

    async def awaited(rows):
        return count(rows)

    rows = Dataset.from_items([{"shop": "a"}] * 2, per_task=2)
    for function, retries in (count, 0), (count, 1), (awaited, 1):
        counts = rows.map_batches(function, retries=retries)
        assert counts.collect(runner="inline") == [{"count": 2}]
    assert sorted(row["count"] for row in in_groups(count).collect(runner="inline")) == [1, 2]
