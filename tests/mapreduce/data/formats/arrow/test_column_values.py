"""Nested values and numpy, pandas and pyarrow values are written to an output unchanged."""

import re
import subprocess
import sys
from datetime import UTC, date, datetime

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Job, Mapper
from mapreduce.data import formats
from mapreduce.data.formats.parquet import writing
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import encoded, read
from tests.support.waiting import DEADLINE_S


def written(values, options=""):
    return pq.read_table(pa.BufferReader(encoded(f"parquet{options}", list(enumerate(values)))))


@pytest.mark.parametrize(
    ("values", "wanted"),
    [
        ([np.int32(3), pd.NA], pa.array([3, None], "int32")),
        ([np.float32(0.5), 0.1, np.int8(1)], pa.array([0.5, 0.1, 1])),
        ([np.ones(1, "float32"), None], pa.array([[1], None], pa.list_(pa.float32()))),
        ([np.ones((1, 1), "int8")], pa.array([[[1]]], pa.list_(pa.list_(pa.int8())))),
        ([np.ma.array([1, 2], mask=[False, True])], pa.array([[1, None]])),
        ([pd.NaT, pd.Timestamp(5, tz="UTC")], pa.array([None, 5], pa.timestamp("ns", "UTC"))),
        ([[pd.Timedelta(5)]], pa.array([[5]], pa.list_(pa.duration("ns")))),
        ([np.datetime64(5, "ns"), np.datetime64(1, "us")], pa.array([5, 1000], "timestamp[ns]")),
        ([np.datetime64("2020-02-29")], pa.array([date(2020, 2, 29)])),
        ([None] * 4096 + [1] * 4096 + [0.5], pa.array([None] * 4096 + [1] * 4096 + [0.5])),
    ],
)
def test_numpy_and_pandas_values_keep_their_types_in_parquet(values, wanted):
    assert written(values)["value"].combine_chunks() == wanted


@pytest.mark.parametrize(
    ("name", "value", "kind"),
    [
        ("list<float32>", [0.1], pa.list_(pa.float32())),
        ("fixed_size_list<item: float>[2]", [0.1, 2], pa.list_(pa.float32(), 2)),
        ("map<int8,list<string>>", {1: ["a"]}, pa.map_(pa.int8(), pa.list_(pa.string()))),
        ('struct<a:int32, "b,c":bool>', {"a": 1}, pa.struct({"a": "int32", "b,c": "bool"})),
        ("timestamp[ns,tz=+05:30]", pd.Timestamp(1, tz="UTC"), pa.timestamp("ns", "+05:30")),
    ],
)
def test_parquet_types_option_accepts_nested_types(name, value, kind):
    column = written([value], f":types={name}:keys=no")["value"]
    assert column.combine_chunks() == pa.array([value], kind)


@pytest.mark.parametrize("name", ["list<int32", "list<>", "map<int8>", "struct<a:bool,a:bool>"])
def test_malformed_parquet_type_is_refused_before_the_job_starts(name):
    with pytest.raises(JobError, match="does not exist"):
        formats.writing(f"parquet:types=int64,{name}")


@pytest.mark.parametrize(
    ("value", "options"),
    [
        (pd.Timestamp(1), ":types=int64,timestamp[us]"),
        ([1.5], ":types=int64,list<int32>"),
        (["1"], ":types=int64,list<int32>"),
        ([1e300], ":types=int64,list<float32>"),
        ([1], ":types=int64,fixed_size_list<int8>[2]"),
        ({"a": 1, "b": 2}, ":types=int64,struct<a:int8>"),
        ({"a": [0.5, True]}, ""),
        ([datetime(2020, 1, 1), datetime(2020, 1, 1, tzinfo=UTC)], ""),
        ({"a": 1}, ":keys=no:columns=b"),
        ({1: 1}, ":keys=no"),
        ({}, ":keys=no"),
        ({None: 1}, ":types=int64,map<int8,int8>"),
        (pd.DataFrame({"a": [1]}), ""),
    ],
)
def test_value_that_parquet_cannot_store_exactly_is_refused(value, options):
    with pytest.raises(BadRecord, match=r"types=|columns="):
        written([value], options)


def test_new_dict_field_is_accepted_only_in_the_first_row_group(monkeypatch):
    rows = [{"a": 1}] * 4096 + [{"b": "x"}]
    assert written(rows, ":keys=no")[-2:].to_pydict() == {"a": [1, None], "b": [None, "x"]}
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 1)
    with pytest.raises(JobError, match="columns have changed"):
        written(rows, ":keys=no")


@pytest.mark.slow
@pytest.mark.parametrize("as_frame", [False, True])
def test_table_returned_by_map_table_keeps_its_column_types(as_frame, tmp_path):
    table = pa.table({"key": pa.array([4, 5], "int32"), "value": pa.array([1, 2], "timestamp[ns]")})

    class Typed(Mapper):
        def map_table(self, lines):
            return table.to_pandas().set_axis(["x", "y"]) if as_frame else table

    (tmp_path / "in").write_text("line\n")
    job = Job("typed", mapper=Typed, output_format="parquet")
    job.run(tmp_path / "in", output=tmp_path / "out", runner="inline")
    assert pq.read_table(tmp_path / "out") == table


@pytest.mark.slow
@pytest.mark.parametrize("name", ["text", "csv", "tsv", "jsonlines"])
@pytest.mark.parametrize("wrap", [np.copy, lambda a: {"a": [a]}, lambda a: a.reshape(2, 3, -1)])
def test_text_output_contains_every_item_and_digit_of_an_array(name, wrap):
    numbers, before = np.arange(1200) / 7 + 1, np.get_printoptions()
    content = encoded(f"{name}:keys=no", [(None, wrap(numbers))])
    assert list(map(float, re.findall(rb"[\d.]+", content))) == numbers.tolist()
    assert len(read(name.replace("tsv", "tsv:escapes=yes"), content)) == 1
    assert np.get_printoptions() == before


@pytest.mark.slow
@pytest.mark.parametrize("wrap", [pd.Series, pd.Index, lambda items: pd.DataFrame([items])])
def test_text_output_contains_every_item_of_a_pandas_object(wrap):
    words = [f"word{number}" for number in range(200)]
    content = encoded("text:keys=no", [(None, wrap(words))])
    assert re.findall(r"word\d+", content.decode()) == words


@pytest.mark.parametrize("other", [None, 0.5])
def test_to_pandas_keeps_large_integers(other):
    class Ids(Mapper):
        def map(self, key, value):
            return [(2**60 + 1, -(2**60) - 1), (other, other)]

    frame = Job("ids", mapper=Ids).run("range:1", runner="inline").to_pandas()
    assert list(map(int, frame.iloc[0])) == [2**60 + 1, -(2**60) - 1]


def test_unnamed_tsv_columns_are_read_under_distinct_names():
    [(_, row)] = read("tsv:header=yes", b"\ta\t\t\n1\t2\t3\t\n")
    assert row == {"": "1", "a": "2", "Unnamed: 2": "3", "Unnamed: 3": ""}


@pytest.mark.slow
def test_pyarrow_can_use_pandas_after_the_tables_module_is_imported():
    program = "import mapreduce.data.formats.arrow.tables, pyarrow; "
    program += "pyarrow.scalar(1, 'duration[ns]').as_py()"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=DEADLINE_S)
