"""The results of `map_groups` and `map_batches` keep their labels, rows and missing values."""

import math
from collections import UserDict, namedtuple
from dataclasses import dataclass

import msgspec
import numpy
import pandas
import pytest

from mapreduce import Dataset
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError
from mapreduce.values.snapshots import snapshot

pytestmark = pytest.mark.slow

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
    def run(dataset, warning=""):
        items, printed = dataset.collect(runner="inline"), capsys.readouterr().err
        assert printed.count("warning") == bool(warning) and warning in printed
        return items

    return run


@dataclass(frozen=True)
class Spread:
    sd: float


class SpreadStruct(msgspec.Struct, frozen=True):
    sd: float


SpreadTuple = namedtuple("SpreadTuple", "sd")


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    ("way", "wrap"),
    [
        (in_groups, lambda sd: {"sd": sd}),
        (in_groups, lambda sd: [{"sd": numpy.float32(sd)}]),
        (in_groups, lambda sd: iter([{"sd": sd}])),
        (in_groups, lambda sd: {"sd": (sd,)}),
        (in_batches, lambda sd: {"sd": [sd]}),
        (in_batches, lambda sd: {"sd": numpy.array([sd])}),
        (in_batches, lambda sd: {"sd": numpy.array([sd], object)}),
        (in_batches, lambda sd: {"sd": pandas.Series([sd])}),
        (in_groups, lambda sd: pandas.DataFrame({"sd": [sd]})),
    ],
)
def test_nan_from_a_pandas_function_is_a_missing_value(way, wrap, run):
    snapshot([numpy.float32(1), numpy.float64(1)])  # from now on, these types count as immutable
    spreads = way(lambda frame: wrap(frame.sold.std()))
    assert run(spreads) == [{"sd": 0}, {"sd": None}]
    assert run(spreads.filter("round(sd, 1) > 100")) == []


@pytest.mark.parametrize(
    "wrap", [Spread, SpreadStruct, SpreadTuple, lambda sd: sd, lambda sd: ("a", {"sd": [sd]})]
)
def test_nan_becomes_none_in_items_of_any_shape(wrap, run):
    assert run(in_groups(lambda frame: [wrap(frame.sold.std())])) == [wrap(0), wrap(None)]


def test_nan_from_other_formats_is_kept(run):
    for batch_format in "list", "numpy", "arrow":
        spreads = SALES.map_batches(lambda batch: {"sd": [math.nan]}, format=batch_format)
        assert math.isnan(run(spreads)[0]["sd"])


@pytest.mark.parametrize("way", [in_groups, in_batches, in_lists, in_pairs, awaited])
def test_labels_of_describe_become_a_column(way, run):
    rows = run(way(lambda frame: frame.describe()))
    assert rows[:2] == [{"index": "count", "sold": 2}, {"index": "mean", "sold": 4}]


@pytest.mark.parametrize(
    ("function", "first_row"),
    [
        (lambda df: df[["day"]].set_index(df.day + "!"), {"index": "x!", "day": "x"}),
        (
            lambda df: df.set_index("day")[["sold"]].stack().to_frame("it"),
            {"day": "x", "level_1": "sold", "it": 4},
        ),
        (lambda df: df.describe().set_axis(["index"], axis=1), {"index_": "count", "index": 2}),
        (lambda df: {"sold": df.groupby("day").sold.sum()}, {"day": "x", "sold": 4}),
        (lambda df: {"on": df.day, "n": df.groupby("day").sold.sum()}, {"on": "x", "n": 4}),
        (lambda df: df[["sold"]].iloc[[0, 0]], {"sold": 4}),
        (lambda df: df[["day"]].set_index("day", drop=False), {"day": "x"}),
    ],
)
def test_index_becomes_a_column_unless_it_is_a_numbering_or_a_copy(function, first_row, run):
    assert list(run(in_groups(function))[0].items()) == list(first_row.items())


@pytest.mark.parametrize("way", [in_groups, in_batches])
@pytest.mark.parametrize("kind", [list, iter])
def test_yielded_frames_give_their_rows(way, kind, run):
    rows = run(way(lambda frame: kind([frame[["day"]], frame[["sold"]].describe()[2:3]])))
    assert rows == [
        *({"day": "x"}, {"day": "y"}, {"index": "std", "sold": 0}),
        *({"day": "z"}, {"index": "std", "sold": None}),
    ]


def test_stored_job_of_an_earlier_plan_version_keeps_its_results(run):
    with plan_version.recorded_in({plan_version.KEY: "4"}):
        assert run(in_groups(lambda frame: frame.describe()))[0] == {"sold": 2}
        assert list(map(len, run(in_groups(lambda frame: [frame])))) == [2, 1]


def test_frame_within_a_pair_is_one_item(run):
    pairs = run(in_groups(lambda frame: [("key", frame)]))
    assert [len(frame) for _, frame in pairs] == [2, 1]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("way", [in_lists, in_pairs, awaited])
@pytest.mark.parametrize("kind", [list, iter])
def test_frame_among_the_items_of_a_list_function_is_refused(way, kind, run):
    with pytest.raises(JobError, match=r"listed a DataFrame.*pandas\.concat"):
        run(way(lambda frame: kind([1, frame])))
    wrapped = run(way(lambda frame: kind([{"table": frame}])))
    assert [len(item["table"]) for item in wrapped] == [2, 1]
    with plan_version.recorded_in({plan_version.KEY: "4"}):
        assert list(map(len, run(way(lambda frame: kind([frame]))))) == [2, 1]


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


def test_labelled_series_of_a_dict_are_aligned(run):
    def columns(frame):
        return {"a": pandas.Series({"x": 1, "y": 2}), "b": pandas.Series({"y": 4, "x": 3})}

    rows = run(in_groups(columns))[:2]
    assert rows == [{"index": "x", "a": 1, "b": 3}, {"index": "y", "a": 2, "b": 4}]


def test_label_among_row_numbers_gives_a_column_of_strings(run):
    rows = run(in_groups(lambda frame: pandas.DataFrame({"n": [1, 1]}, index=[0, "total"])))
    assert rows[:2] == [{"index": "0", "n": 1}, {"index": "total", "n": 1}]
