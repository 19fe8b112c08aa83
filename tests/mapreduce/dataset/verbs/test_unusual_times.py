"""A time reaches functions and results as a time, or the job fails. Copies are always exact."""

import datetime
import sys

import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, Job, Step
from mapreduce.data.formats.arrow import columns
from mapreduce.errors import JobError

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

HERE = {"runner": "inline"}
REFUSAL = r"column 'at' has a time that Python can't represent.*times=text"


def table_of(kind, *counts):
    times = pa.array(counts, f"int{kind.bit_width}").view(kind)
    return pa.table({"at": times, "n": range(len(counts))})


def in_files(*tables):
    for number, table in enumerate(tables):
        pq.write_table(table, f"{number}.parquet")
    return Dataset.read("?.parquet")


def in_batches(*tables):
    return Dataset.range(len(tables), per_task=1).map_batches(
        lambda batch: tables[batch["value"][0].as_py()], size=1, format="arrow"
    )


def in_lists(*tables):
    numbers = Dataset.range(len(tables), per_task=1)
    return numbers.map_batches(lambda batch: tables[batch[0]], size=1)


SOURCES = in_files, in_batches, in_lists


# Nanoseconds -------------------------------------------------------------------------------------

UTC_NS = pa.timestamp("ns", "UTC")
KINDS = [pa.duration("ns"), pa.timestamp("ns"), pa.timestamp("ns", "America/New_York")]
DURATIONS = table_of(pa.duration("ns"), 9 * 10**9 + 1, 10**10)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_times_with_and_without_nanoseconds_compare_as_times(source, kind):
    tables = table_of(kind, 10**10, 2000), table_of(kind, 9 * 10**9 + 1, 2000)
    rows = source(*tables)
    shared = columns.values(tables[0]["at"].chunk(0))[1]
    options = {"task_per_file": source is in_files, **HERE}
    assert rows.filter(lambda row: row["at"] == shared).count(**options) == 2
    assert dict(rows.count_by("at", reducers=3).collect(**options))[shared] == 2
    assert rows.join(rows.drop("n"), on="at", broadcast=False).count(**options) == 6
    assert rows.sort("at").to_arrow(**options) == pa.concat_tables(tables).sort_by("at")
    assert rows.to_pandas(**options).equals(pa.concat_tables(tables).to_pandas())


def test_only_a_column_with_nanoseconds_has_pandas_types_unless_they_are_requested():
    rows = in_files(table_of(UTC_NS, 1000), table_of(UTC_NS, 1001))
    assert [type(row["at"]) for row in rows.collect(**HERE)] == [
        datetime.datetime,
        pandas.Timestamp,
    ]
    assert {type(row["at"]) for row in rows.collect(times="pandas", **HERE)} == {pandas.Timestamp}
    with pytest.raises(JobError, match="pandas"):
        rows.collect(times="numpy", **HERE)


def test_nanoseconds_are_exact_in_json_in_numpy_batches_and_in_results_of_sql():
    rows = in_files(table_of(UTC_NS, 1).append_column("took", pa.array([1], pa.duration("ns"))))
    [row] = rows.write("out.jsonl", **HERE)
    assert pandas.Timestamp(row["at"]).value == pandas.Timedelta(row["took"]).value == 1
    [batch] = rows.iter_batches(format="numpy", **HERE)
    assert list(batch["at"]) == [pandas.Timestamp(1, tz="UTC")]
    [row] = in_files(table_of(pa.timestamp("ns"), 1)).with_columns({"b": '"at"'}).collect(**HERE)
    assert row["b"] == pandas.Timestamp(1)


def test_job_receives_durations_with_nanoseconds():
    in_files(DURATIONS)
    job = Job("longest", input_format="parquet", mapper=lambda row: [(1, row["at"])], reducer=max)
    assert list(job.run("0.parquet", **HERE)) == [(1, datetime.timedelta(seconds=10))]


def test_sql_refuses_to_cut_off_the_nanoseconds_of_durations():
    rows = in_files(DURATIONS.rename_columns(["Took", "n"]))
    longer = "took > interval 9 seconds"
    for source in rows, rows.map(dict):
        with pytest.raises(JobError, match=r"took has a duration with nano.*df\['Took'\]"):
            source.filter(longer).count(**HERE)
        assert source.filter("took is not null and n > 0").count(**HERE) == 1
    rounded = rows.map_batches(lambda df: df.assign(Took=df.Took.dt.round("us")), format="pandas")
    assert rounded.filter(longer).count(**HERE) == 1


def test_sql_suggests_no_rounding_for_a_nested_duration():
    nested = in_files(pa.table({"trip": DURATIONS.rename_columns(["took", "n"]).to_struct_array()}))
    with pytest.raises(JobError, match=r"trip.took has a duration.*Use a function") as caught:
        nested.filter("trip.took > interval 9 seconds").count(**HERE)
    assert "round(" not in str(caught.value)


