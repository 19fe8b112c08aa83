"""Tests partition folder names as written by other programs and earlier releases."""

import json
from datetime import UTC, date, datetime

import numpy
import pandas
import pytest

from mapreduce import Dataset
from mapreduce.data.formats import hive
from mapreduce.errors import JobError

INLINE = {"runner": "inline"}


def write(table, rows, **how):
    return Dataset.from_items(rows).write(
        table, format="jsonlines", partition_by="v", **how, **INLINE
    )


def read(table, **options):
    return sorted(Dataset.read(table, **options).collect(**INLINE), key=lambda row: row["n"])


def table_with(folder, values):
    for number, value in enumerate(values):
        (folder / f"v={value}").mkdir()
        (folder / f"v={value}/part-00000.jsonl").write_text(json.dumps({"n": number}))
    return folder


def test_partition_folder_names_percent_encode_only_ascii_characters(tmp_path):
    write(tmp_path, [{"v": "São Paulo/東京", "n": 0}])
    assert [path.name for path in tmp_path.glob("v=*")] == ["v=São%20Paulo%2F東京"]


@pytest.mark.slow
def test_encoded_and_unencoded_folder_names_are_the_same_partition(tmp_path):
    table = table_with(tmp_path, ["Z%C3%BCrich", "K%C3%B6ln"])
    write(table, [{"v": "Zürich", "n": 2}], append=True)
    assert [row["n"] for row in read(table, partitions={"v": "Zürich"})] == [0, 2]
    write(table, [{"v": "Zürich", "n": 3}], overwrite="partitions")
    assert read(table) == [{"n": 1, "v": "Köln"}, {"n": 3, "v": "Zürich"}]
    assert not (table / "v=Z%C3%BCrich").exists()


@pytest.mark.slow
def test_overwrite_does_not_report_a_reencoded_partition_as_deleted(tmp_path, capsys):
    write(table_with(tmp_path, ["K%C3%B6ln", "Rome"]), [{"v": "Köln", "n": 2}], overwrite=True)
    assert "no rows: v=Rome;" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("folders", "values"),
    [
        (["7", "NULL", "__HIVE_DEFAULT_PARTITION__"], [7, None, None]),
        (["a", "7", "NULL"], ["a", "7", "NULL"]),
        (["NULL", "__HIVE_DEFAULT_PARTITION__"], ["NULL", None]),
    ],
)
def test_partition_folder_named_null_is_none_only_in_an_integer_column(folders, values, tmp_path):
    rows = read(table_with(tmp_path, folders))
    assert [row["v"] for row in rows] == values
    if missing := [row for row in rows if row["v"] is None]:
        assert read(tmp_path, partitions={"v": None}) == missing
    else:  # the table's writer may have meant None
        with pytest.raises(JobError, match="the folder is v=NULL"):
            read(tmp_path, partitions={"v": None})


MAY = "2024-05-01"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "read_back"),
    [
        (numpy.datetime64(MAY, "ns"), datetime.fromisoformat(MAY)),
        (numpy.datetime64(MAY, "us"), datetime.fromisoformat(MAY)),
        (numpy.datetime64(MAY), date.fromisoformat(MAY)),
        (numpy.datetime64(f"{MAY}T00:00:00.000000001"), f"{MAY} 00:00:00.000000001"),
        (numpy.datetime64("12024-05-01"), "12024-05-01"),
    ],
)
def test_numpy_time_is_named_as_a_time(value, read_back, tmp_path):
    write(tmp_path, [{"v": value, "n": 0}])
    assert read(tmp_path) == read(tmp_path, partitions={"v": value}) == [{"n": 0, "v": read_back}]


@pytest.mark.parametrize("value", [pandas.NaT, pandas.NA, numpy.datetime64("NaT", "ns")])
def test_missing_value_has_the_folder_of_none(value):
    assert hive.folder("v", value) == hive.folder("v", None)


def test_missing_time_selects_the_nat_folder_of_release_0_6(tmp_path):
    table = table_with(tmp_path, ["NaT", MAY])
    assert [row["n"] for row in read(table, partitions={"v": [pandas.NaT]})] == [0]


