"""Only the columns and partitions in use are read, and pruning does not change the results.

To prove that some data is not read, the tests corrupt that data.
"""

import datetime
import json
import random
import subprocess
import sys

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.parquet.row_groups import RowGroups
from mapreduce.dataset.base import operations
from mapreduce.dataset.shuffles import aggregation
from mapreduce.errors import BadRecord, JobError, JobFailed

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


def stored(path, columns, **options):
    path.parent.mkdir(parents=True, exist_ok=True)
    pyarrow.parquet.write_table(pyarrow.table(columns), path, **options)
    return path


def damage(path, column):
    chunk = pyarrow.parquet.read_metadata(path).row_group(0).column(column)
    with path.open("r+b") as file:
        file.seek(chunk.dictionary_page_offset)
        file.write(b"\xff" * chunk.total_compressed_size)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("format", [None, "parquet"])
def test_columns_that_no_operation_uses_are_not_read(tmp_path, format):
    path = stored(tmp_path / "day=1/a.parquet", {"a": [1, 1], "b": [0.5, 2.0], "c": ["x", "y"]})
    damage(path, 2)
    rows = Dataset.read(tmp_path, format=format)
    with pytest.raises(BadRecord, match="corrupt"):
        rows.collect(**INLINE)
    assert rows.select("day", "a").take(1, **INLINE) == [{"day": 1, "a": 1}]
    assert rows.select("day").collect(**INLINE) == [{"day": 1}] * 2
    assert rows.aggregate("a", b=("b", "sum")).collect(**INLINE) == [{"a": 1, "b": 2.5}]
    assert rows.count_by(["a", "day"]).collect(**INLINE) == [((1, 1), 2)]
    assert rows.sum("a", **INLINE) == rows.sum("day", **INLINE) == 2
    with pytest.raises(JobFailed, match="no file has the field 'new'"):
        Dataset.read(tmp_path, columns=["new"]).collect(**INLINE)
    damage(path, 0)
    damage(path, 1)
    assert rows.count(**INLINE) == 2
    assert rows.aggregate(None, n="count").collect(**INLINE) == [{"n": 2}]


def test_count_is_exact_for_split_parquet_file_and_text_file(tmp_path):
    stored(tmp_path / "a.parquet", {"n": range(1000)}, row_group_size=70)
    (tmp_path / "b.txt").write_text("one\ntwo\n")
    assert Dataset.read(*tmp_path.iterdir()).count(split_bytes=1000, **INLINE) == 1002


def test_unknown_column_error_lists_all_columns(tmp_path):
    rows = Dataset.read(stored(tmp_path / "a.parquet", {"a": [1], "b": [2]}))
    for wrong in (rows.select("a", "x"), rows.aggregate("a", x=("x", "sum"))):
        with pytest.raises(JobError, match=r"only \['a', 'b'\]"):
            wrong.collect(**INLINE)


def test_missing_column_is_none_and_fails_only_if_every_file_lacks_it(tmp_path, capsys):
    stored(tmp_path / "1.parquet", {"a": [1]})
    stored(tmp_path / "2.parquet", {"new": ["x"], "a": [2], "b,c": [3]})
    (tmp_path / "3.jsonl").write_text('{"a": 3}\n')
    how = {"task_per_file": True, **INLINE}
    rows = Dataset.read(tmp_path, columns=["a", "new", "b,c"]).collect(**how)
    assert [tuple(row.values()) for row in rows] == [(1, None, None), (2, "x", 3), (3, None, None)]
    assert capsys.readouterr().err == ""
    with pytest.raises(JobFailed, match="no file has the field 'nwe'"):
        Dataset.read(tmp_path, columns=["new", "nwe"]).count(**how)


def test_only_the_chosen_partitions_are_opened(tmp_path):
    for folder in ("day=2024-05-01/shop=1", "day=2024-05-02/shop=1", "day=2024-05-02/shop=2"):
        stored(tmp_path / folder / "a.parquet", {"n": [1]})
    stored(tmp_path / "day=2024-05-03/shop=a%20b/a.parquet", {"n": [1]}).write_text("damaged")

    def shops(**partitions):
        return [
            row["shop"] for row in Dataset.read(tmp_path, partitions=partitions).collect(**INLINE)
        ]

    # The shops are strings, because an unselected partition has the shop "a b".
    assert shops(day=datetime.date(2024, 5, 2)) == ["1", "2"]
    assert shops(day={"2024-05-01", "2024-05-02"}, shop=range(2)) == ["1", "1"]
    assert shops(day="2024-06-01") == shops(day=[]) == []
    with pytest.raises(BadRecord):
        shops(shop="a b")
    with pytest.raises(JobError, match="is not in a folder dya="):
        shops(dya=1)
    with pytest.raises(JobError, match="a value or a list of values"):
        shops(day=len)


