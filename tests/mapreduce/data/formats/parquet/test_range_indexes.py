"""An index that pandas stores only as metadata is read as a column."""

import pandas
import pyarrow
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
IDS = [50, 40, 30, 20, 10]
ROWS = [{"size": size, "id": number} for size, number in enumerate(IDS)]


@pytest.fixture
def path(tmp_path):
    frame = pandas.DataFrame({"size": range(5)}, index=pandas.RangeIndex(50, 0, -10, name="id"))
    frame.to_parquet(tmp_path / "sizes.parquet", row_group_size=2)
    assert pq.read_schema(tmp_path / "sizes.parquet").names == ["size"]
    return tmp_path / "sizes.parquet"


@pytest.mark.parametrize("options", [{}, {"split_bytes": 200}])
def test_rows_and_tables_contain_the_index(path, options):
    rows = Dataset.read(path)
    assert rows.map(dict).collect(**INLINE, **options) == ROWS
    assert rows.to_arrow(**INLINE, **options).to_pylist() == ROWS
    tables = rows.map_batches(lambda table: table, format="arrow")
    assert tables.collect(**INLINE, **options) == ROWS


def test_index_can_be_chosen_or_left_out(path):
    rows = Dataset.read(path)
    assert rows.select("id").collect(**INLINE) == [{"id": number} for number in IDS]
    assert rows.filter("ID > 30").sum("size", **INLINE) == 1
    assert rows.filter("size > 2").sum("id", **INLINE) == 30
    assert Dataset.read(path, format="parquet:columns=size").take(1, **INLINE) == [{"size": 0}]
    assert Dataset.read(path, format="parquet:columns=id").take(1, **INLINE) == [{"id": 50}]


def test_copy_keeps_the_index(path, tmp_path, capsys):
    Dataset.read(path).write(tmp_path / "copy", format="parquet", **INLINE)
    assert pq.read_table(tmp_path / "copy").to_pylist() == ROWS
    assert capsys.readouterr().err == ""


def test_unnamed_and_outdated_indexes_are_no_columns(path):
    pq.write_table(pq.read_table(path).slice(3), path)
    assert Dataset.read(path).collect(**INLINE) == [{"size": 3}, {"size": 4}]
    pandas.DataFrame({"size": [7]}).to_parquet(path)
    assert Dataset.read(path).collect(**INLINE) == [{"size": 7}]


def test_index_is_no_column_of_a_delta_table(path):
    deltalake = pytest.importorskip("deltalake")
    deltalake.convert_to_deltalake(table := path.parent)
    assert Dataset.read(table).collect(**INLINE) == [{"size": size} for size in range(5)]
    added = pyarrow.table({"size": [5], "id": [7]})
    deltalake.write_deltalake(table, added, mode="append", schema_mode="merge")
    assert {row.get("id") for row in Dataset.read(table).collect(**INLINE)} == {None, 7}


def test_index_of_a_partitioned_frame_is_not_guessed(tmp_path):
    """pandas numbers the rows in the order of the files, so it swaps the ids 11 and 12."""
    index = pandas.RangeIndex(10, 14, name="id")
    frame = pandas.DataFrame({"shop": list("abab"), "size": range(4)}, index)
    frame.to_parquet(tmp_path, partition_cols=["shop"])
    with pytest.raises(JobError, match="'id'"):
        Dataset.read(tmp_path).select("id").collect(**INLINE)
