"""Partition values come back with the types that were written."""

import json
import shutil
import sys
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset, Items, Job
from mapreduce.data.outputs import appends
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

HERE = {"runner": "inline"}
REFUSED = JobError, JobFailed
OSLO = ZoneInfo("Europe/Oslo")
VALUES = {
    "codes": ["20095", "NULL"],
    "words": ["false", "true"],
    "days as strings": ["2023-11-05", "2023-11-06"],
    "integers": [-3, 2**40],
    "hashes": [1, 2**64 - 1],
    "floats": [0.1, 1e20],
    "decimals": [Decimal("1.50"), Decimal("12.25")],
    "booleans": [False, True],
    "dates": [date(2023, 11, 5), date(2023, 11, 6)],
    "times": [datetime(2023, 11, 5), datetime(2023, 11, 5, 8, 30, 0, 17)],
    "zone": [datetime(2023, 1, 5, tzinfo=OSLO), datetime(2023, 7, 5, tzinfo=OSLO)],
    "offset": [datetime(2023, 1, 5, tzinfo=timezone(timedelta(hours=-5)))],
    "utc": [datetime(2023, 1, 5, tzinfo=UTC)],
}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(values, table="t", format="jsonlines", **options):
    rows = [{"n": n, "by": value} for n, value in enumerate(values)]
    return Dataset.from_items(rows).write(
        table, partition_by="by", format=format, **options, **HERE
    )


def shown(rows):
    """Return the type and the string of each value, because equality ignores zones and places."""
    values = [row["by"] for row in sorted(rows, key=lambda row: int(row["n"]))]
    return [(type(value), str(value)) for value in values]


def read(path="t", **options):
    return [row["by"] for row in Dataset.read(path, **options).collect(**HERE)]


def forget_record(table="t"):
    """Make a table look as if release 0.8.0 had written it."""
    success = Path(table, "_SUCCESS")
    summary = json.loads(success.read_text())
    del summary["partition_types"]
    success.write_text(json.dumps(summary))


@pytest.mark.max_cases(slow=13)
@pytest.mark.parametrize("format", ["parquet", "jsonlines", "csv"])
@pytest.mark.parametrize("name", VALUES)
def test_values_come_back_as_written(name, format):
    values = [*VALUES[name], None]
    written = [(type(value), str(value)) for value in values]
    result = write(values, format=format)
    assert shown(result) == written
    assert shown(Dataset.read("t").collect(**HERE)) == written
    Dataset.read(result).write("again", partition_by="by", format="parquet", **HERE)
    assert shown(Dataset.read("again").to_arrow(**HERE).to_pylist()) == written


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", ["codes", "dates", "booleans", "zone", "decimals"])
def test_large_csv_files_and_sql_see_the_written_type(name):
    value = VALUES[name][0]
    rows = Dataset.from_items([{"n": n, "by": value} for n in range(30_000)], per_task=30_000)
    rows.write("t", partition_by="by", format="csv", **HERE)
    chosen = Dataset.read("t").filter('"by" = $value', values={"value": value})
    assert chosen.count_by("by").collect(**HERE) == [(value, 30_000)]


@pytest.mark.parametrize("root", ["run=7/t", "file://{}/t", "memory:/{}/t"])
def test_record_applies_to_globs_subfolders_and_files(root, tmp_path):
    root = root.format(tmp_path)
    row = {"zip": "20095", "open": False, "n": numpy.int8(1)}
    job = Job("copy", output_format="parquet:keys=no", partition_by=["zip", "open", "n"])
    result = job.run(Items([row | {"m": 2}]), output=root, **HERE)
    for below in "", "zip=2*", "zip=20095", "zip=20095/open=false/", "**/*.parquet", *result.parts:
        rows = Dataset.read(f"{root}/{below}").select(*row).collect(**HERE)
        assert repr(rows) == "[{'zip': '20095', 'open': False, 'n': 1}]"


@pytest.mark.long
def test_cluster_reads_the_record_in_the_store_and_of_an_upload(common_cluster, monkeypatch):
    monkeypatch.setenv("HOME", str(Path.cwd()))
    there = {"cluster": common_cluster.path}
    write(["20095"], format="parquet")
    result = Dataset.read("~/t/by=2*").write("/typed/t", partition_by="by", **there)
    assert list(result) == [{"n": 0, "by": "20095"}]
    assert Dataset.read("/typed/t/by=20095").collect(**there) == [{"n": 0, "by": "20095"}]
    with pytest.raises(JobError, match="matches the folder '/typed/t'"):
        Dataset.read("/typed/*").write("/typed/t", overwrite=True, **there)