def test_numpy_time_selects_the_integer_folder_of_release_0_6(tmp_path):
    table = table_with(tmp_path, [1714521600 * 10**9, 0])
    assert [row["n"] for row in read(table, partitions={"v": numpy.datetime64(MAY, "ns")})] == [0]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("value", "same", "others"),
    [
        (datetime(2024, 5, 1), [MAY, f"{MAY}%2000%3A00%3A00.000000"], [f"{MAY} 00:00:01"]),
        (date(2024, 5, 1), [MAY, f"{MAY} 00:00:00"], ["2024-05-02", "2024-13-01", "20240501"]),
        (pandas.Timestamp(MAY), [MAY], [f"{MAY} 00:00:00.000000001"]),
        (numpy.datetime64(MAY, "ns"), [MAY], ["2024-05-02"]),
        (numpy.datetime64("2024-05"), ["2024-05", MAY], ["2024-06"]),
        (datetime(2024, 5, 1, 0, 0, 0, 600), [f"{MAY} 00:00:00.0006"], [MAY]),
        (
            datetime(2024, 5, 1, tzinfo=UTC),
            [f"{MAY} 00:00:00.000000Z", f"{MAY} 02:00:00%2B02"],
            [f"{MAY} 00:00:00%2B02"],
        ),
        (12.0, ["12", "12.0"], ["12.5"]),
        ("1.0", ["1.0"], ["1", "1.00"]),
    ],
)
def test_partition_filter_matches_every_spelling_of_its_value(value, same, others, tmp_path):
    rows = read(table_with(tmp_path, same + others), partitions={"v": value})
    assert [row["n"] for row in rows] == list(range(len(same)))


@pytest.mark.parametrize(("folder", "zone"), [(MAY, UTC), (f"{MAY} 00:00:00Z", None)])
def test_partition_filter_refuses_to_compare_naive_and_aware_times(folder, zone, tmp_path):
    with pytest.raises(JobError, match="time zone, unlike a value in `partitions`"):
        read(table_with(tmp_path, [folder]), partitions={"v": datetime(2024, 5, 1, tzinfo=zone)})


@pytest.mark.slow
def test_empty_string_partition_round_trips_with_a_warning_about_spark(tmp_path, capsys):
    rows = [{"n": 0, "v": ""}, {"n": 1, "v": None}]
    write(tmp_path / "without", rows[1:])
    assert "Spark" not in capsys.readouterr().err
    write(tmp_path / "with", rows)
    assert "the partition column 'v' has an empty string, and Spark" in capsys.readouterr().err
    assert read(tmp_path / "with") == rows


@pytest.mark.parametrize("pattern", ["", "/*/*", "/**", "/v=*/*.jsonl"])
def test_partition_value_can_end_like_a_hadoop_folder_marker(pattern, tmp_path):
    table = table_with(tmp_path, ["a", "b_$folder$"])
    for marker in "v=a_$folder$", "v=a/in_$folder$":
        (table / marker).write_text("not data")
    assert [row["v"] for row in read(f"{table}{pattern}")] == ["a", "b_$folder$"]


@pytest.mark.slow
def test_column_that_only_another_read_turns_into_strings_must_be_declared(tmp_path, capsys):
    numbers, words = tmp_path / "numbers", tmp_path / "words"
    for table, value in (numbers, 5), (words, "unknown"):
        table.mkdir()
        table_with(table, [value])
    first, second = Dataset.read(numbers), Dataset.read(words)

    def is_five(row):
        return row["v"] == 5

    both = first.union(second)
    for pipeline in both, both.filter("v < 10"), both.sort("n").filter(is_five):
        with pytest.raises(JobError, match=r"types=\{'v': str\}"):
            pipeline.collect(**INLINE)
    declared = Dataset.read(numbers, types={"v": int})
    assert declared.filter(is_five).union(second).count(**INLINE) == 2
    assert first.filter("n = 0").union(second.map(dict)).count(**INLINE) == 2
    assert both.drop("v").sort("n").collect(**INLINE) == [{"n": 0}] * 2
    strings = Dataset.read(numbers, types={"v": str}).union(second)
    assert dict(strings.count_by("v").collect(**INLINE)) == {"5": 1, "unknown": 1}
    assert Dataset.read(numbers, words).map(dict).count(**INLINE) == 2
    assert capsys.readouterr().err == ""
