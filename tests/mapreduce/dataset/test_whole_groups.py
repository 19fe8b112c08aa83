"""`map_groups(by=)` gives what `groupby` of pandas gives."""

import numpy
import pandas
import pyarrow.compute as pc
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

INLINE = {"runner": "inline", "max_attempts": 1}
RAIN = pandas.DataFrame({"town": list("abcabca"), "day": [7, 3, 5, 1, 4, 2, 6], "mm": range(7)})
SOURCES = pytest.mark.parametrize("source", [Dataset.from_arrow, Dataset.from_pandas])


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
def test_running_totals(source, batch_format, running):
    totals = source(RAIN, per_task=4).map_groups(
        lambda town, group: running(group), by="town", sort="day", format=batch_format, reducers=2
    )
    expected = RAIN.sort_values("day").assign(mm=lambda all_: all_.groupby("town").mm.cumsum())
    assert totals.sort("day").collect(**INLINE) == expected.to_dict("records")


@pytest.mark.slow
def test_a_group_is_whole_although_it_exceeds_memory_bytes():
    frame = pandas.DataFrame({"n": numpy.arange(200_000)[::-1]}).eval("k = n % 50 * (n % 3 == 0)")
    ends = Dataset.from_arrow(frame).map_groups(
        lambda k, group: {"k": k, "size": len(group), "min": group.n[0]},
        by="k",
        sort="n",
        format="pandas",
    )
    expected = frame.groupby("k").n.agg(["size", "min"]).reset_index().to_dict("records")
    assert ends.sort("k").collect(memory_bytes=1 << 20, **INLINE) == expected


def test_each_group_may_return_another_kind_of_result():
    def summarize(key, frame):
        return {("a",): {"mm": frame.mm.sum(), "model": len}, ("b",): frame[["mm"]]}.get(key)

    results = Dataset.from_arrow(RAIN).map_groups(summarize, by=["town"], format="pandas")
    assert repr(results.collect(**INLINE)) == repr([{"mm": 9, "model": len}, {"mm": 1}, {"mm": 4}])


@SOURCES
def test_the_dtypes_of_a_group_do_not_depend_on_its_neighbours(source):
    rows = source(pandas.DataFrame({"k": [1, 2, 2], "n": pandas.array([5, None, 6], "Int64")}))
    dtypes = rows.map_groups(lambda k, frame: [frame.n.dtype.name], by="k", format="pandas")
    assert dtypes.collect(**INLINE) == ["int64", "Int64"]


class Sizes:
    def __call__(self, town, rows):
        yield town, len(rows)


def test_a_class_with_needs_runs_in_the_reduce_tasks():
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
        (lambda frame: {"town": "c", "mm": frame.mm}, "one value for 'town'"),
        (lambda frame: frame.assign(mm=[1, "x"]).astype(object), "values of 'mm' don't fit"),
    ],
)
def test_errors_name_the_key(wrong, message):
    def function(town, frame):
        return wrong(frame) if town == "c" else frame.astype(object)

    with pytest.raises((JobError, AttributeError), match=f"(?s){message}.*at the key 'c'"):
        Dataset.from_arrow(RAIN).map_groups(function, by="town", format="pandas").collect(**INLINE)


@pytest.mark.parametrize(
    "options",
    [{"by": []}, {"by": "a", "sort": True}, {"by": "a", "format": "csv"}, {"format": "pandas"}],
)
def test_bad_arguments_are_refused_at_the_call(options):
    with pytest.raises(JobError, match=list(options)[-1]):
        Dataset.range(1).map_groups(max, **options)
