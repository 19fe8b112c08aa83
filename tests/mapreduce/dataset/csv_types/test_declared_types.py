"""`Dataset.read(types=...)` converts fields, and fails on or rejects rows that don't convert."""

from datetime import date, datetime
from decimal import Decimal

import pyarrow.csv
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


def read(tmp_path, text, types, **options):
    (tmp_path / "in.csv").write_text(text)
    return Dataset.read(tmp_path / "in.csv", types=types, **options)


def test_typed_csv_values_match_pyarrow(tmp_path):
    text = (
        "id,price,paid,day,at,note\n"
        "9007199254740993,1e-3,TRUE,2024-02-29,2024-02-29 10:00:01,x\n"
        ",,,,,y\n"
        "-1,2,false,1999-12-31,1999-12-31T23:59:59,\n"
    )
    types = {"id": int, "price": float, "paid": bool, "day": date, "at": datetime, "note": str}
    rows = read(tmp_path, text, types)
    expected = pyarrow.csv.read_csv(tmp_path / "in.csv").to_pylist()
    assert rows.collect(**INLINE) == expected
    assert rows.map_batches(lambda table: table, format="arrow").collect(**INLINE) == expected


def test_types_accepts_parser_functions_and_column_indexes(tmp_path):
    types = {0: Decimal, 1: lambda text: float(text.replace(",", "."))}
    rows = read(tmp_path, '0.10,"1,5",007\n', types, format="csv:header=no")
    assert rows.collect(**INLINE) == [[Decimal("0.10"), 1.5, "007"]]


@pytest.mark.parametrize(("kind", "text"), [(int, "1.5"), (bool, "maybe"), (Decimal, "none")])
def test_conversion_error_names_the_field_value_and_file(tmp_path, kind, text):
    rows = read(tmp_path, f"id,n\na,1\nb,{text}\n", {"n": kind})
    with pytest.raises(JobError, match=rf"'n' is '{text}' .*in\.csv"):
        rows.collect(**INLINE)
    assert rows.collect(skip_bad_records=1, processes=1) == [{"id": "a", "n": 1}]


def test_types_with_unknown_field_or_invalid_type_is_refused(tmp_path):
    with pytest.raises(JobError, match="'prize'"):
        read(tmp_path, "price\n1\n", {"prize": int}).collect(**INLINE)
    with pytest.raises(JobError, match="a type or a function"):
        read(tmp_path, "", {"price": "int32"})


def test_integer_field_accepts_zeros_after_decimal_point(tmp_path):
    rows = read(tmp_path, "n\n3.0\n-9007199254740993.00\n4.\n", {"n": int}).collect(**INLINE)
    assert repr([row["n"] for row in rows]) == "[3, -9007199254740993, 4]"


def test_nulls_option_applies_only_to_typed_fields(tmp_path):
    types = {"n": int, "name": str}
    rows = read(tmp_path, "n,name,land\nNA,-,NA\n,,-\n", types, nulls=["NA", "-"])
    assert rows.collect(**INLINE) == [
        {"n": None, "name": None, "land": "NA"},
        {"n": None, "name": "", "land": "-"},
    ]


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ({"types": {"n": int}, "nulls": "NA"}, "a list of strings"),
        ({"nulls": ["NA"], "infer_types": False}, "list the fields in `types`"),
        ({"on_error": "skip"}, "reject"),
    ],
)
def test_invalid_nulls_and_on_error_options_are_refused(options, says):
    with pytest.raises(JobError, match=says):
        Dataset.read("in.csv", **options)


def rejected(folder):
    return Dataset.read(folder / "_rejected-*").collect(**INLINE)


def test_row_that_fails_conversion_is_rejected_with_original_values(tmp_path):
    rows = read(tmp_path, "a,b\n1,x\n2,3\n", {"a": int, "b": int}, on_error="reject")
    result = rows.write(tmp_path / "out.jsonl", rejects=True, **INLINE)
    assert (list(result), result.rejected) == ([{"a": 2, "b": 3}], {"b does not fit its type": 1})
    assert [one["item"] for one in rejected(tmp_path / "out.jsonl")] == [{"a": "1", "b": "x"}]


