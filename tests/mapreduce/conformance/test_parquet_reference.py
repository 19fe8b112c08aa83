"""Random Parquet tables pass through an identity job unchanged.

pyarrow and DuckDB must read the same table from the output as from the input, for any number of
output files.
"""

import tempfile
from decimal import Decimal
from itertools import pairwise
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Job, Mapper, Reducer
from tests.support import lengths

pytestmark = pytest.mark.slow


def integers(bits):
    return st.integers(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)


FLAT = [
    (pa.bool_(), st.booleans()),
    (pa.int8(), integers(8)),
    (pa.int32(), integers(32)),
    (pa.int64(), integers(64)),
    (pa.uint64(), st.integers(0, 2**64 - 1)),
    (pa.float32(), st.floats(width=32)),
    (pa.float64(), st.floats()),
    (pa.decimal128(12, 3), integers(32).map(lambda number: Decimal(number).scaleb(-3))),
    (pa.string(), st.text(max_size=4)),
    (pa.large_string(), st.text(max_size=4)),
    (pa.binary(), st.binary(max_size=4)),
    (pa.binary(2), st.binary(min_size=2, max_size=2)),
    (pa.date32(), st.dates()),
    (pa.time64("us"), st.times()),
    (pa.timestamp("ms"), integers(42)),
    (pa.timestamp("ns"), integers(62)),
    (pa.timestamp("ns", "Asia/Tokyo"), integers(60)),
    (pa.duration("ns"), integers(62)),
]
"""Non-nested Arrow types, each with a Hypothesis strategy for its values."""
NAMES = st.sampled_from(["a", "value", "é", "x y", 'q":,<', "a.b"])


def list_of(item):
    return pa.list_(item[0]), st.lists(st.none() | item[1], max_size=3)


def map_of(item):
    entries = st.dictionaries(integers(16), st.none() | item[1], max_size=2)
    return pa.map_(pa.int16(), item[0]), entries.map(lambda found: list(found.items()))


def struct_of(fields):
    return (
        pa.struct({name: kind for name, (kind, _) in fields.items()}),
        st.fixed_dictionaries({name: st.none() | values for name, (_, values) in fields.items()}),
    )


def structs(inner):
    return st.dictionaries(NAMES, inner, min_size=1, max_size=3).map(struct_of)


TYPES = st.recursive(
    st.sampled_from(FLAT),
    lambda inner: inner.map(list_of) | inner.map(map_of) | structs(inner),
    max_leaves=3,
)


@st.composite
def tables(draw):
    kind, row = draw(structs(TYPES))
    rows = draw(st.lists(row, max_size=7))
    table = pa.Table.from_pylist(rows, pa.schema(list(kind)))
    vectors = [[number / 3, 0.1] for number in range(len(rows))]
    table = table.append_column("vector", pa.array(vectors, pa.list_(pa.float32(), 2)))
    return table.append_column("id", pa.array(range(len(rows)), pa.int32()))


class Rows(Mapper):
    def map(self, key, row):
        yield row["id"], row


class Tables(Mapper):
    def map_table(self, table):
        return pa.table({"key": table["id"], "value": table.to_struct_array()})


def by_pyarrow(folder):
    table = pq.read_table(folder)
    return table.schema, repr(sorted(table.to_pylist(), key=lambda row: row["id"]))


def by_duckdb(folder):
    rows = duckdb.sql(f"FROM '{folder}/*.parquet' ORDER BY id")
    return rows.columns, rows.types, rows.select("COLUMNS(*)::VARCHAR").fetchall()


def assert_same_table(found, wanted):
    assert by_pyarrow(found) == by_pyarrow(wanted)
    assert by_duckdb(found) == by_duckdb(wanted)
    assert all(pq.read_schema(part) == by_pyarrow(wanted)[0] for part in found.glob("*.parquet"))


@given(
    table=tables(),
    cuts=st.lists(st.integers(0, 7), max_size=3),
    step=st.tuples(st.sampled_from([None, Rows]), st.integers(0, 5)) | st.just((Tables, 0)),
)
def test_identity_job_keeps_parquet_values_and_types(table, cuts, step):
    mapper, reducers = step
    job = Job(
        "copy", mapper=mapper, reducer=Reducer, reducers=reducers, task_per_file=True,
        input_format="parquet", output_format="parquet:keys=no",
    )  # fmt: skip
    with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory() as output:
        borders = [0, *sorted(min(cut, len(table)) for cut in cuts), len(table)]
        for number, (start, stop) in enumerate(pairwise(borders)):
            pq.write_table(table[start:stop], f"{source}/{number}.parquet", row_group_size=3)
        job.run(source, output=output, runner="inline")
        assert_same_table(Path(output), source)


NUMBERS = st.none() | integers(50) | st.floats()
PLACES = st.fixed_dictionaries({"x": NUMBERS}, optional={"y": st.dates()})
SPARSE_ROWS = st.fixed_dictionaries(
    {},
    optional={
        "amount": NUMBERS,
        "note": st.none() | st.text(max_size=2),
        "series": st.none() | st.lists(NUMBERS, max_size=2),
        "place": st.none() | PLACES.map(lambda place: dict(sorted(place.items()))),
    },
)


@lengths.fewer_examples
@given(rows=st.lists(SPARSE_ROWS, min_size=1, max_size=6), reducers=st.integers(1, 7))
def test_untyped_rows_are_written_with_types_that_pyarrow_infers(rows, reducers):
    rows = [{**row, "id": number} for number, row in enumerate(rows)]

    class Given(Mapper):
        def map(self, key, value):
            return list(enumerate(rows))

    job = Job(
        "rows", mapper=Given, reducer=Reducer, reducers=reducers, output_format="parquet:keys=no"
    )
    with tempfile.TemporaryDirectory() as wanted, tempfile.TemporaryDirectory() as output:
        job.run("range:1", output=output, runner="inline")
        table = pa.Table.from_struct_array(pa.array(rows))
        order = pq.read_table(output).column_names  # columns are ordered by first occurrence
        pq.write_table(
            table.select(sorted(table.column_names, key=order.index)), f"{wanted}/a.parquet"
        )
        assert_same_table(Path(output), wanted)