def test_sql_refuses_to_round_the_difference_of_times_with_nanoseconds():
    kind = pa.timestamp("ns")
    rows = in_files(pa.table({"a": pa.array([1000], kind), "b": pa.array([2500], kind)}))
    for form in "exact", "pandas":
        with pytest.raises(JobError, match=r"epoch_ns\(b\) - epoch_ns\(a\)"):
            rows.with_columns({"took": "b - a"}).collect(times=form, **HERE)
    for condition in (
        "epoch_ns(b) - epoch_ns(a) = 1500",
        "b::timestamp - a::timestamp > interval 0 days",
        "a - a = interval 0 days",
        "b - interval 1 day < a",
    ):
        assert rows.filter(condition).count(**HERE) == 1


# Times that Python can't represent ---------------------------------------------------------------

FAR = table_of(pa.date32(), 0, 3_000_000)


async def awaited(row):
    return row


USES = {
    "collect": lambda rows: rows.collect(**HERE),
    "take": lambda rows: rows.take(9, **HERE),
    "persist": lambda rows: rows.persist(**HERE),
    "to_pandas": lambda rows: rows.to_pandas(**HERE),
    "result of write": lambda rows: list(rows.write("out.parquet", **HERE)),
    "filter": lambda rows: rows.filter(lambda row: row["at"] == 0).count(**HERE),
    "async": lambda rows: rows.map(awaited).count(**HERE),
    "lists": lambda rows: rows.map_batches(list).count(**HERE),
    "after a shuffle": lambda rows: rows.sort("n").map(dict).count(**HERE),
    "renamed": lambda rows: rows.rename({"at": "b"}).rename({"b": "at"}).sort("at").count(**HERE),
    "max": lambda rows: rows.max("at", **HERE),
    "top": lambda rows: rows.top(1, "at").count(**HERE),
    "distinct": lambda rows: rows.distinct().count(**HERE),
    "groups": lambda rows: rows.map_groups(lambda _, group: list(group), by="n").count(**HERE),
    "numbered": lambda rows: rows.zip_with_index().collect(**HERE),
    "join": lambda rows: Dataset.from_items([{"n": 1}]).join(rows, on="n").collect(**HERE),
}


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("use", USES.values(), ids=USES)
def test_unrepresentable_time_reaches_no_function_key_or_result(use, source):
    with pytest.raises(JobError, match=REFUSAL):
        use(source(FAR.slice(0, 1), FAR))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("source", SOURCES)
def test_unrepresentable_time_can_be_copied_dropped_or_converted(source):
    rows = source(FAR)
    assert rows.sort("n").to_arrow(**HERE) == FAR
    rows.repartition(1).write("copy.parquet", **HERE)
    assert pq.read_table("copy.parquet") == FAR
    assert [row["at"] for row in rows.write("copy.csv", **HERE)] == ["1970-01-01", "+10183-09-21"]
    assert rows.filter('"at" is not null').count(**HERE) == 2
    for harmless in (
        rows.drop("at"),
        rows.with_columns({"at": 'year("at")'}),
        rows.count_by("n"),
        rows.aggregate("n", at=("at", "count")).map(dict),
        rows.map_groups(lambda _, group: group.select(["n"]), by="n", format="arrow"),
        Dataset.from_items([{"n": 0}, {"n": 1}]).join(rows, "semi", on="n"),
        Dataset.read("copy.parquet", format="parquet:times=text"),
    ):
        assert len(harmless.map(str).collect(**HERE)) == 2


@pytest.mark.parametrize("broadcast", [True, False])
def test_join_copies_an_unrepresentable_time_unless_it_is_the_key(broadcast):
    rows, numbers = in_files(FAR), Dataset.from_items([{"n": 0}, {"n": 1}])
    for left, right in (rows, numbers), (numbers, rows):
        joined = left.join(right, on="n", broadcast=broadcast)
        assert joined.to_arrow(**HERE).sort_by("n")["at"] == FAR["at"]
        with pytest.raises(JobError, match=REFUSAL):
            joined.map(str).count(**HERE)
    with pytest.raises(JobError, match=REFUSAL):
        rows.join(rows.drop("n"), on="at", broadcast=broadcast).count(**HERE)


def test_nanoseconds_without_pandas_are_only_copied(monkeypatch):
    rows = in_files(DURATIONS)
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(JobError, match=REFUSAL):
        rows.map(dict).count(**HERE)
    assert rows.to_arrow(**HERE) == DURATIONS


def test_unrepresentable_time_reaches_no_job_but_is_copied():
    in_files(FAR)
    for input_format, steps in (
        ("parquet", [Step(mapper=lambda row: [(1, 1)])]),
        ("parquet:pairs=yes", [Step(reducer=max)]),
        ("parquet", [Step(reducers=0), Step(mapper=lambda row: [(1, row)])]),
    ):
        with pytest.raises(JobError, match=REFUSAL):
            Job("use", input_format=input_format, steps=steps).run("0.parquet", **HERE)
    with pytest.raises(JobError, match=REFUSAL):
        Dataset.read("0.parquet", format="parquet:pairs=yes").sort("key").count(**HERE)
    copy = Job("copy", input_format="parquet", output_format="parquet:keys=no")
    copy.run("0.parquet", output="copy", **HERE)
    assert pq.read_table("copy") == FAR
