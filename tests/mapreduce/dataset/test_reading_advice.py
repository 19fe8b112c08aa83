"""Common files can be read directly, or by following the advice in the first error message."""

import functools
import re
from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

HERE = {"runner": "inline"}
ROWS = [{"name": "ann", "town": "Oslo"}, {"name": "bo", "town": ""}]


pytestmark = pytest.mark.usefixtures("in_empty_folder")


def advice(action, pattern, error=JobError):
    with pytest.raises(error) as failure:
        action()
    return re.search(pattern, str(failure.value))[1]


def rows_of(path, **options):
    return Dataset.read(path, **options).to_arrow(**HERE).to_pylist()


@pytest.mark.max_cases(slow=8)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("name,town\nann,Oslo\nbo\n", {}),
        ("name\ttown\nann\tOslo\nbo\n", {"format": "tsv"}),
        ("Staff,\nname,town\nann,Oslo\nbo,\n", {}),
        ("Staff~\nname~town\nann~Oslo\nbo~\n", {"format": "csv:delimiter=~"}),
        ("ann;Oslo\nbo;\n", {"format": "csv:header=name,town"}),
        ("ann,Oslo\nbo\n", {"format": "csv:header=name,town"}),
        ("ann;Oslo\nbo\n", {"format": "csv:header=name,town:pad=yes"}),
        ("ann,Oslo\nbo\n", {"format": "tsv:header=name,town:pad=yes"}),
        ("name:town\nann:Oslo\nbo:\n", {"sep": ":", "encoding": "latin-1"}),
    ],
)
def test_format_suggested_by_error_reads_the_file(both_paths, text, options):
    Path("in.csv").write_text(text)
    error = TypeError if "sep" in options else JobError
    advised = advice(lambda: rows_of("in.csv", **options), r'format="(.*?)"', error)
    assert rows_of("in.csv", format=advised) == ROWS


@pytest.mark.slow
def test_format_suggested_by_error_keeps_partition_columns():
    Path("in/year=2024").mkdir(parents=True)
    Path("in/year=2024/a.csv").write_text("name,town\nann,Oslo\nbo\n")
    advised = advice(lambda: rows_of("in"), r'format="(.*?)"')
    assert rows_of("in", format=advised) == [row | {"year": 2024} for row in ROWS]


@pytest.mark.parametrize(
    ("path", "text", "item"),
    [("in.txt", "é", "é"), ("in.jsonl", '["é"]', ["é"]), ("in.tsv", "a\né", {"a": "é"})],
)
def test_suggested_encoding_option_keeps_the_file_format(path, text, item):
    Path(path).write_text(text, encoding="latin-1")
    advised = advice(lambda: Dataset.read(path, encoding="latin-1"), r'format="(.*?)"', TypeError)
    assert Dataset.read(path, format=advised).collect(**HERE) == [item]


@pytest.mark.slow
@pytest.mark.parametrize("delimiter", ";|\t")
@pytest.mark.parametrize("last_name", ["note", "price, EUR"])
def test_wrong_delimiter_is_reported_despite_pad_option(both_paths, delimiter, last_name):
    Path("in.csv").write_text(f"id;name;{last_name}\n1;Ann;x\n2;Bo\n3\n".replace(";", delimiter))
    advised = advice(lambda: rows_of("in.csv", format="csv:pad=yes"), r'format="(.*?)"')
    assert [row["name"] for row in rows_of("in.csv", format=advised)] == ["Ann", "Bo", ""]


@pytest.mark.parametrize("name", ["csv:delimiter=tab", "tsv"])
def test_pad_option_accepts_explicit_delimiter_without_checking(name):
    Path("in").write_text("1\t2\n3;4\n")
    assert rows_of("in", format=f"{name}:header=a,b:pad=yes")[1] == {"a": "3;4", "b": None}


@pytest.mark.slow
@pytest.mark.parametrize("delimiter", ",;")
def test_format_suggested_for_missing_header_keeps_all_rows(delimiter):
    Path("in.csv").write_text("1,1\n2,3\n4,5\n".replace(",", delimiter))
    advised = advice(lambda: rows_of("in.csv"), r'format="(.*?)"')
    assert [row["c2"] for row in rows_of("in.csv", format=advised)] == [1, 3, 5]


