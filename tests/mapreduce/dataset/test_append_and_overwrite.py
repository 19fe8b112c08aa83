"""`write` updates a table correctly with `append=True` and `overwrite="partitions"`."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce import s3
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
PARTITIONS = {"overwrite": "partitions"}


@pytest.fixture
def table(tmp_path):
    return tmp_path / "sales"


def load(table, rows, **how):
    return Dataset.from_items(rows, per_task=2).write(
        table, **{"partition_by": "day", **how}, **INLINE
    )


def read(table):
    return sorted(Dataset.read(table).collect(**INLINE), key=repr)


def files_in(table):
    return {path: path.read_bytes() for path in table.rglob("*") if path.is_file()}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("format", ["parquet", "jsonlines:compress=gzip", "csv:compress=gzip"])
def test_random_appends_and_partition_overwrites_match_a_dict_model(table, format):
    chance, days = random.Random(format), {1: [{"note": "first", "day": 1}]}
    load(table, days[1], format=format)
    for turn in range(8):
        rows = [{"note": f"n{turn}", "day": chance.randrange(4)} for _ in range(turn % 4)]
        appends = chance.random() < 0.5
        result = load(table, rows, format=format, **({"append": True} if appends else PARTITIONS))
        for day in {row["day"] for row in rows}:
            days[day] = days.get(day, []) * appends + [row for row in rows if row["day"] == day]
        assert read(table) == sorted((row for own in days.values() for row in own), key=repr)
        assert sorted(result, key=repr) == read(result) == sorted(rows, key=repr)
    assert [path.name for path in table.iterdir() if "=" not in path.name] == ["_SUCCESS"]


def test_lines_are_appended_to_an_output_without_partitions(table):
    for lines in (["a", "b"], [], ["a"]):
        Dataset.from_items(lines).write(table, append=True, rejects=True, **INLINE)
    assert read(table) == ["a", "a", "b"]


@pytest.mark.parametrize(("no", "yes"), [("", "1"), (None, "yes"), ("0", "True")])
def test_overwrite_and_append_accept_environment_variable_strings(table, no, yes):
    load(table, [{"day": 1, "n": 1}], overwrite=no)
    with pytest.raises(JobError, match="exists"):
        load(table, [{"day": 2, "n": 2}], overwrite=no, append=no)
    load(table, [{"day": 3, "n": 3}], overwrite=yes)
    load(table, [{"day": 4, "n": 4}], append=yes)
    assert read(table) == [{"day": 3, "n": 3}, {"day": 4, "n": 4}]


def test_partition_overwrite_replaces_only_innermost_partitions(table):
    rows = [{"n": 0, "day": 1, "shop": shop} for shop in "ab"]
    load(table, rows, partition_by=["day", "shop"])
    load(table, [{**rows[1], "n": 1}], partition_by=["day", "shop"], **PARTITIONS)
    assert read(table) == [rows[0], {**rows[1], "n": 1}]


@pytest.mark.parametrize("first", [{}, {"append": True}], ids=["footer", "recorded"])
def test_added_parquet_files_use_the_columns_and_types_of_the_table(table, first):
    load(table, [{"day": 1, "price": 0.5, "shop": "a", "tags": {"x": 0.5}}], **first)
    load(table, [{"day": 2, "new": True, "shop": None, "price": 2, "tags": {"y": 1}}], append=True)
    load(table, [{"day": 3, "shop": "c"}], **PARTITIONS)
    tags = pyarrow.struct({"x": "double", "y": "int64"})
    grown = pyarrow.schema({"price": "double", "shop": "string", "tags": tags, "new": "bool"})
    assert [pyarrow.parquet.read_schema(file) for file in table.glob("day=[23]/*")] == [grown] * 2


def test_appended_csv_files_extend_the_header_of_the_table(table):
    load(table, [{"day": 1, "a": 1, "b": 2}], format="csv")
    load(table, [{"day": 2, "c": 3, "b": 4}], format="csv", append=True)
    assert [file.read_text().split() for file in table.glob("day=2/*")] == [["a,b,c", ",4,3"]]


@pytest.mark.parametrize(
    ("row", "how", "said"),
    [
        ({"sold": "many"}, {}, "'sold' is int64 in the table, and string in the new rows"),
        ({"sold": 0.5}, {}, "the files of the table need columns=sold:types=int64"),
        ({"sold": 1}, {"format": "jsonlines"}, "the job writes the format jsonlines"),
        ({"sold": 1}, {"partition_by": "sold"}, "is partitioned by day"),
        ({"sold": 1}, {"partition_by": ()}, "give partition_by='day'"),
        ({"sold": 1}, {"overwrite": True}, "only one of these options"),
        ({"sold": 1}, {"overwrite": "partition"}, 'True, False or "partitions"'),
        ({"sold": 1}, {"append": False, "partition_by": (), **PARTITIONS}, "name their columns"),
    ],
)
def test_incompatible_append_is_refused_and_changes_nothing(table, row, how, said):
    load(table, [{"day": 1, "sold": 1}])
    before = files_in(table)
    with pytest.raises((JobError, JobFailed), match=said):
        load(table, [{"day": 2, **row}], **{"append": True, **how})
    assert files_in(table) == before


def test_column_type_may_change_when_all_its_files_are_replaced(table):
    load(table, [{"day": 1, "sold": 1}], **PARTITIONS)
    load(table, [{"day": 2, "sold": 2, "late": "no"}], **PARTITIONS)
    load(table, [{"day": 2, "sold": 2, "late": False}], **PARTITIONS)
    assert read(table) == [{"sold": 1, "day": 1}, {"sold": 2, "late": False, "day": 2}]


def test_append_adds_the_rows_of_reused_tasks(table, tmp_path):
    load(tmp_path / "in", [{"sold": 1, "day": day} for day in (1, 2)])
    for day in (1, 2, 1):
        rows = Dataset.read(tmp_path / "in", partitions={"day": day})
        result = rows.write(table, partition_by="day", append=True, reuse=True, **INLINE)
    assert result.summary["steps"][0]["map"]["reused"] == 1
    assert [row["day"] for row in read(table)] == [1, 1, 2]


def test_a_job_that_fails_leaves_the_table_as_it_was(table):
    load(table, [{"day": 1, "sold": 1}])
    before = files_in(table)
    rows = Dataset.from_items([1, 0], per_task=1).map(lambda n: {"day": 1, "sold": 1 // n})
    with pytest.raises(ZeroDivisionError):
        rows.write(table, partition_by="day", **PARTITIONS, **INLINE)
    assert files_in(table) == before


def test_finishing_job_keeps_uncommitted_files_of_concurrent_job(table):
    has_written, may_end = threading.Event(), threading.Event()

    def pause(status):
        if status.map.done == 1:
            has_written.set()
            assert may_end.wait(DEADLINE_S)

    slow = Dataset.from_items([{"sold": n, "day": 1} for n in (1, 2)], per_task=1)
    with ThreadPoolExecutor(1) as thread:
        how = {"partition_by": "day", "progress": pause, "processes": 1, **PARTITIONS}
        first = thread.submit(slow.write, table, **how)
        assert has_written.wait(DEADLINE_S)
        load(table, [{"sold": 3, "day": 2}], **PARTITIONS)
        may_end.set()
        first.result()
    assert [tuple(row.values()) for row in read(table)] == [(1, 1), (2, 1), (3, 2)]


def test_overwrite_warns_of_the_partitions_that_it_drops(table, capsys):
    load(table, [{"day": day, "sold": 1} for day in range(8)])
    load(table, [{"day": 0, "sold": 2}], overwrite=True)
    said = capsys.readouterr().err
    assert "day=1, day=2, day=3, day=4, day=5 and 2 more" in said
    assert 'overwrite="partitions"' in said
    load(table, [{"day": 0, "sold": 3}], overwrite=True)
    assert (capsys.readouterr().err, read(table)) == ("", [{"sold": 3, "day": 0}])


@pytest.mark.parametrize("how", [{}, PARTITIONS])
def test_partitioned_output_without_rows_reads_as_empty_dataset(table, how):
    assert read(load(table, [], **how)) == read(table) == []
    load(table, [{"sold": 1, "day": 1}], **PARTITIONS)
    assert Dataset.read(table).count(**INLINE) == 1


@pytest.mark.parametrize("name", ["csv", "tsv"])
@pytest.mark.parametrize("is_update", [False, True])
def test_headerless_append_to_table_with_headers_is_refused(name, is_update, tmp_path):
    """Users may try `header=no` because that is how pandas appends to a single CSV file."""
    rows = [{"town": "Rome", "sold": 1}, {"town": "Oslo", "sold": 2}]
    dataset = Dataset.from_items(rows)
    dataset.write(tmp_path, format=name, append=is_update, runner="inline")
    with pytest.raises(JobFailed, match="leave header=no out"):
        dataset.write(tmp_path, format=f"{name}:header=no", append=True, runner="inline")
    assert Dataset.read(tmp_path).collect(runner="inline") == rows


@pytest.mark.parametrize("first", [[], ["Mon"]])
def test_partition_names_colliding_on_case_insensitive_disk_fail_the_job(table, first, monkeypatch):
    monkeypatch.setattr(FolderOutput, "_confuses", lambda *names: True)
    load(table, [{"day": day, "n": 1} for day in first])
    before, how = files_in(table), {"append": True} if first else {"overwrite": True}
    with pytest.raises(JobFailed, match="'day=mon' and 'day=Mon' as the same name"):
        load(table, [{"day": day, "n": 1} for day in {"Mon", "mon"}.difference(first)], **how)
    assert files_in(table) == before


def test_folder_output_detects_whether_disk_is_case_insensitive(tmp_path):
    (tmp_path / "a").touch()
    assert FolderOutput(tmp_path)._confuses("b", "B") == (tmp_path / "A").exists()


def test_adding_a_partition_lists_existing_partitions_only_twice(table, monkeypatch):
    load(table, [{"day": 1, "n": 1}], append=True)
    listed, iterdir = [], Path.iterdir
    monkeypatch.setattr(Path, "iterdir", lambda path: listed.append(path.name) or iterdir(path))
    load(table, [{"day": 2, "n": 1}], **PARTITIONS)
    assert listed.count("day=1") == 2


@pytest.mark.long
def test_s3_requests_for_new_partition_do_not_grow_with_partition_count(monkeypatch):
    table, requests, system = s3.new_folder(), [], type(s3.client())
    send = system._call_s3
    monkeypatch.setattr(system, "_call_s3", lambda *a, **k: requests.append(a) or send(*a, **k))

    def requests_for(day):
        requests.clear()
        load(table, [{"day": day, "n": 1}], format="jsonlines", **PARTITIONS)
        return len(requests)

    requests_for(1)
    second = requests_for(2)
    s3.client().pipe({f"{table}/day={day}/part-00000.jsonl": b"{}\n" for day in range(3, 30)})
    assert 0 < requests_for(30) <= second