@pytest.mark.parametrize("url", ["simplecache::file://{}/t", "zip://**/*.tsv::{}/t.zip"])
def test_output_is_recognized_behind_a_chained_url(url, tmp_path):
    rows = [{"note": None, "path": "old\\new", "by": "20095"}]
    Dataset.from_items(rows).write("t", format="tsv", partition_by="by", **HERE)
    shutil.make_archive("t", "zip", "t")
    assert Dataset.read(url.format(tmp_path)).collect(**HERE) == rows


@pytest.mark.long
def test_cluster_recognizes_an_uploaded_output(common_cluster):
    rows = [{"note": None, "path": "old\\new"}]
    Dataset.from_items(rows).write("t", format="tsv", **HERE)
    for path in "t", "t/part-00000.tsv":
        assert Dataset.read(path).collect(cluster=common_cluster.path) == rows


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("below", ["day=5", "day=5/*.parquet", "day=5/part-00000.parquet"])
def test_upload_keeps_the_partition_columns_above_the_input(common_cluster, below):
    rows = [{"n": 0, "zip": "20095", "day": 5}]
    Dataset.from_items(rows).write("t", format="parquet", partition_by="zip,day", **HERE)
    assert Dataset.read(f"t/zip=20095/{below}").collect(cluster=common_cluster.path) == rows


def test_each_table_of_an_input_has_its_own_types():
    write(["7"], "all/codes")
    write([7], "all/counts")
    assert read("all") == ["7", 7]


def test_column_with_several_types_is_refused_unless_one_holds_all():
    with pytest.raises(REFUSED, match=r"'by' has values of the types int and str.*str\(row"):
        write([5, "05"])
    write([1, 2.5])
    assert repr(read()) == "[1.0, 2.5]"


@pytest.mark.parametrize("how", [{"append": True}, {"overwrite": "partitions"}])
def test_update_keeps_the_recorded_type_or_fails(how):
    write([None], **how)
    write([date(2023, 11, 5)], **how)
    write([None], **how)
    with pytest.raises(REFUSED, match=r"type date.*type str.*types=\{'by': datetime.date\}"):
        write(["2023-11-06"], **how)
    write([date(2023, 11, 7)], **how)
    assert [day for day in read() if day] == [date(2023, 11, 5), date(2023, 11, 7)]


def test_replacing_all_files_replaces_the_record():
    write(["7"])
    write([7], overwrite="partitions")
    assert read() == [7]
    write([True], overwrite=True)
    assert read()[0] is True


def test_reader_finds_the_record_while_an_append_commits():
    write(["7"], append=True)
    write(["8"], append=True)
    summary = json.loads(Path("t/_SUCCESS").read_text())
    Path("t/_PUBLISHING").write_bytes(appends.marker(summary))
    Path("t/_UPDATE").write_text("{}")
    Path("t/_SUCCESS").unlink()
    assert read() == read("t/by=7") == ["7"]


def test_table_without_a_record_is_read_as_before_even_after_an_append():
    write([date(2023, 11, 5)])
    forget_record()
    assert read() == ["2023-11-05"]
    write([date(2023, 11, 6)], append=True)
    assert read() == ["2023-11-05", "2023-11-06"]


def test_outputs_that_the_user_has_named_like_partitions_are_read_as_before():
    Dataset.from_items([{"n": 1}]).write("t/by=2023-11-05", format="jsonlines", **HERE)
    assert read() == ["2023-11-05"]


def test_folder_that_contradicts_the_record_makes_the_column_strings():
    write([date(2023, 11, 5)])
    Path("t/by=2023-11-05").rename("t/by=unknown")
    assert read() == ["unknown"]


