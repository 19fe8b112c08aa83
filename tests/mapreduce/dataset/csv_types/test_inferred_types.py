"""`Dataset.read` infers the same CSV types when reading rows or tables."""

import datetime
import gzip
import io
import os
import random
import re
import zipfile
from pathlib import Path

import duckdb
import pandas
import pyarrow
import pyarrow.parquet
import pytest

from dynamo import files
from mapreduce import Cluster, Dataset
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import NeedsRows
from mapreduce.dataset.csv_types import csv_sample, strict_types
from mapreduce.errors import JobError
from tests.mapreduce.dataset.csv_files import write

HERE = {"runner": "inline"}
DAY = datetime.date(2024, 2, 29)
NOON = datetime.datetime(2024, 2, 29, 12)


pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]


def read(*paths, **options):
    return Dataset.read(*paths, infer_types=True, **options)


def columns(dataset):
    return dataset.to_arrow(**HERE).to_pydict()


def write_pairs(pairs, delimiter=","):
    """Write a file with two rows, and a column for each pair of strings."""
    lines = [[f"c{n}" for n in range(len(pairs))], *zip(*pairs)]
    write("in.csv", "".join(delimiter.join(line) + "\n" for line in lines))


def test_numbers_booleans_dates_and_missing_values_are_inferred(both_paths):
    expected = {
        ("0", " -7 "): [0, -7],
        ("9223372036854775807", "NA"): [2**63 - 1, None],
        ("3", "12.000"): [3.0, 12.0],
        ("1e+3", ".5"): [1000.0, 0.5],
        ("NaN", "-inf"): [None, float("-inf")],
        ("tRuE", "FALSE"): [True, False],
        ("2024-02-29", "N/A"): [DAY, None],
        ("2024-02-29", "2024-02-29 12:00"): [NOON.replace(hour=0), NOON],
        ("NA", "DE"): ["NA", "DE"],
        ("", "null"): [None, "null"],
    }
    write_pairs(expected)
    assert repr(list(columns(read("in.csv")).values())) == repr(list(expected.values()))


def test_ambiguous_fields_are_inferred_as_strings(both_paths):
    odd = ["01234", "+49", "1_000", "0x1F", "٣", "01.5", "1e999", "1e-999", "true"]
    pairs = [["1", text] for text in odd] + [
        ["1", str(2**63)],
        ["0.5", str(2**53 + 1)],
        ["yes", "no"],
        ["2024-02-29", "2023-02-29"],
        ["2024-02-29", "20240229"],
        ["2024-02-29 12:00", "2024-02-29 12:00Z"],
        ["2024-02-29 12:00", "2024-02-29 12:00:00.123456789"],
    ]
    write_pairs(pairs)
    assert list(columns(read("in.csv")).values()) == pairs


def test_possible_thousands_separator_in_semicolon_csv_stays_a_string(both_paths):
    write_pairs([("950", "12.000"), ("0.125", "12.5")], ";")
    assert columns(read("in.csv")) == {"c0": ["950", "12.000"], "c1": [0.125, 12.5]}


def test_times_with_different_utc_offsets_are_inferred_as_timestamps(both_paths):
    write_pairs([("2024-02-29T12:00Z", "2024-02-29T13:00+01:00")])
    assert columns(read("in.csv")) == {"c0": [NOON.replace(tzinfo=datetime.UTC)] * 2}


def test_inferred_types_of_ordinary_csv_match_duckdb_and_pandas(both_paths):
    write("in.csv", 'n,x,ok,day,note\n1,2.5,True,2024-01-02,"a,\nb"\n-4,,False,,\n')
    table = read("in.csv").to_arrow(**HERE)
    assert table == pyarrow.table(duckdb.sql("from 'in.csv'"))
    assert read("in.csv").schema(**HERE) == table.schema
    assert read("in.csv").filter("n > 5").schema(**HERE) == table.schema
    of_pandas = pyarrow.table(pandas.read_csv("in.csv")).drop(["day"])  # pandas infers no dates
    assert table.drop(["day"]).to_pylist() == of_pandas.to_pylist()


