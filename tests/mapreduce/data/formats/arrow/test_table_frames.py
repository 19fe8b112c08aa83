"""Passing Arrow tables from one step of a job to the next."""

import decimal
import itertools

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Job, Mapper, Step
from mapreduce.data.formats import pickled
from mapreduce.data.formats.arrow import table_frames, tables
from mapreduce.data.formats.pickled import MAGIC, ReadPickle, StepEncoder
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord

TABLE = pyarrow.table(
    {
        "small": pyarrow.array([1, None, 3], "int8"),
        "time": pyarrow.array([1, 2, 3], pyarrow.timestamp("ns", "UTC")),
        "kind": pyarrow.array(["a", "b", "a"]).dictionary_encode(),
        "price": pyarrow.array([decimal.Decimal("1.50")] * 3, pyarrow.decimal128(5, 2)),
        "bytes": [MAGIC, b"", pickled.ESCAPED],
    }
)


class InMemory:
    def __init__(self, data):
        self.data = data

    def read(self, part, start, stop):
        return iter([self.data[start:stop]])


def frames(table):
    return b"".join(data for data, _ in StepEncoder().add_table(table))


def read_tables(data, cuts=(), **options):
    ends = [0, *cuts, len(data)]
    parts = [Slice("/part", start, stop) for start, stop in itertools.pairwise(ends)]
    read = ReadPickle(**options).read_tables
    return [batch.table for part in parts for batch in read(part, InMemory(data))]


@pytest.mark.slow
def test_each_table_row_is_read_once_wherever_the_file_is_split(monkeypatch):
    monkeypatch.setattr(pickled, "TABLE_BYTES", 1)
    data = frames(TABLE)
    assert len(read_tables(data)) == 3
    for cut in range(1, len(data), 7):
        assert pyarrow.concat_tables(read_tables(data, [cut])) == TABLE


def test_adjacent_pairs_are_read_as_one_table_in_file_order():
    encoder = StepEncoder()
    data = encoder.add([("a", 1)]) + encoder.add([("b", None)]) + frames(TABLE)
    first, second, third = read_tables(data + encoder.add([("c", {"x": 0.5})]))
    assert first.to_pydict() == {"key": ["a", "b"], "value": [1, None]}
    assert second == TABLE
    assert third.to_pylist() == [{"key": "c", "value": {"x": 0.5}}]


@pytest.mark.parametrize("values", [[True, 0.5], ["a", b"b"], [("a", 1)], [2**53 + 1, 0.5]])
def test_values_that_do_not_fit_one_arrow_column_exactly_are_refused(values):
    with pytest.raises(BadRecord, match="needs the values from here on as one column"):
        read_tables(StepEncoder().add(list(enumerate(values))))


def test_table_in_an_untrusted_pickle_file_is_refused():
    with pytest.raises(BadRecord):
        read_tables(frames(TABLE), trust=False)


class Same(Mapper):
    def map_table(self, table):
        return table


class Makes(Mapper):
    def map_table(self, table):
        return TABLE


class Narrow(Mapper):
    def map_table(self, table):
        assert table == TABLE
        return table.select(["small", "time"])


class Types(Mapper):
    def map_table(self, table):
        return [(field.name, str(field.type)) for field in table.schema]


class Small(Mapper):
    def map_table(self, table):
        return pyarrow.table([pyarrow.array([1, 1], "int8"), pyarrow.array([2, 3], "int16")], "ab")


@pytest.fixture
def line(tmp_path):
    (tmp_path / "line").write_text("one\n")
    return tmp_path / "line"


@pytest.fixture
def no_python_objects(monkeypatch):
    def refuse(*_arguments, **_options):
        raise AssertionError("a column was converted to Python objects")

    # A module that a job imports meanwhile would keep a replaced function for later tests.
    monkeypatch.setattr(tables.columns.values, "__code__", refuse.__code__)
    monkeypatch.setattr(table_frames, "_column", None)


@pytest.mark.slow
def test_tables_keep_their_types_through_steps(line, tmp_path, no_python_objects):
    steps = [Step(mapper=Makes), Step(mapper=Same), Step(mapper=Narrow)]
    job = Job("tables", steps=steps, output_format="parquet:columns=small,time")
    job.run(line, output=tmp_path / "out", runner="inline")
    assert pyarrow.parquet.read_table(tmp_path / "out") == TABLE.select(["small", "time"])


@pytest.mark.slow
def test_columnar_reduce_passes_a_table_to_the_next_step(line, no_python_objects):
    job = Job("tables", steps=[Step(mapper=Small, reducer="max"), Step(mapper=Types)])
    assert list(job.run(line, runner="inline")) == [("key", "int64"), ("value", "int64")]


@pytest.mark.slow
def test_map_table_reads_the_result_of_another_job():
    numbers = Job("numbers").run("range:3", runner="inline")
    assert list(Job("same", mapper=Same).run(numbers, runner="inline")) == list(numbers)


@pytest.mark.slow
def test_map_refuses_a_table_with_more_than_two_columns(line):
    job = Job("tables", steps=[Step(mapper=Makes), Step()])
    with pytest.raises(BadRecord, match=r"only map_table can read it .* columns small, time"):
        job.run(line, runner="inline")