@pytest.mark.parametrize("format", [None, "jsonlines"])
@pytest.mark.parametrize("split_bytes", [16, None])
def test_each_line_that_is_not_valid_json_is_rejected_once(format, split_bytes, tmp_path):
    bad = [b'{"n": 2', b'"\xff"', b"[" * 300 + b"]" * 300]
    lines = [b'{"n": 1}', bad[0], b"", b'{"n": "3.0", "x": NaN}', *bad[1:], b"{}", b'{"n": 5}']
    (tmp_path / "in.jsonl").write_bytes(b"\r\n".join(lines))
    rows = Dataset.read(tmp_path / "in.jsonl", format=format, types={"n": int}, on_error="reject")
    numbers = rows.map_batches(lambda table: table.select(["n"]), format="arrow")
    result = numbers.write(tmp_path / "out.jsonl", rejects=True, split_bytes=split_bytes, **INLINE)
    assert [row["n"] for row in result] == [1, 3, 5]
    assert result.rejected == {"not valid JSON": 3, "no field n": 1}
    found = [one["item"] for one in rejected(tmp_path / "out.jsonl")]
    assert found == ['{"n": 2', '"\\xff"', bad[2].decode(), {}]


@pytest.mark.parametrize(
    ("how", "broadcast", "count"),
    [("left", None, 2), ("left", False, 2), ("right", None, 2), ("outer", None, 3)],
)
def test_a_join_of_rows_rejects_each_bad_record_once(how, broadcast, count, tmp_path):
    (tmp_path / "towns.jsonl").write_text('{"id": 1, "town": "Oslo"}\n{\n{"id": 3, "town": ""}\n')
    towns = Dataset.read(tmp_path / "towns.jsonl", on_error="reject")
    orders = read(tmp_path, "id,what\n1,pen\nx,ink\n2,lamp\n", {"id": int}, on_error="reject")
    joined = orders.join(towns, how, on="id", broadcast=broadcast)
    result = joined.write(tmp_path / "out.jsonl", rejects=True, **INLINE)
    assert result.rejected == {"id does not fit its type": 1, "not valid JSON": 1}
    assert len(rejected(tmp_path / "out.jsonl")) == 2
    assert [sorted(row) for row in result] == [["id", "town", "what"]] * count


def test_a_source_that_is_used_twice_rejects_each_bad_record_once(tmp_path):
    rows = read(tmp_path, "n\n1\nx\n", {"n": int}, on_error="reject")
    result = rows.union(rows).write(tmp_path / "out.jsonl", **INLINE)
    assert (list(result), result.rejected) == ([{"n": 1}] * 2, {"n does not fit its type": 1})


def test_on_error_reject_keeps_text_lines_read_as_bytes(tmp_path):
    rows = read(tmp_path, "a\n", None, format="text:bytes=yes", on_error="reject")
    assert rows.collect(**INLINE) == [b"a"]


def test_on_error_reject_works_with_columns_option(tmp_path):
    (tmp_path / "in.jsonl").write_text('{"n": "1", "x": 2}\n{\n{"n": "a"}\n')
    rows = Dataset.read(tmp_path, columns=["n"], types={"n": int}, on_error="reject")
    assert (rows.collect(**INLINE), rows.count(**INLINE)) == ([{"n": 1}], 1)


@pytest.mark.parametrize("format", [None, "csv"])
def test_rows_with_too_few_or_too_many_fields_are_rejected(tmp_path, format):
    (tmp_path / "in.csv").write_text('a,b\n1,x\n2\n \n3,"y,z",extra\n4,w\n')
    rows = Dataset.read(tmp_path / "in.csv", format=format, types={"a": int}, on_error="reject")
    result = rows.write(tmp_path / "out.jsonl", rejects=True, runner="inline")
    kept = Dataset.read(tmp_path / "out.jsonl").collect(runner="inline")
    rejected = Dataset.read(tmp_path / "out.jsonl/_rejected-*").collect(runner="inline")
    assert kept == [{"a": 1, "b": "x"}, {"a": 4, "b": "w"}]
    assert result.rejected == {"wrong number of fields": 2}
    assert [one["item"] for one in rejected] == ["2", '3,"y,z",extra']


def test_ragged_tsv_rows_are_rejected_before_map_batches(tmp_path):
    (tmp_path / "in.tsv").write_text("a\tb\n1\tx\n2\n")
    rows = Dataset.read(tmp_path / "in.tsv", on_error="reject")
    batches = rows.map_batches(lambda table: table, format="arrow")
    assert batches.collect(runner="inline") == [{"a": 1, "b": "x"}]