def test_explicit_types_and_nulls_override_inference(both_paths):
    write("in.csv", "a,b,c,d\n1,2,3,x\nNA,NA,-,-\n,,,y\n")
    typed = columns(read("in.csv", types={"a": float, "b": str}))
    assert repr([typed["a"], typed["b"]]) == repr([[1.0, None, None], ["2", "NA", None]])
    assert columns(read("in.csv", types={"a": str.lower}))["a"] == ["1", "na", None]
    assert columns(read("in.csv", nulls=["-"], columns=["b", "c", "d"])) == {
        "b": ["2", "NA", None],
        "c": [3, None, None],
        "d": ["x", None, "y"],
    }
    assert columns(read("in.csv", nulls=[]))["a"] == ["1", "NA", None]


def test_inferred_types_apply_to_all_csv_files_but_not_other_formats(both_paths):
    write("in/a.csv", "n,new\n1,5\n")
    write("in/b.tsv", "n\n2\n")
    Path("in/c.csv.gz").write_bytes(gzip.compress(b"n\n3\n"))
    with zipfile.ZipFile("in/d.zip", "w") as archive:
        archive.writestr("d.csv", "n\n4.5\n")
    pyarrow.parquet.write_table(pyarrow.table({"n": ["05"]}), "in/e.parquet")
    write("in/f.jsonl", '{"n": ""}\n')
    values = [row["n"] for row in read("in").filter("true").collect(**HERE)]
    assert repr(values) == repr([1.0, 2.0, 3.0, 4.5, "05", ""])


def test_partition_column_types_are_inferred_from_all_folders(both_paths, capsys):
    write("in/day=2024-02-29/paid=false/month=10/shop=7/a.csv", "n\n1\n")
    write("in/day=2024-03-01/paid=true/month=09/shop=8/a.csv", "n\n2\n")
    table = read("in", partitions={"shop": 7}).to_arrow(**HERE)
    assert table.to_pylist() == [{"n": 1, "day": DAY, "paid": False, "month": "10", "shop": 7}]
    assert table.schema.types == ["int64", "date32", "bool", "string", "int64"]
    assert not capsys.readouterr().err


def test_types_are_inferred_for_csv_without_header():
    write("in.csv", "1,2\n3,4.5,6\n")
    rows = read("in.csv", format="csv:header=no", types={-1: str}).collect(**HERE)
    assert rows == [[1, "2"], [3, 4.5, "6"]]


def test_ragged_rows_are_rejected_and_not_sampled(both_paths):
    write("in.csv", "a,b\n1,2\n3,4\nx,y,z\n")
    assert columns(read("in.csv", on_error="reject")) == {"a": [1, 3], "b": [2, 4]}


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    ("usual", "late", "fixed"),
    [
        ("7", "01234", "01234"),
        ("7", "2.5", 2.5),
        ("7", "12.000", 12.0),
        ("7", "1,5", 1.5),
        ("1,5", "2.5", "2.5"),
        ("13.05.2024", "29.02.2024 12:00", NOON),
        ("true", "1", "1"),
        ("2024-01-01", "2024-02-29 12:00", NOON),
    ],
)
def test_value_contradicting_inferred_type_fails_with_working_advice(
    both_paths, monkeypatch, usual, late, fixed
):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 100)
    write("in.csv", "id;it\n1;NA\n" + f"1;{usual}\n" * 50 + f"1;{late}\n")
    with pytest.raises(JobError, match=rf"field 'it' is '{late}' in 'in.csv'") as failure:
        columns(read("in.csv", on_error="reject"))
    types = eval(re.search(r"types=(\{.*?\})", str(failure.value))[1])
    assert columns(read("in.csv", types=types, nulls=["NA"]))["it"][-1] == fixed
    assert read("in.csv").sum("id", **HERE) == 52  # an unused field is not checked


@pytest.mark.parametrize(("missing", "options"), [("NA", {}), ("-", {"nulls": ["-"]})])
def test_suggested_nulls_option_includes_current_null_markers(monkeypatch, missing, options):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 100)
    write("in.csv", f"it\n{missing}\n" + "1.5\n" * 50 + "none\n")
    with pytest.raises(JobError) as failure:
        columns(read("in.csv", **options))
    nulls = eval(re.search(r"nulls=(.*?) if", str(failure.value))[1])
    assert columns(read("in.csv", nulls=nulls))["it"] == [None, *[1.5] * 50, None]


