"""Outputs with `partition_by`, checked by reading them with pyarrow and DuckDB."""

import datetime
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import duckdb
import pyarrow.dataset
import pytest

from dynamo.store import MemoryStore
from mapreduce import Items, Job, Mapper
from mapreduce.data import outputs
from mapreduce.data.outputs import partitions
from mapreduce.errors import BadPair, JobError, OutputExists
from tests.mapreduce import s3

TOWNS = ["Rome", "San Remo", "a/b=c%20", "Köln", "..", "[x]*", None]
ROWS = [
    {"name": f"n{number:03}", "year": 2020 + number % 3, "town": TOWNS[number % 7]}
    for number in range(100)
]
FORMATS = {
    "parquet": "parquet:keys=no",
    "json": "jsonlines:keys=no",
    "csv": "csv:keys=no:header=name",
}


def by_name(rows: Iterable[Any]) -> list[Any]:
    return sorted(rows, key=lambda row: row["name"])


def write(folder: Any, rows: Any = ROWS, form: str = "parquet", by: Any = ("year", "town")) -> Any:
    job = Job("rows", output_format=FORMATS[form], partition_by=by)
    return job.run(Items(rows, 40), output=folder, runner="inline")


class Rows(Mapper):
    def map_table(self, table: Any) -> Any:
        return enumerate(table.to_pylist())


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMATS)
def test_partitioned_output_is_read_back_by_jobs_pyarrow_and_duckdb(
    form: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(partitions, "BLOCK_BYTES", 500)
    result = write(tmp_path / "out", form=form)
    assert len(list(tmp_path.glob("out/year=*/town=*"))) == 21
    assert by_name(row for _, row in result) == ROWS
    for mapper in None, Rows:
        read = Job("read", mapper=mapper).run(result, runner="inline")
        assert by_name(row for _, row in read) == ROWS
    files = pyarrow.dataset.dataset(tmp_path / "out", format=form, partitioning="hive")
    assert by_name(files.to_table().to_pylist()) == ROWS
    header = ", header=true" * (form == "csv")
    query = f"from read_{form}('{tmp_path}/out/*/*/part-*', hive_partitioning=true{header})"
    found = duckdb.sql(query)
    assert by_name(dict(zip(found.columns, row)) for row in found.fetchall()) == ROWS


@pytest.mark.slow
def test_all_partition_folders_share_one_schema(tmp_path: Path) -> None:
    write(tmp_path / "out", [{"y": 1, "x": 6}, {"y": 2, "x": 0.5}], by="y")
    table = pyarrow.dataset.dataset(tmp_path / "out", partitioning="hive").to_table()
    assert table.to_pylist() == [{"x": 6.0, "y": 1}, {"x": 0.5, "y": 2}]


@pytest.mark.slow
def test_partition_folder_names_follow_the_hive_convention(tmp_path: Path) -> None:
    values = [True, 1, 1.5, datetime.date(2024, 5, 1), ""]
    results = [write(tmp_path / repr(value), [{"v": value, "x": 0}], by="v") for value in values]
    folders = {result.parts[0].partition("/")[0] for result in results}
    assert folders == {"v=true", "v=1", "v=1.5", "v=2024-05-01", "v="}


@pytest.mark.slow
def test_empty_partitioned_output_contains_only_the_success_marker(tmp_path: Path) -> None:
    assert list(write(tmp_path / "out", [])) == []
    assert [path.name for path in (tmp_path / "out").iterdir()] == ["_SUCCESS"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("row", "message"),
    [
        ("text", "needs dicts as values"),
        ({"year": 1}, "lacks the partition column 'town'"),
        ({"year": [1], "town": ""}, "year must be a string, a number"),
        ({"year": 1, "town": "x" * 300}, "255 is the limit"),
        ({"year": 1, "town": "", "age": 3}, "lacks the column 'age'"),
    ],
)
def test_a_bad_row_fails_the_job_and_leaves_nothing(row: Any, message: str, tmp_path: Path) -> None:
    with pytest.raises(BadPair, match=f"(?s){message}.*at the record \\(100"):
        write(tmp_path / "out", [*ROWS, row], "csv")
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"output_format": "text:keys=no"}, "choose the output format"),
        ({"output_format": "parquet"}, "choose the output format"),
        ({"output_format": "csv:keys=no"}, "choose the output format"),
        ({"output_format": "parquet:keys=no:columns=year,x"}, "leave it out"),
        ({"output_format": "jsonlines:keys=no", "merged": True}, "leave one out"),
        ({"partition_by": "year,year"}, "different columns"),
        ({"partition_by": "../x"}, "different columns"),
    ],
)
def test_options_incompatible_with_partition_by_are_refused(
    options: dict[str, Any], message: str
) -> None:
    with pytest.raises(JobError, match=message):
        Job("rows", **{"partition_by": "year", **options})


@pytest.mark.max_cases(slow=0)
@pytest.mark.parametrize(
    "place", ["local", "store", "url", pytest.param("s3", marks=pytest.mark.slow)]
)
def test_partition_folders_are_replaced_restored_and_retracted(place: Any, tmp_path: Path) -> None:
    path = {"local": f"{tmp_path}/o", "store": "/o", "url": f"local://{tmp_path}/o"}.get(place)
    path = path or s3.new_folder()
    output = outputs.open_output(place, path, MemoryStore(), "run")

    def parts(*folders: str) -> list[outputs.Part]:
        return [output.write(f"{one}/part-00000", "a", [(b"x", 1)]) for one in folders]

    def folders() -> list[str]:
        found = [name.rpartition("/")[0] for name in output.names() if "/" in name]
        if place in ("local", "url"):
            assert sorted(one.name for one in tmp_path.glob("o/*=*")) == [n[:3] for n in found]
        return found

    output.commit(parts("a=1/b=1", "a=2/b=1"), {"job": "j"})
    with pytest.raises(OutputExists):
        output.check_absent()
    output.back_up("second")
    assert folders() == []
    output.recover("second")
    assert folders() == ["a=1/b=1", "a=2/b=1"]
    output.replace("third", parts("a=2/b=2", "a=3/b=1"), {"job": "j"})
    assert folders() == ["a=2/b=2", "a=3/b=1"]
    output.retract()
    assert folders() == output.names() == []


def test_failed_commit_leaves_no_partition_folder(tmp_path: Path) -> None:
    output = outputs.open_output("local", str(tmp_path), MemoryStore())
    kept, lost = (output.write(f"a={n}/part-00000", "a", [(b"x", 1)]) for n in (1, 2))
    output.discard(lost)
    with pytest.raises(JobError, match="is gone"):
        output.commit([kept, lost], {})
    assert {path.name for path in tmp_path.iterdir()} == {"_temporary", "_PUBLISHING"}