# Aggregating Arrow columns without converting them to rows ---------------------------------------

COLUMNS = {
    "small": ([-128, 127, 5, None], "int8"),
    "word": (["", "z", "é", "\U0001f600", "\uffff", None], "string"),
    "flag": ([True, False, None], "bool"),
    "wide": ([2**45, -(2**44), 1, None], "int64"),
    "huge": ([2**64 - 1, 2**53 + 1], "uint64"),
    "real": ([0.1, 1e100, -1e100, float("nan"), None], "double"),
    "none": ([None], "int32"),
}
FOLDS = ["count", "sum", "mean", "min", "max"]


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    chance, folder = random.Random(1), tmp_path_factory.mktemp("table")
    for name in "ab":
        columns = {
            name: pyarrow.array(chance.choices(values, k=150), kind)
            for name, (values, kind) in COLUMNS.items()
        }
        stored(folder / f"{name}.parquet", columns, row_group_size=50)
    return folder


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    ("key", "results", "is_in_arrow"),
    [
        ("word", [("small", fold) for fold in FOLDS], True),
        (["flag", "small"], [("word", "min"), ("word", "max"), ("real", "count")], True),
        (None, [("wide", "sum"), ("wide", "mean"), ("flag", "max"), ("wide", "sum")], True),
        ("small", [("small", "sum"), *(("none", fold) for fold in FOLDS)], True),
        ("flag", [("huge", "sum"), ("huge", "mean")], False),
        ("flag", [("real", "sum")], False),
        ("flag", [("small", "median")], False),
    ],
)
def test_columnar_aggregate_matches_row_aggregate(table, monkeypatch, key, results, is_in_arrow):
    asked = {"n": "count", **{f"r{at}": one for at, one in enumerate(results)}}
    rows = Dataset.read(table)
    expected = repr(rows.map(dict).aggregate(key, **asked).collect(**INLINE))
    monkeypatch.setattr(operations, "FOLD_SHARE", 1 << 18)
    if is_in_arrow:
        monkeypatch.delattr(aggregation.PartialRows, "_keyed")
    for source in (rows, Dataset.read(table, columns=COLUMNS)):
        assert repr(source.aggregate(key, **asked).collect(**INLINE)) == expected


def test_aggregate_keeps_key_type_and_widens_sum_type(table):
    sums = Dataset.read(table).aggregate("small", none=("small", "sum"))
    assert sums.schema(**INLINE) == pyarrow.schema({"small": "int8", "none": "int64"})


def test_aggregate_combines_parquet_and_json_files(tmp_path):
    stored(tmp_path / "a.parquet", {"key": [1, 2], "n": [1, 2]})
    (tmp_path / "b.jsonl").write_text(json.dumps({"key": 1, "n": 0.5}))
    stored(tmp_path / "c.parquet", {"n": pyarrow.array([4], "int8"), "key": [2]})
    sums = Dataset.read(tmp_path).aggregate("key", n=("n", "sum"))
    result = sums.write(tmp_path / "_out.jsonl", **INLINE)
    assert list(result) == [{"key": 1, "n": 1.5}, {"key": 2, "n": 6}]
    assert result.counters["map_input_records"] == 4


@pytest.mark.parametrize("as_tables", [True, False])
def test_reading_no_parquet_columns_still_gives_full_batches(tmp_path, as_tables):
    with pyarrow.parquet.ParquetFile(stored(tmp_path / "in.parquet", {"n": range(2500)})) as file:
        batches = RowGroups(file, [], as_tables=as_tables).batches(0, 1000)
        assert list(map(len, batches)) == [1000, 1000, 500]


@pytest.mark.long
@pytest.mark.parametrize("verb", ["", ".with_columns({'key': 'key + 1'})"])
def test_columnar_aggregate_does_not_import_pandas(tmp_path, verb):
    pyarrow.parquet.write_table(pyarrow.table({"key": [1, 1, 2]}), tmp_path / "in.parquet")
    program = (
        "import sys; from mapreduce import Dataset; "
        f"totals = Dataset.read(sys.argv[1]){verb}.aggregate('key', total=('key', 'sum')); "
        "print(totals.count(runner='inline'), 'pandas' in sys.modules)"
    )
    command = [sys.executable, "-c", program, tmp_path / "in.parquet"]
    assert subprocess.check_output(command, text=True) == "2 False\n"
