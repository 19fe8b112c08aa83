"""The types of the tables from `map_table` reach a Parquet output through a reducer."""

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Job, Mapper, Reducer

pytestmark = pytest.mark.slow

FLOAT, VECTOR = pyarrow.float32(), pyarrow.list_(pyarrow.float32(), 2)
ROW = pyarrow.struct({"score": FLOAT, "rank": pyarrow.int8()})


class Unchanged(Reducer):
    def reduce(self, key, values):
        for value in values:
            yield key, value


class Thirds(Reducer):
    def reduce(self, key, values):
        yield key, sum(values) / 3


def written(tmp_path, kind, value_of, reducer, output_format="parquet"):
    class Typed(Mapper):
        def map_table(self, table):
            numbers = [int(line) for line in table["line"].to_pylist()]
            keys = pyarrow.array([number % 4 for number in numbers], pyarrow.int16())
            return pyarrow.table({"k": keys, "v": pyarrow.array(map(value_of, numbers), kind)})

    (tmp_path / "in").write_text("".join(f"{number}\n" for number in range(12)))
    job = Job(
        "typed",
        mapper=Typed,
        reducer=reducer,
        reducers=6,
        split_bytes=9,
        output_format=output_format,
    )
    job.run(tmp_path / "in", output=tmp_path / "out", runner="inline")
    parts = sorted((tmp_path / "out").glob("part-*"))
    return pyarrow.concat_tables(map(pyarrow.parquet.read_table, parts))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("reducer", "key", "value"),
    [
        (Reducer, "int16", FLOAT),
        ("min", "int16", FLOAT),
        ("max", "int16", FLOAT),
        ("list", "int16", pyarrow.list_(FLOAT)),
        ("sum", "int16", "double"),
        ("mean", "int16", "double"),
        ("count", "int16", "int64"),
        (Unchanged, "int64", FLOAT),
        (Thirds, "int64", "double"),
    ],
)
def test_float32_is_preserved_unless_the_reducer_computes_new_values(tmp_path, reducer, key, value):
    table = written(tmp_path, FLOAT, lambda number: number + 0.1, reducer)
    assert table.schema.types == pyarrow.schema({"key": key, "value": value}).types


@pytest.mark.parametrize("reducer", [Reducer, Unchanged])
def test_vectors_keep_their_type_and_values(tmp_path, reducer):
    table = written(tmp_path, VECTOR, lambda number: [number, 0.1], reducer)
    assert table["value"].type == VECTOR
    expected = pyarrow.array([[number, 0.1] for number in range(12)], VECTOR)
    assert sorted(table["value"].to_pylist()) == expected.to_pylist()


def test_the_fields_of_rows_keep_their_types(tmp_path):
    table = written(tmp_path, ROW, lambda n: {"score": 0.1, "rank": n}, Reducer, "parquet:keys=no")
    assert pyarrow.struct(table.schema) == ROW


def test_explicit_output_types_override_the_mappers_types(tmp_path):
    table = written(tmp_path, FLOAT, float, "max", "parquet:types=int64,double")
    assert table.schema.types == [pyarrow.int64(), pyarrow.float64()]
