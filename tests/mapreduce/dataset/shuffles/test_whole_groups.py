"""`map_groups(by=...)` gives the same results as pandas' `groupby`."""

from datetime import datetime

import numpy
import pandas
import pyarrow
import pyarrow.compute as pc
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.arrow import group_frames, row_tables
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}
RAIN = pandas.DataFrame({"town": list("abcabca"), "day": [7, 3, 5, 1, 4, 2, 6], "mm": range(7)})
SOURCES = pytest.mark.parametrize("source", [Dataset.from_arrow, Dataset.from_pandas])


@pytest.mark.max_cases(slow=3)
@SOURCES
@pytest.mark.parametrize(
    ("batch_format", "running"),
    [
        ("pandas", lambda frame: frame.assign(mm=frame.mm.cumsum())),
        ("numpy", lambda arrays: arrays | {"mm": arrays["mm"].cumsum()}),
        ("arrow", lambda table: table.set_column(2, "mm", pc.cumulative_sum(table["mm"]))),
        ("list", lambda rows: pandas.DataFrame(rows).eval("mm = mm.cumsum()")),
    ],
)
def test_running_totals_per_group_match_pandas(source, batch_format, running):
    totals = source(RAIN, per_task=4).map_groups(
        lambda town, group: running(group), by="town", sort="day", format=batch_format, reducers=2
    )
    expected = RAIN.sort_values("day").assign(mm=lambda all_: all_.groupby("town").mm.cumsum())
    assert totals.sort("day").collect(**INLINE) == expected.to_dict("records")


def test_group_larger_than_memory_bytes_is_passed_whole():
    frame = pandas.DataFrame({"n": numpy.arange(200_000)[::-1]}).eval("k = n % 50 * (n % 3 == 0)")
    ends = Dataset.from_arrow(frame).map_groups(
        lambda k, group: {"k": k, "size": len(group), "min": group.n[0]},
        by="k",
        sort="n",
        format="pandas",
    )
    expected = frame.groupby("k").n.agg(["size", "min"]).reset_index().to_dict("records")
    assert ends.sort("k").collect(memory_bytes=1 << 20, **INLINE) == expected


def test_each_group_may_return_a_different_kind_of_result():
    def summarize(key, frame):
        return {("a",): {"mm": frame.mm.sum(), "model": len}, ("b",): frame[["mm"]]}.get(key)

    results = Dataset.from_arrow(RAIN).map_groups(summarize, by=["town"], format="pandas")
    assert repr(results.collect(**INLINE)) == repr([{"mm": 9, "model": len}, {"mm": 1}, {"mm": 4}])


@SOURCES
def test_dtypes_of_a_group_do_not_depend_on_other_groups(source):
    rows = source(pandas.DataFrame({"k": [1, 2, 2], "n": pandas.array([5, None, 6], "Int64")}))
    dtypes = rows.map_groups(lambda k, frame: [frame.n.dtype.name], by="k", format="pandas")
    assert dtypes.collect(**INLINE) == ["int64", "Int64"]


def with_missing_values(seed):
    """Return 20 three-row groups with missing values, and integers that a float would round."""
    draw, n = numpy.random.default_rng(seed), numpy.arange(60)
    columns = {
        "large": n + 2**62,
        "unsigned": n.astype("u8") + numpy.uint64(2**63),
        "small": n.astype("i1"),
        "even": n % 2 == 0,
        "half": n / 2,
        "word": n.astype(str),
    }
    gaps = {name: pyarrow.array(one, mask=draw.random(60) < 0.3) for name, one in columns.items()}
    return pyarrow.table({"k": n // 3, **gaps})


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("seed", range(3))
def test_groups_with_missing_values_convert_to_pandas_as_if_alone(seed):
    def function(k, frame):
        return frame.assign(ratio=frame.small / 4, late=frame.small > 9, zero=frame.small * 0 / 0)

    table, expected = with_missing_values(seed), []
    for k, frame in enumerate(group_frames.frames_of(table, [3] * 20, TimeRules())):
        alone = row_tables.frame_of(table.slice(3 * k, 3))
        pandas.testing.assert_frame_equal(frame, alone, check_exact=True)
        expected += row_tables.as_table(function(k, alone)).to_pylist()
    results = Dataset.from_arrow(table).map_groups(function, by="k", format="pandas")
    assert repr(results.collect(**INLINE)) == repr(expected)
    assert results.to_arrow(**INLINE).schema.types[:6] == table.schema.types[:6]


def test_missing_values_do_not_prevent_batched_conversion_of_frames():
    frames = group_frames.frames_of(with_missing_values(0), [3] * 20, TimeRules())
    first, *others = map(group_frames.kind_of, frames)
    assert others == [first] * 19


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("offset", ["", "+02:00"])
@pytest.mark.parametrize("reducers", [1, 4])
def test_group_with_only_missing_times_keeps_datetime_dtype(offset, reducers, tmp_path):
    moment = f"2024-03-01 10:00{offset}"
    (tmp_path / "a.csv").write_text(f"k,seen\na,\nb,{moment}\nc,\nd,\n")
    hours = Dataset.read(tmp_path / "a.csv", types={"seen": datetime}).map_groups(
        lambda k, frame: frame.assign(hour=frame.seen.dt.hour),
        by="k",
        format="pandas",
        reducers=reducers,
    )
    hours.write(tmp_path / "out", format="parquet", **INLINE)
    for table in (hours.to_arrow(**INLINE), pyarrow.parquet.read_table(tmp_path / "out")):
        assert table.drop_null().to_pylist() == [
            {"k": "b", "seen": datetime.fromisoformat(moment), "hour": 10}
        ]
    assert hours.sort("k").filter("hour(seen) > 0").count(**INLINE) == 1


class Sizes:
    def __call__(self, town, rows):
        yield town, len(rows)


def test_map_groups_class_with_memory_request_needs_no_extra_step():
    sizes = Dataset.from_arrow(RAIN).map_groups(Sizes, by="town", memory="100M")
    [step] = sizes.to_job().steps
    assert step.memory
    assert dict(sizes.collect(**INLINE)) == RAIN.town.value_counts().to_dict()


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (lambda frame: frame.rain, "no attribute 'rain'"),
        (lambda frame: frame.max(), "got a Series"),
        (lambda frame: "wet", "got a str"),
        (lambda frame: {"town": "c", "mm": frame.mm}, "single value for 'town'"),
        (lambda frame: frame.assign(mm=[1, "x"]).astype(object), "values of 'mm' don't fit"),
    ],
)
def test_map_groups_errors_name_the_group_key(wrong, message):
    def function(town, frame):
        return wrong(frame) if town == "c" else frame.astype(object)

    with pytest.raises((JobError, AttributeError), match=f"(?s){message}.*at the key 'c'"):
        Dataset.from_arrow(RAIN).map_groups(function, by="town", format="pandas").collect(**INLINE)


@pytest.mark.parametrize(
    "options",
    [{"by": []}, {"by": "a", "sort": True}, {"by": "a", "format": "csv"}, {"format": "pandas"}],
)
def test_invalid_map_groups_arguments_are_refused_immediately(options):
    with pytest.raises(JobError, match=list(options)[-1]):
        Dataset.range(1).map_groups(max, **options)