@pytest.mark.slow
def test_suggested_formats_keep_the_options_that_are_set():
    Path("in.csv").write_text("1;é\n2;b\n" + "3;c\n" * 60 + "4\n", encoding="cp1252")
    advised = None
    for _ in "header", "encoding", "pad":
        advised = advice(functools.partial(rows_of, "in.csv", format=advised), r'format="(.*?)"')
    assert advised is not None
    assert {"header=c1,c2", "encoding=cp1252", "pad=yes"} <= set(advised.split(":"))
    assert [row["c2"] for row in rows_of("in.csv", format=advised)] == ["é", "b", *"c" * 60, ""]


def test_repeated_names_are_numbered():
    Path("in.csv").write_text("note,id,note,note\na,1,b,c\n")
    assert rows_of("in.csv") == [{"note": "a", "id": 1, "note.1": "b", "note.2": "c"}]


@pytest.mark.slow
@pytest.mark.parametrize("delimiter", ",;")
def test_empty_field_at_the_end_of_every_row_is_dropped(both_paths, delimiter):
    text = "name,town\n" + "ann,Oslo,\nbo,,\n" * 40
    Path("in.csv").write_text(text.replace(",", delimiter))
    assert rows_of("in.csv") == ROWS * 40
    for wrong in text + "cy,Rome,7\n", text + "cy,\n", text.replace(",Oslo,", ",Oslo", 1):
        Path("in.csv").write_text(wrong.replace(",", delimiter))
        with pytest.raises(JobError, match=r"header names 2 fields|is a single name"):
            rows_of("in.csv")


def test_row_with_extra_fields_fails_despite_pad_option():
    Path("in.csv").write_text("a,b\n1,2\n1,2,3\n")
    with pytest.raises(JobError, match="the row has 3"):
        rows_of("in.csv", format="csv:pad=yes")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["csv:multiline=no:delimiter=tab", "tsv"])
def test_explicit_header_names_apply_to_every_split(both_paths, name):
    Path("in").write_text("\n" + "".join(f"{n}\tx\n" for n in range(30)))
    rows = Dataset.read("in", format=f"{name}:header=n,mark", infer_types=True)
    assert rows.to_arrow(split_bytes=50, **HERE)["n"].to_pylist() == list(range(30))


def test_header_option_needs_comma_and_distinct_non_empty_names():
    Path("in.csv").write_text("ann\n")
    assert rows_of("in.csv", format="csv:header=name,") == [{"name": "ann"}]
    for header, message in ("true", "yes, no.*with a comma"), ("a,a", "differ"), (",", "empty"):
        with pytest.raises(JobError, match=message):
            Dataset.read("in.csv", format=f"csv:header={header}")


@pytest.mark.slow
def test_with_columns_call_suggested_for_nested_field_works():
    events = Dataset.from_items([{"order": {"by": name}} for name in "aba"], per_task=3)
    for failing in events.count_by("order.by"), events.select("order.by"):
        call = advice(lambda rows=failing: rows.collect(**HERE), r"(with_columns\(.*?\))")
        assert dict(eval(f"events.{call}").count_by("order.by").collect(**HERE)) == {"a": 2, "b": 1}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "program"),
    [(r"(columns=\[.*?\])", "Dataset.read('in.jsonl', {})"), (r"(map\(.*\}\))", "events.{}")],
)
def test_fix_suggested_for_optional_fields_writes_every_field(pattern, program):
    Path("in.jsonl").write_text('{"a": "x"}\n{"b": "y"}\n{"c": "z"}\n')
    events = Dataset.read("in.jsonl")
    advised = advice(lambda: events.write("out.csv", **HERE), pattern)
    eval(program.format(advised)).write("out.csv", **HERE)
    assert Path("out.csv/part-00000.csv").read_text() == "a,b,c\nx,,\n,y,\n,,z\n"


@pytest.mark.slow
def test_jsonl_is_a_format_name():
    Dataset.from_items(ROWS).write("out", format="jsonl", partition_by="name", **HERE)
    assert rows_of("out", format="jsonl:hive=yes") == ROWS
