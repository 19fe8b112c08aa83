"""Reads and writes warn if table data may be changed or lost, and otherwise print nothing."""

from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed

INLINE = {"runner": "inline"}
pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def load(table, rows, **how):
    Dataset.from_items(rows, per_task=10_000).write(table, partition_by="hour", **how, **INLINE)


def hours(*values):
    return [{"hour": value, "n": 1} for value in values]


@pytest.mark.parametrize("format", ["jsonlines", "parquet"])
def test_types_are_applied_before_columns_are_selected(format):
    rows = [{"a": "1", "b": "2"}, {"a": "x", "b": "3"}]
    Dataset.from_items(rows).write("in", format=format, **INLINE)
    Path("later.csv").write_text("a,b,c\n")
    types = dict.fromkeys("abc", int)
    chosen = Dataset.read("in", "later.csv", columns=["a", "c"], types=types, on_error="reject")
    assert list(chosen.write("out", format="jsonlines", rejects=True, **INLINE)) == [
        {"a": 1, "c": None}
    ]
    assert [one["item"] for one in Dataset.read("out/_rejected*").collect(**INLINE)] == rows[1:]


def test_conflicting_partition_column_types_fail_unless_declared():
    load("early", hours("08"))
    load("late", hours("20"))
    for table in "early", "late":
        Path(table, "_SUCCESS").unlink()  # without its record, a table's types are guessed

    def read(**options):
        both = Dataset.read("early", **options).union(Dataset.read("late", **options))
        return [row["hour"] for row in both.collect(**INLINE)]

    with pytest.raises(JobError, match=r"types=\{'hour': str\}"):
        read()
    assert read(types={"hour": int}) == [8, 20]
    assert read(types={"hour": str}) == ["08", "20"]


MANY = [{"hour": "07", "n": number, "m": 0} for number in range(3000)]


@pytest.mark.parametrize("format", ["parquet", "csv"])
@pytest.mark.parametrize(
    ("rows", "warning"),
    [
        (MANY[:2000], ""),
        ([{"hour": "08", "n": 1, "m": 0, "more": 2}], ""),
        (MANY[:1], "shrunk partitions of t: hour=07 from"),
        ([{"hour": "08", "N": 1, "m": 0}], "'n', and have 'N' instead"),
    ],
)
def test_partition_overwrite_warns_only_on_shrinkage_or_lacking_columns(
    rows, warning, format, capsys
):
    for loaded in MANY, rows:
        load("t", loaded, format=format, overwrite="partitions")
    said = capsys.readouterr().err
    assert warning in said if warning else not said


@pytest.mark.parametrize("format", ["parquet", "tsv"])
def test_append_that_shares_no_column_with_the_table_fails(format):
    load("t", MANY[:1], format=format, append=True)
    with pytest.raises(JobFailed, match="the table t"):
        load("t", [{"hour": "08", "N": 1}], format=format, append=True)
    assert Dataset.read("t").count(**INLINE) == 1


@pytest.mark.parametrize("format", ["parquet", "csv"])
def test_replacing_every_partition_may_rename_every_column(format):
    load("t", [{"hour": 1, "count": 3}], format=format, overwrite="partitions")
    load("t", hours(1), format=format, overwrite="partitions")
    assert Dataset.read("t").collect(**INLINE) == hours(1)


def test_partition_filter_fails_if_its_folder_is_spelled_differently():
    load("t", hours("07"))
    with pytest.raises(JobError, match=r"partitions=\{'hour': '07'\}"):
        Dataset.read("t", partitions={"hour": 7}).collect(**INLINE)
    assert Dataset.read("t", partitions={"hour": "07"}).count(**INLINE) == 1
    assert Dataset.read("t", partitions={"hour": 8}).count(**INLINE) == 0


@pytest.mark.parametrize("format", ["parquet", "csv"])
def test_append_works_when_old_file_contains_the_partition_column(format, capsys):
    Dataset.from_items(hours(1)).write("table/hour=1", format=format, **INLINE)
    load("table", hours(2), format=format, append=True)
    rows = Dataset.read("table", infer_types=False).collect(**INLINE)
    assert [int(row["hour"]) for row in rows] == [1, 2]
    assert not capsys.readouterr().err


def test_rewriting_old_partition_without_newer_columns_does_not_warn(capsys):
    load("table", hours(1))
    load("table", [{"hour": 2, "n": 1, "later": 1}], append=True)
    load("table", hours(1), overwrite="partitions")
    assert not capsys.readouterr().err
