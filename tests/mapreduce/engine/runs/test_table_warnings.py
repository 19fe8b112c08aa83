"""Tests of warnings about appended partition names or file layouts that differ from a table's."""

import contextlib
import datetime
import functools
import json

import pytest

from mapreduce import Dataset
from mapreduce.data.formats import hive
from mapreduce.engine.runs import schemas
from mapreduce.errors import JobError, JobFailed


@pytest.mark.parametrize(
    ("text", "value", "is_same", "is_read"),
    [
        ("True", True, True, False),
        ("FALSE", False, True, False),
        ("1", True, True, False),
        ("no", False, True, False),
        ("2.50", 2.5, True, False),
        ("+7", 7, True, False),
        ("0.00001", 1e-5, True, False),
        ("NULL", None, True, False),
        ("2024-05-01T08:00:00", datetime.datetime(2024, 5, 1, 8), True, True),
        ("True", False, False, False),
        ("Rome", "rome", False, False),
        ("0e12", "0e13", False, False),
        (str(2**70), 2**70 + 1, False, False),
    ],
)
def test_differently_spelled_partition_value_is_detected_on_write_and_read(
    text, value, is_same, is_read
):
    old, new = hive.folder("x", text), hive.folder("x", value)
    assert (hive.likely_values(old) == hive.likely_values(new)) == is_same
    for folders in [old], [old, new]:
        files = [hive.PartitionedFile(f"t/{one}/part-00000", ()) for one in folders]
        is_missed = is_same and not is_read and new not in folders
        with pytest.raises(JobError) if is_missed else contextlib.nullcontext():
            hive.check_spellings(hive.partitions_of({"x": value}), files)


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "warning"),
    [
        ("csv:header=a,b", "csv:header=b,a", "header 'b,a', and an older one begins with 'a,b'"),
        ("tsv:compress=gzip", "tsv:header=b,a:compress=zstd", "mix up"),
        ("csv", "csv:header=a,c,b", "mix up"),
        ("csv:header=a,b,c", "csv:header=a,b", "lack columns"),
        ("csv:header=a,b", "csv:header=a,b,c:compress=gzip", ""),
        ("csv:header=b,a", "csv", ""),
        ("tsv:header=no", "tsv:header=no", ""),
    ],
)
def test_append_warns_if_its_header_conflicts_with_the_table(old, new, warning, tmp_path, capsys):
    for format in old, new:
        rows = Dataset.from_items([{"a": 1, "b": 2} | ({"c": 3} if ",c" in format else {})])
        rows.write(tmp_path, format=format, append=True, runner="inline")
    said = capsys.readouterr().err
    assert warning in said if warning else not said


def forget_delimiter(table):
    """Make a table look as if release 0.9.0 had written it."""
    summary = json.loads((table / "_SUCCESS").read_text())
    summary.pop("delimiter", None)
    (table / "_SUCCESS").write_text(json.dumps(summary))


@pytest.mark.slow
@pytest.mark.parametrize("has_record", [True, False])
@pytest.mark.parametrize(("format", "text"), [("tsv", '"Oh'), ("csv", "Dear Ann,\nhello")])
def test_append_works_whatever_the_first_field_contains(format, text, has_record, tmp_path):
    how = {"format": f"{format}:header=no", "append": True, "runner": "inline"}
    Dataset.from_items([(text, 3)]).write(tmp_path, **how)
    if not has_record:
        forget_delimiter(tmp_path)
    Dataset.from_items([("and", 5)]).write(tmp_path, **how)
    assert len(list(tmp_path.glob("part-*"))) == 2


@pytest.mark.slow
@pytest.mark.parametrize("sandboxed", [False, True])
def test_append_must_use_the_recorded_delimiter(sandboxed, tmp_path, monkeypatch):
    monkeypatch.setattr(schemas, "unify", functools.partial(schemas.unify, sandboxed=sandboxed))

    def write(name, options, **how):
        rows = Dataset.from_items([(name, 3)])
        rows.write(tmp_path, format=f"csv:header=no{options}", runner="inline", **how)

    write("Smith, Ann", ":delimiter=;")
    for _ in range(2):
        with pytest.raises(JobFailed, match="format csv:delimiter=semicolon"):
            write("Bob", "", append=True)
        write("Bob", ":delimiter=semicolon", append=True)
    write("Bob", "", overwrite=True)
    write("Bob", "", append=True)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "first_line"),
    [
        ("csv:delimiter=pipe", "csv", "a|b"),
        ("csv", "csv:delimiter=semicolon", "a,b"),
        ("csv:header=no", "csv", "1,2"),
        ("csv:header=no", "csv:header=a,b", "1,2"),
        ("csv:header=no", "csv:header=no:delimiter=tab", "1,2"),
    ],
)
def test_append_with_another_delimiter_or_an_unrelated_header_fails(old, new, first_line, tmp_path):
    rows = Dataset.from_items([{"a": 1, "b": 2}])
    rows.write(tmp_path, format=old, append=True, runner="inline")
    forget_delimiter(tmp_path)
    before = list(tmp_path.glob("part-*"))
    with pytest.raises(JobFailed) as raised:
        rows.write(tmp_path, format=new, append=True, runner="inline")
    assert f"an older one begins with {first_line!r}" in str(raised.value)
    assert list(tmp_path.glob("part-*")) == before


@pytest.mark.slow
def test_append_warns_about_a_table_file_that_no_job_wrote(tmp_path, capsys):
    rows, how = (
        Dataset.from_items([{"a": 1}]),
        {"format": "csv", "append": True, "runner": "inline"},
    )
    rows.write(tmp_path, **how)
    (tmp_path / "merged.2024.csv").write_text("a\n1\n")
    rows.write(tmp_path, **how)
    assert "merged.2024.csv, which no job has written" in capsys.readouterr().err


@pytest.mark.slow
def test_append_works_if_the_first_task_has_only_new_fields(tmp_path):
    how = {"format": "csv", "append": True, "runner": "inline"}
    Dataset.from_items([{"a": 1, "b": 2}]).write(tmp_path, **how)
    Dataset.from_items([{"error": "late"}, {"a": 3, "b": 4}], per_task=1).write(tmp_path, **how)
    assert sorted(part.read_text() for part in tmp_path.glob("part-*")) == [
        "a,b\n1,2\n",
        "a,b,error\n,,late\n",
        "a,b,error\n3,4,\n",
    ]
