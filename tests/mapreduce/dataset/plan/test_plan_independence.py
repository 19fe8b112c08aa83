"""Items and column types do not depend on which execution plan a pipeline uses."""

from collections import namedtuple
from dataclasses import dataclass, field
from operator import itemgetter

import msgspec
import numpy
import pandas
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
TABLE = pyarrow.table(
    {
        "id": pyarrow.array([1, 2], "int32"),
        "vector": pyarrow.array([[0.1], None], pyarrow.list_(pyarrow.float32())),
        "at": pyarrow.array([1, 2], pyarrow.timestamp("ns")),
    }
)


def joined(rows, broadcast):
    pairs = rows.map(lambda row: (row["id"], row))
    ids = Dataset.from_items([(1, None), (2, None)])
    return ids.join(pairs, broadcast=broadcast).map(lambda pair: pair[1][1])


PLANS = {
    "fused": lambda rows: rows,
    "stored": lambda rows: rows.filter(bool, cpus=1).filter(bool, memory=1 << 20),
    "persisted": lambda rows: rows.persist(**INLINE),
    "shuffled": lambda rows: rows.sort(itemgetter("id"), reducers=3),
    "broadcast": lambda rows: joined(rows, True),
    "joined": lambda rows: joined(rows, False),
}


@pytest.mark.parametrize("plan", PLANS)
@pytest.mark.parametrize("kept", [0, 2])
def test_columns_keep_their_types_under_every_plan(plan, kept, tmp_path):
    pyarrow.parquet.write_table(TABLE, tmp_path / "in.parquet")
    rows = Dataset.read(tmp_path / "in.parquet").filter(lambda row: row["id"] <= kept)
    PLANS[plan](rows).write(tmp_path / "out.parquet", **INLINE)
    assert pyarrow.parquet.read_table(tmp_path / "out.parquet").sort_by("id") == TABLE[:kept]


@pytest.mark.parametrize("format", ["list", "arrow"])
def test_arrays_returned_by_map_batches_keep_shape_and_type(format, tmp_path):
    def pictures(batch):
        return {"pixels": numpy.full((len(batch), 3, 2), 0.1, "float32")}

    rows = Dataset.range(2).map_batches(pictures, format=format).filter(bool)
    rows.write(tmp_path / "o.parquet", **INLINE)
    [kind] = pyarrow.parquet.read_table(tmp_path / "o.parquet").schema.types
    assert kind == pyarrow.list_(pyarrow.list_(pyarrow.float32(), 2), 3)


@pytest.mark.parametrize("plan", PLANS)
def test_mutation_after_yield_does_not_change_earlier_rows(plan):
    def numbered(row):
        for row["id"] in 1, 2:
            yield row

    def marked(row):
        row["seen"].append(row["id"])
        return row

    rows = PLANS[plan](Dataset.from_items([{"seen": []}]).flat_map(numbered))
    for same in rows, rows.map_batches(list), rows.top(2, itemgetter("id")):
        assert sorted(row["seen"] for row in same.map(marked).collect(**INLINE)) == [[1], [2]]


@pytest.mark.parametrize("broadcast", [False, True])
def test_each_join_match_receives_its_own_copy_of_the_values(broadcast):
    sides = Dataset.from_items([(7, ["own"]), (7, ["own"])])
    popped = sides.join(sides, broadcast=broadcast).map(lambda pair: [s.pop() for s in pair[1]])
    assert popped.collect(**INLINE) == [["own", "own"]] * 4


@pytest.mark.parametrize("per_task", [30, 200])
def test_a_sample_has_the_same_items_in_any_plan(per_task):
    rows = Dataset.range(200, per_task=per_task).map(lambda n: (n, {"tags": {"a", str(n)}}))
    alone = Dataset.range(200).map(lambda n: (n, {"tags": {"a", str(n)}})).sample(0.3)
    matches = rows.join(rows.sample(0.3)).collect(**INLINE)
    assert sorted(n for n, _ in matches) == [n for n, _ in alone.collect(**INLINE)]
    assert 35 < len(matches) < 85


def test_equal_items_are_sampled_independently():
    assert 400 < Dataset.from_items(["a"] * 1000).sample(0.5).count(**INLINE) < 600


@dataclass
class Data:
    b: str
    a: str


Named = namedtuple("Named", "b a")


class Struct(msgspec.Struct):
    b: str
    a: str


@pytest.mark.parametrize("kind", [Named, Data, Struct])
@pytest.mark.parametrize("format", ["csv:header=a,b", "jsonlines", "parquet:columns=a,b"])
def test_fields_of_record_classes_are_written_by_name(kind, format, tmp_path):
    Dataset.range(1).map(lambda _: kind("B", "A")).write(tmp_path / "o", format=format, **INLINE)
    assert Dataset.read(tmp_path / "o").collect(**INLINE) == [{"a": "A", "b": "B"}]


