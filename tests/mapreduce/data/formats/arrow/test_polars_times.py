"""Times with nanoseconds in the Polars objects that a user's function returns."""

import sys
from datetime import date, datetime, timedelta

import pytest

from mapreduce import Dataset
from mapreduce.data.formats import tabular
from tests.mapreduce.data.formats.reads import encoded

polars = pytest.importorskip("polars")
parquet = pytest.importorskip("pyarrow.parquet")
pytest.importorskip("pandas")

NANOSECONDS = [1_000, None, 1_001]
NEEDS_POLARS_2 = pytest.mark.skipif(
    polars.__version__.startswith("1."), reason="older versions panic instead of raising an error"
)


def times(counts, dtype=None):
    return polars.Series("value", counts, polars.Int64).cast(dtype or polars.Datetime("ns"))


def written(dataset, folder):
    dataset.write(folder, format="parquet", runner="inline")
    return parquet.read_table(folder)["value"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "dtype",
    [polars.Datetime("ns"), polars.Datetime("ns", "UTC"), polars.Duration("ns"), polars.Time],
    ids=str,
)
def test_returned_frame_keeps_nanoseconds(dtype, tmp_path):
    dataset = Dataset.from_items(NANOSECONDS, per_task=3).map_batches(
        lambda batch: times(batch, dtype).to_frame()
    )
    assert written(dataset, tmp_path).cast("int64").to_pylist() == NANOSECONDS


@pytest.mark.slow
@pytest.mark.parametrize("per_task", [1, 3])
@pytest.mark.parametrize(
    "operation",
    [
        lambda counts: counts.map_batches(times, size=1),
        lambda counts: counts.flat_map(lambda count: times([count]).to_frame()),
    ],
    ids=["series", "frame"],
)
def test_results_with_and_without_nanoseconds_share_a_column(operation, per_task, tmp_path):
    column = written(operation(Dataset.from_items(NANOSECONDS, per_task=per_task)), tmp_path)
    assert str(column.type) == "timestamp[ns]"
    assert column.cast("int64").to_pylist() == NANOSECONDS


async def awaited_times(counts):
    return times(counts)


@pytest.mark.slow
@pytest.mark.parametrize("policy", [{}, {"retries": 1}, {"on_error": "reject"}], ids=str)
@pytest.mark.parametrize("function", [times, awaited_times])
@pytest.mark.parametrize("method", ["flat_map", "map_batches"])
def test_series_keeps_nanoseconds_in_every_kind_of_call(method, function, policy, tmp_path):
    items = [NANOSECONDS] if method == "flat_map" else NANOSECONDS
    dataset = getattr(Dataset.from_items(items, per_task=3), method)(function, **policy)
    assert written(dataset, tmp_path).cast("int64").to_pylist() == NANOSECONDS


@pytest.mark.max_cases(slow=4)
@pytest.mark.slow
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("method", ["flat_map", "map_batches"])
@pytest.mark.parametrize(
    ("dtype", "too_large", "first"),
    [
        pytest.param(polars.Datetime("ms"), 10**15, datetime(1970, 1, 1), marks=NEEDS_POLARS_2),
        (polars.Date, 20240501, date(1970, 1, 1)),
        (polars.Duration("ms"), 2**62, timedelta(0)),
    ],
    ids=["datetime", "date", "duration"],
)
def test_item_is_rejected_if_its_series_is_out_of_range(dtype, too_large, first, method, is_async):
    def convert(counts):
        return times(counts, dtype)

    async def awaited(counts):
        return convert(counts)

    items = [[0], [too_large], [0]] if method == "flat_map" else [0, too_large, 0]
    operation = getattr(Dataset.from_items(items, per_task=3), method)
    dataset = operation(awaited if is_async else convert, on_error="reject")
    assert dataset.collect(runner="inline") == [first, first]


@pytest.mark.slow
def test_times_in_a_dict_of_series_reach_the_next_function_as_datetimes():
    rows = Dataset.from_items([1_001]).map_batches(lambda batch: {"value": times(batch)})
    assert rows.map(lambda row: row["value"].year).collect(runner="inline") == [1970]


@pytest.mark.slow
def test_items_of_a_series_of_lists_are_series():
    vectors = Dataset.from_items([1]).map_batches(lambda batch: polars.Series([[1.0, 2.0]]))
    assert vectors.map(lambda vector: list(vector * 2)).collect(runner="inline") == [[2.0, 4.0]]


def test_text_output_keeps_nanoseconds():
    assert b"00:00:00.000001001" in encoded("text", [("a", times(NANOSECONDS))])


def test_times_without_nanoseconds_are_plain_datetimes():
    assert [type(value) for value in tabular.polars_values(times([1_000]))] == [datetime]


def test_times_are_truncated_if_pyarrow_is_missing(monkeypatch):
    series = times([1_001])
    monkeypatch.setattr(polars.Series, "to_arrow", lambda self: __import__("pyarrow"))
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    assert tabular.polars_values(series) == [datetime(1970, 1, 1, microsecond=1)]