def test_inference_sample_is_limited_and_spread_over_files(both_paths, monkeypatch):
    monkeypatch.setattr(csv_sample, "MAX_FILES", 3)
    for n in range(5):
        write(f"in/{n}.csv", f"f{n},late\n" + "1,\n" * 100 + "1,1\n")

    def integer_fields():
        return [name for name, values in columns(read("in")).items() if 1 in values]

    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 5 * Path("in/0.csv").stat().st_size)
    assert integer_fields() == ["f0", "late", "f1", "f2", "f3", "f4"]
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 600)
    assert integer_fields() == ["f0", "f2", "f4"]


@pytest.mark.long
def test_new_file_prevents_reuse_only_if_it_changes_inferred_types(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    options = {"reuse": True, "task_per_file": True, "overwrite": True, "processes": 1}
    for name, text, reused in ("b", "m,n\n1,1", 0), ("a", "n,m,s\n2,2,x", 1), ("c", "n\n.5", 0):
        write(f"in/{name}.csv", text)
        os.utime(f"in/{name}.csv", (1, 1))
        result = read("in").count_by("n", reducers=1).write("out", **options)
        assert result.summary["steps"][0]["map"].get("reused", 0) == reused


@pytest.mark.long
def test_cluster_job_infers_types_from_stored_and_local_files(common_cluster):
    write("here.csv", "a,b\n1,0.5\n")
    with Cluster(common_cluster.path) as cluster:
        files.write(cluster.store, "/there.csv", io.BytesIO(b"a,b\n0.5,1\n"))
        rows = read("here.csv", "/there.csv").collect(cluster=cluster)
    assert repr(rows) == repr([{"a": 1.0, "b": 0.5}, {"a": 0.5, "b": 1.0}])


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "kind", [k for k in strict_types.BY_NAME.values() if k.parse is not str], ids=lambda k: k.name
)
def test_arrow_and_python_field_parsers_agree(kind):
    rng = random.Random(1)
    seeds = ["10", "-1.25", "12.0", "1e10", "900719925474099", "922337203685477580", "true"]
    seeds += ["2024-02-29", "2024-02-29 23:59:59.123456", "2024-12-31T10:00+01:00"]
    valid = list(filter(kind.accepts, seeds))
    for _ in range(100):
        first = rng.choice(valid)
        at = rng.randint(0, len(first))
        text = first[:at] + rng.choice("00199+-._ eZ") + first[at + rng.randint(0, 1) :]
        array = pyarrow.array([first, text])
        to_check = columnar.parsing.to_check(array, kind.parse, kind.grammar)
        assert all(map(kind.accepts, to_check)) == kind.accepts(text)
        try:
            column, refused = columnar.parsing.parse("it", array, kind.parse, kind.grammar)
        except NeedsRows:
            assert kind is strict_types.ZONED  # only mixed UTC offsets force a fallback to rows
            continue
        expected = (kind.parse(text), []) if kind.accepts(text) else (None, [1])
        assert (column[1].as_py(), refused) == expected


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("task_per_file", [False, True])
def test_file_may_lack_a_declared_field_that_the_sample_has(both_paths, task_per_file):
    write("in/1.csv", "id\n1\n")
    write("in/2.csv", "id,fee\n2,0.5\n")
    options = {"task_per_file": task_per_file, **HERE}
    declared = read("in", types={"fee": float})
    assert declared.collect(**options) == read("in").collect(**options)
    assert declared.to_arrow(**options).to_pydict() == {"id": [1, 2], "fee": [None, 0.5]}
    assert declared.filter("fee is null").sum("id", **options) == 1
    with pytest.raises(JobError, match="types names the field 'fees'"):
        columns(read("in", types={"fees": float}))


def test_passing_inferred_schema_as_types_gives_same_rows(both_paths):
    values = "1,2.5,true,2024-02-29,2024-02-29 12:00,2024-02-29T12:00+01:00,007,"
    write("in.csv", f"a,b,c,d,e,f,g,h\n{values}\n{'NA,' * 7}\n{',' * 7}\n")
    schema = read("in.csv").schema(**HERE)
    declared = Dataset.read("in.csv", types=schema)

    def shown(rows):  # not `repr`, because old pyarrow versions take a fixed offset from pytz
        return [[(name, type(value), str(value)) for name, value in row.items()] for row in rows]

    assert shown(declared.collect(**HERE)) == shown(read("in.csv").collect(**HERE))
    assert declared.schema(**HERE) == schema
    with pytest.raises(JobError, match=r"can't convert strings to list.*field 'a'"):
        Dataset.read("in.csv", types={"a": pyarrow.list_(pyarrow.int8())})
