"""Tests that INT96 timestamps are read as naive datetimes and written as UTC timestamps."""

from datetime import UTC, datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, Job, Mapper
from mapreduce.data.formats.parquet import writing

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
AT = datetime(2024, 3, 31, 1, 30, 0, 1)
ROWS = [{"id": number, "at": AT if number else None, "all": [AT]} for number in range(3)]
MOMENT = pa.timestamp("us", "UTC")


@pytest.fixture
def events(tmp_path):
    """A folder with one INT96 Parquet file per row, so one file's `at` column is entirely null."""
    (tmp_path / "events").mkdir()
    for row in ROWS:
        table = pa.Table.from_pylist(ROWS).slice(row["id"], 1)
        pq.write_table(table, tmp_path / f"events/{row['id']}.parquet", flavor="spark")
    return tmp_path / "events"


def types_in(folder, name="at"):
    return {pq.read_schema(path).field(name).type for path in folder.glob("**/*.parquet")}


def read(folder):
    return sorted(Dataset.read(folder).collect(**INLINE), key=lambda row: row["id"])


PIPELINES = {
    "copy": lambda rows: rows,
    "map": lambda rows: rows.map(dict),
    "sort": lambda rows: rows.sort(lambda row: row["id"]),
    "pandas": lambda rows: rows.map_batches(lambda frame: frame, format="pandas"),
    "lists": lambda rows: rows.map_batches(lambda some: pa.Table.from_pylist(some)),
    "arrow": lambda rows: rows.map_batches(lambda table: table, format="arrow"),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", PIPELINES)
def test_dataset_writes_int96_timestamps_as_utc_and_reads_them_as_naive(name, events, tmp_path):
    for source, copy in (events, tmp_path / "once"), (tmp_path / "once", tmp_path / "twice"):
        PIPELINES[name](Dataset.read(source)).write(copy, format="parquet", **INLINE)
        assert types_in(copy) == {kind.value_type for kind in types_in(copy, "all")} == {MOMENT}
        assert set(pq.read_table(copy)["at"].to_pylist()) == {None, AT.replace(tzinfo=UTC)}
        assert read(copy) == ROWS


class Tables(Mapper):
    def map_table(self, table):
        assert table["at"].type.tz is None
        return pa.table({"key": table["id"], "value": table.to_struct_array()})


@pytest.mark.parametrize(("mapper", "reducers"), [(None, 0), (None, 5), (Tables, 0), (Tables, 2)])
def test_job_writes_int96_timestamps_as_utc_and_reads_them_as_naive(
    mapper, reducers, events, tmp_path
):
    formats = {"input_format": "parquet", "output_format": "parquet:keys=no"}
    job = Job("copy", mapper=mapper, reducers=reducers, task_per_file=True, **formats)
    result = job.run(events, output=tmp_path / "out", **INLINE)
    assert types_in(tmp_path / "out") == {MOMENT}
    assert sorted((row for _, row in result), key=lambda row: row["id"]) == ROWS


def test_parts_rewritten_to_a_wider_schema_keep_utc_timestamps(events, tmp_path, monkeypatch):
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 1)
    monkeypatch.setattr(writing, "BLOCK_PAIRS", 1)
    widened = Dataset.read(events).map(lambda row: {**row, "x": [0, 1, 0.5][row["id"]]})
    (widened.union(Dataset.from_items([{"id": 3, "at": AT}]))).write(
        tmp_path / "out", format="parquet", **INLINE
    )
    assert types_in(tmp_path / "out") == {MOMENT}
    assert [row["at"] for row in read(tmp_path / "out")] == [None, AT, AT, AT]


@pytest.mark.parametrize("begins_naive", [False, True])
def test_appending_keeps_the_timestamp_type_of_the_existing_table(begins_naive, events, tmp_path):
    both = [Dataset.read(events), Dataset.from_items(ROWS)]
    for rows in both[::-1] if begins_naive else both:
        rows.write(tmp_path / "out", format="parquet", append=True, **INLINE)
        (tmp_path / "out/_SUCCESS").write_text("")  # forces reading the types from the parts
    assert types_in(tmp_path / "out") == {pa.timestamp("us") if begins_naive else MOMENT}
    assert read(tmp_path / "out")[::2] == ROWS


def test_int96_nanoseconds_are_not_rounded(tmp_path):
    table = pa.table({"at": pa.array([1], pa.timestamp("ns"))})
    pq.write_table(table, tmp_path / "a.parquet", flavor="spark")
    Dataset.read(tmp_path / "a.parquet").write(tmp_path / "out", format="parquet", **INLINE)
    assert pq.read_table(tmp_path / "out")["at"].cast("int64").to_pylist() == [1]
    [row] = Dataset.read(tmp_path / "out").collect(**INLINE)
    assert row["at"].isoformat() == "1970-01-01T00:00:00.000000001"


def test_naive_utc_metadata_does_not_affect_a_non_timestamp_column(events, tmp_path):
    Dataset.read(events).write(tmp_path / "out", format="parquet", **INLINE)
    note = pq.read_metadata(next(tmp_path.glob("out/*.parquet"))).metadata[b"mapreduce.naive_utc"]
    table = pa.table({"id": [0], "at": [7]}, metadata={b"mapreduce.naive_utc": note})
    pq.write_table(table, tmp_path / "a.parquet")
    assert read(tmp_path / "a.parquet") == [{"id": 0, "at": 7}]