def test_data_frame_becomes_rows_as_source_or_function_result():
    frame = pandas.DataFrame({"id": [1, 2], "town": ["Oslo", numpy.nan]}).set_index("id")
    one = Dataset.from_items([(0, 0)])
    for rows in (
        *(Dataset.from_pandas(frame), one.flat_map(lambda _: frame)),
        *(one.map_groups(lambda *_: frame), one.map_batches(lambda _: frame)),
    ):
        assert rows.collect(**INLINE) == [{"id": 1, "town": "Oslo"}, {"id": 2, "town": None}]
    with pytest.raises(JobError, match="one row"):
        one.map_groups(lambda *_: {"id": 1}).collect(**INLINE)


def test_cluster_option_is_refused_for_locally_persisted_dataset():
    persisted = Dataset.range(1).persist(**INLINE)
    with pytest.raises(JobError, match="runner cluster"):
        persisted.collect(cluster="cluster.ini")


AWKWARD = {
    "large": pyarrow.array([2**60 + 1, None]),
    "small": pyarrow.array([1, None], "int8"),
    "float": pyarrow.array([1.5, None], "float32"),
    "truth": pyarrow.array([True, None]),
    "inside": pyarrow.array([[2**60 + 1, None], []]),
    "empty": pyarrow.array([[], []], pyarrow.list_(pyarrow.int32())),
    "matrix": pyarrow.array([[2**60 + 1, None], [1, 2]]),
    "struct": pyarrow.array([{"n": 2**60 + 1}, {"n": None}]),
    "map": pyarrow.array([[("k", 1)], None], pyarrow.map_(pyarrow.string(), pyarrow.int64())),
    "zoned": pyarrow.array([1, None], pyarrow.timestamp("us", "Europe/Berlin")),
    "naive": pyarrow.array([1, None], pyarrow.timestamp("ns")),
    "price": pyarrow.array([1, None], pyarrow.decimal128(12, 3)),
}


@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("format", ["numpy", "pandas"])
def test_a_batch_that_is_returned_unchanged_has_the_same_values(format, size, tmp_path):
    table = pyarrow.table(AWKWARD)
    pyarrow.parquet.write_table(table, tmp_path / "in.parquet")
    rows = Dataset.read(tmp_path / "in.parquet")
    same = rows.map_batches(lambda batch: batch, size=size, format=format)
    assert repr(same.collect(**INLINE)) == repr(rows.collect(**INLINE))
    same.write(tmp_path / "out.parquet", **INLINE)
    types = pyarrow.parquet.read_table(tmp_path / "out.parquet").schema
    for name in "large", "small", "float", "map", "zoned", "price":
        assert types.field(name).type == AWKWARD[name].type


@dataclass(frozen=True)
class Noted:
    name: str
    note: int = field(compare=False)


@pytest.mark.parametrize(
    "equal",
    [
        [Noted("a", n) for n in range(9)],
        [(1, 2), Named(1, 2), (1.0, 2), (True, numpy.int8(2))],
    ],
)
def test_split_puts_equal_items_in_the_same_part(equal):
    for seed in range(3):
        half, _ = Dataset.from_items(equal, per_task=9).split([0.5, 0.5], seed=seed)
        assert half.count(**INLINE) in (0, len(equal))


@pytest.mark.parametrize("format", ["csv", "tsv:compress=gzip"])
def test_all_csv_output_files_have_the_same_header(format, tmp_path):
    rows = [{"a": "1"}, {"b": "x,\ty", "a": "2"}, {"a": "3", "b": "4"}]
    result = Dataset.from_items(rows, per_task=1).write(tmp_path, format=format, **INLINE)
    assert [list(row) for row in result] == [["a", "b"]] * 3
    assert (len(result), result[1:]) == (3, rows[1:])


@pytest.mark.parametrize("broadcast", [False, True])
@pytest.mark.parametrize("nan", [numpy.nan, numpy.float32("nan"), (1, numpy.nan)], ids=repr)
def test_nan_matches_nothing_in_any_join(nan, broadcast):
    pairs = Dataset.from_items([(nan, "a"), (1, "b")])

    def matches(how):
        return set(map(repr, pairs.join(pairs, how, broadcast=broadcast).collect(**INLINE)))

    assert matches("left") == {repr((nan, ("a", None))), "(1, ('b', 'b'))"}
    assert matches("anti") == {repr((nan, "a"))}


def test_times_with_nanoseconds_are_compared_silently(tmp_path, capsys):
    pyarrow.parquet.write_table(TABLE, tmp_path / "in.parquet")
    Dataset.read(tmp_path, format="parquet:times=text").sort("at").collect(**INLINE)
    Dataset.read(tmp_path).collect(**INLINE)
    assert Dataset.read(tmp_path).max("at", **INLINE).isoformat() == "1970-01-01T00:00:00.000000002"
    assert capsys.readouterr().err == ""


def test_count_by_several_fields_and_sum_work_without_printing(capsys):
    rows = Dataset.from_items([{"a": 1, "b": 2}, {"a": 1, "b": 1}, {"a": 1, "b": 2}])
    assert rows.count_by(["a", "b"]).sort().collect(**INLINE) == [((1, 1), 1), ((1, 2), 2)]
    assert rows.sum("b", **INLINE) == 5
    assert capsys.readouterr().err == ""
