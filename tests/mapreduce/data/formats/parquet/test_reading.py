"""Reading Parquet files and folders that other programs have written."""

import errno
import gzip

import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
import pytest

from mapreduce import Job, Mapper
from mapreduce.data import formats
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.parquet.sample_files import file_of
from tests.mapreduce.data.formats.reads import BytesReader, read

VISITS = pa.table(
    {
        "n": [1, 2, 3],
        "year": [2023, None, -5],
        "page": ["a/b=c", "é %", "7"],
        "zip": ["01", "2", "3"],
    }
)


class TableRows(Mapper):
    def map_table(self, table):
        return list(enumerate(table.to_pylist()))


def rows(path, options="", **job):
    result = Job("rows", input_format=f"parquet{options}", **job).run(path, runner="inline")
    return sorted((row for _, row in result), key=repr)


@pytest.fixture
def visits(tmp_path):
    pq.write_to_dataset(VISITS, tmp_path / "visits", partition_cols=["year", "page", "zip"])
    return tmp_path / "visits"


@pytest.mark.slow
@pytest.mark.parametrize("mapper", [None, TableRows])
@pytest.mark.parametrize("options", ["", ":split=yes"])
def test_partition_columns_have_one_type_in_all_files(visits, options, mapper):
    assert rows(visits, options, mapper=mapper, split_bytes=300) == VISITS.to_pylist()


@pytest.mark.slow
def test_partition_columns_can_be_chosen_or_left_out(visits):
    assert rows(visits, ":columns=zip") == VISITS.select(["zip"]).to_pylist()
    assert rows(visits, ":columns=n,zip:pairs=yes") == ["01", "2", "3"]
    assert rows(visits, ":hive=no") == VISITS.select(["n"]).to_pylist()


@pytest.mark.slow
def test_copy_contains_the_same_partition_columns_that_pyarrow_reads(visits, tmp_path):
    job = Job("copy", input_format="parquet:columns=n,year", output_format="parquet:keys=no")
    job.run(visits, output=tmp_path / "out", runner="inline")
    wanted = pyarrow.dataset.dataset(visits, partitioning="hive").to_table(["n", "year"])
    assert pq.read_table(tmp_path / "out").sort_by("n") == wanted.sort_by("n")


def test_partition_folder_changes_neither_pairs_nor_stored_columns():
    content = file_of([1], [2])
    assert read("parquet:pairs=yes", content, path="/day=x/file") == [(1, 2)]
    assert read("parquet", content, path="/c0=x/file") == [(0, {"c0": 1, "c1": 2})]


@pytest.mark.slow
@pytest.mark.parametrize("use_dictionary", [False, True])
def test_empty_row_groups_are_skipped(use_dictionary, tmp_path):
    with pq.ParquetWriter(tmp_path / "a", VISITS.schema, use_dictionary=use_dictionary) as writer:
        for start, stop in (0, 1), (1, 1), (1, 3), (3, 3):
            writer.write_table(VISITS[start:stop])
    assert rows(tmp_path, ":split=yes", split_bytes=500) == VISITS.to_pylist()


@pytest.mark.slow
def test_codec_suffix_may_mean_internal_or_whole_file_compression(tmp_path):
    (tmp_path / "a.parquet.zst").write_bytes(file_of([1], compression="zstd"))
    (tmp_path / "b.parquet.gz").write_bytes(gzip.compress(file_of([2])))
    job = Job("copy", input_format="parquet:split=yes", output_format="parquet:keys=no")
    result = job.run(tmp_path, output=tmp_path / "day=1", runner="inline")
    assert [row for _, row in result] == [{"c0": 1}, {"c0": 2}]


@pytest.mark.parametrize("error", [OSError(errno.EIO, "I/O error"), TimeoutError(), MemoryError()])
@pytest.mark.parametrize("file_bytes", [0, 100])
def test_io_error_is_not_reported_as_a_corrupt_file(error, file_bytes):
    class Failing(BytesReader):
        def read(self, part, start, stop):
            raise error

    with pytest.raises(type(error)):
        list(
            formats.reading("parquet").read(Slice("a", 0, 100, file_bytes=file_bytes), Failing(b""))
        )


@pytest.mark.slow
@pytest.mark.parametrize("mapper", [None, TableRows])
@pytest.mark.parametrize("options", ["", ":split=yes"])
def test_a_page_that_fails_its_checksum_is_refused(options, mapper, tmp_path):
    plain = {"compression": "none", "write_statistics": False}
    content = file_of(["intact"], write_page_checksum=True, **plain)
    (tmp_path / "a").write_bytes(content)
    assert rows(tmp_path, options, mapper=mapper) == [{"c0": "intact"}]
    (tmp_path / "a").write_bytes(content.replace(b"intact", b"broken"))
    with pytest.raises(BadRecord, match=r"corrupt from row 0 on: .*checksum"):
        rows(tmp_path, options, mapper=mapper)


def test_unusable_columns_are_not_reported_as_a_corrupt_file():
    twins = file_of(pa.StructArray.from_arrays([[1], [2]], ["a", "a"]))
    for name in "parquet", "parquet:columns=C0", "parquet:pairs=yes":
        with pytest.raises(BadRecord, match=r"^'file' has "):
            read(name, twins)


@pytest.mark.parametrize("name", ["text", "text:errors=replace", "csv", "jsonlines", "whole"])
def test_error_for_parquet_read_as_text_suggests_the_parquet_format(name):
    with pytest.raises(BadRecord, match="input format parquet"):
        read(name, file_of(["a"]))