@pytest.mark.parametrize("file", ["data_0.parquet", "part-00000.parquet"])
@pytest.mark.parametrize(
    ("texts", "values"),
    [
        (["2023-11-05", "NULL"], [date(2023, 11, 5), None]),
        (["False", "true"], [False, True]),
        (["2023-02-30", "2023-11-05"], ["2023-02-30", "2023-11-05"]),
        (["2023-W01-1"], ["2023-W01-1"]),
        (["007", "7"], ["007", "7"]),
    ],
)
def test_dates_and_booleans_are_inferred_for_other_programs(texts, values, file):
    for text in texts:
        Path(f"t/by={text}").mkdir(parents=True)
        pyarrow.parquet.write_table(pyarrow.table({"n": [1]}), f"t/by={text}/{file}")
    Path("t/_SUCCESS").touch()
    assert repr(read()) == repr(values)
    assert read(partitions={"by": values[0]}) == values[:1]


@pytest.mark.parametrize("how", [{"append": True}, {"overwrite": "partitions"}])
@pytest.mark.parametrize("has_record", [True, False])
@pytest.mark.parametrize(
    ("old", "new"),
    [("03", 3), (12, 12.0), ("True", True), (datetime(2023, 11, 5), date(2023, 11, 5))],
)
def test_second_spelling_of_a_value_is_refused(old, new, has_record, how):
    write([old])
    if not has_record:
        forget_record()
    before = sorted(Path("t").rglob("*"))
    with pytest.raises(REFUSED, match=r"would put by=\S+ beside by="):
        write([new], **how)
    assert [path for path in sorted(Path("t").rglob("*")) if path.name != "_LOCK"] == before


@pytest.mark.parametrize(
    "values",
    [
        [1, 1.0],
        [0.0, -0.0],
        [Decimal("10.0"), Decimal("10.00"), 10],
        [datetime(2023, 1, 5, 1, tzinfo=OSLO), datetime(2023, 1, 5, tzinfo=UTC)],
    ],
)
def test_two_spellings_in_one_job_are_refused_and_the_remedy_works(values):
    rows = Dataset.from_items([{"n": 1, "by": value} for value in [*values, None]], per_task=1)
    with pytest.raises(REFUSED, match=r"would put by=\S+ beside by=") as raised:
        rows.write("t", format="jsonlines", partition_by="by", **HERE)
    assert not list(Path("t").glob("by=*/*"))
    remedy = str(raised.value).partition("as with ")[2].splitlines()[0]
    modules = {name: sys.modules[name] for name in ("datetime", "decimal")}
    rows = eval(f"rows.{remedy}", {"rows": rows, **modules})
    rows.write("t", format="jsonlines", partition_by="by", **HERE)
    assert len(list(Path("t").glob("by=*"))) == 2


@pytest.mark.parametrize("format", ["parquet", "csv"])
@pytest.mark.parametrize("rates", [[19, 5.5], [Decimal("19.5"), Decimal("5.25")]])
def test_numbers_go_to_the_folders_that_the_table_has_for_them(rates, format):
    place = {"format": format, "partition_by": "rate,town", **HERE}
    Dataset.from_items([{"rate": rate, "town": "Zürich", "n": 1} for rate in rates]).write(
        "t", **place
    )
    folders = sorted(Path("t").glob("rate=*"))
    result = (
        Dataset.read("t")
        .map(lambda row: row | {"n": 2})
        .write("t", overwrite="partitions", **place)
    )
    assert len(list(result)) == 2
    # The last job's parts have a new inner folder, and are rewritten to add the column m.
    Dataset.read("t").map(lambda row: row | {"m": 0}).write("t", append=True, **place)
    Dataset.read("t", columns=["rate", "n"]).map(lambda row: row | {"town": "Rome"}).write(
        "t", append=True, **place
    )
    assert sorted(Path("t").glob("rate=*")) == folders
    rows = Dataset.read("t").collect(**HERE)
    assert sorted((row["rate"], row["n"]) for row in rows) == sorted(
        (rate, 2) for rate in rates * 4
    )


def test_heavy_loss_keeps_a_partition_whose_number_is_spelled_differently():
    place = {"format": "jsonlines", "partition_by": "by", **HERE}
    Dataset.from_items([{"by": 19, "n": 1}, {"by": 5.5, "n": 1}]).write("t", **place)
    rows = Dataset.from_items([0, 0, 1]).map(lambda n: {"by": 19 / n, "n": 2}, on_error="reject")
    with pytest.raises(REFUSED, match="keeps its old content"):
        rows.write("t", overwrite="partitions", **place)


def test_strings_that_spell_one_number_are_different_partitions():
    for version in "1", "1.0", "01":
        write([version], overwrite="partitions")
    assert sorted(read()) == ["01", "1", "1.0"]
