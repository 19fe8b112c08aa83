"""The batcher, and all other code that collects rows, limits batches by their size in bytes."""

import dataclasses
import itertools
import logging
import random
import tracemalloc
import uuid
from collections import Counter, namedtuple
from decimal import Decimal

import numpy
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import mapreduce
from mapreduce import Dataset
from mapreduce.data import batching, formats
from mapreduce.data.batching import BATCH_BYTES, STRIDE, Batcher, batches, size_of
from mapreduce.data.formats.contract import blocks_for
from mapreduce.data.formats.parquet import writing
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.dataset.running import iteration
from mapreduce.dataset.shuffles import joins
from mapreduce.errors import BadRecord

INLINE = {"runner": "inline"}
MIB = bytes(1 << 20)


@dataclasses.dataclass(slots=True)
class Slotted:
    picture: object


@dataclasses.dataclass
class Plain:
    picture: object


@pytest.mark.parametrize(
    "row",
    [
        MIB,
        (None, {**dict.fromkeys(range(999), 1), "picture": MIB}),
        {"frames": [[MIB[:1024]] * 32] * 32},
        namedtuple("Row", "picture")(MIB),
        Slotted(Plain(MIB)),
        numpy.zeros(1 << 21, "uint8")[::2],
        pa.table({"picture": [MIB]}),
    ],
    ids=lambda row: type(row).__name__,
)
def test_size_estimate_includes_a_large_value_in_any_container(row):
    assert len(MIB) <= size_of(row) <= 1.2 * len(MIB)


def test_size_estimate_terminates_on_a_cyclic_graph():
    nodes = [[] for _ in range(50)]
    for node in nodes:
        node += nodes
    assert size_of(nodes) > 0


@pytest.mark.parametrize("seed", range(20))
def test_batches_have_all_items_and_exceed_the_budget_by_one_stride_at_most(seed):
    draw = random.Random(seed)
    runs = ([bytes(draw.choice([0, 50, 5000]))] * draw.randrange(400) for _ in range(8))
    items = list(itertools.chain.from_iterable(runs))
    cut = list(batches(items, 300, 20_000))
    assert [item for batch in cut for item in batch] == items
    assert all(0 < len(batch) <= 300 for batch in cut)
    assert all(sum(map(len, batch)) <= 20_000 + STRIDE * 5000 for batch in cut)


def test_batches_of_small_rows_are_limited_only_by_row_count():
    rows = [(None, {"id": 7, "text": "x" * 3000})] * 10_000
    assert list(map(len, batches(rows, 4096))) == [4096, 4096, 1808]


def test_batcher_fed_item_by_item_is_full_at_the_byte_budget():
    batcher = Batcher()
    for _ in range(3):
        assert 16 <= next(n for n in itertools.count(1) if batcher.is_filled_by(MIB)) <= 20
        batcher.clear()


@pytest.mark.parametrize("name", ["text", "csv", "tsv", "jsonlines", "pickle", "raw", "parquet"])
def test_first_output_block_fits_the_byte_budget(name):
    block = next(blocks_for(formats.writing(name).encoder(), itertools.repeat((1, MIB))))
    assert len(block) <= 20


def read(name, content, method="read"):
    read_format = getattr(formats.reading(name), method)
    return read_format(whole_file("file"), BlocksReader(iter([content])))


@pytest.mark.slow
@pytest.mark.parametrize("field", ["x" * 100_000, '"' + ("x" * 99 + "\n") * 1000 + '"'], ids=len)
def test_long_rows_of_csv_are_read_few_at_a_time(field):
    content = "".join(f"{number},{field}\n" for number in range(250)).encode()
    found = [[row[0] for row in batch.values] for batch in read("csv", content)]
    assert list(itertools.chain(*found)) == list(map(str, range(250)))
    assert max(map(len, found)) * len(field) < 1.3 * BATCH_BYTES


def parquet_of(table):
    sink = pa.BufferOutputStream()
    pq.write_table(table, sink)
    return sink.getvalue().to_pybytes()


@pytest.mark.slow
@pytest.mark.parametrize("method", ["read", "read_tables"])
@pytest.mark.parametrize("as_category", [False, True])
def test_dictionary_encoded_value_counts_toward_batch_size_for_each_row(method, as_category):
    column = pa.DictionaryArray.from_arrays([0] * 800, [MIB[:100_000]])
    content = parquet_of(pa.table({"x": column if as_category else column.dictionary_decode()}))
    sizes = [batch.size for batch in read("parquet", content, method)]
    assert sum(sizes) == 800
    assert max(sizes) * 100_000 < 2.1 * BATCH_BYTES


def test_small_rows_of_parquet_come_in_full_batches():
    content = parquet_of(pa.table({"x": range(10_000)}))
    assert [batch.size for batch in read("parquet", content)] == [4096, 4096, 1808]
    assert [batch.size for batch in read("parquet", content, "read_tables")] == [10_000]


@pytest.mark.slow
@pytest.mark.parametrize("batch_format", ["list", "arrow"])
def test_batches_exceed_the_byte_budget_only_with_an_explicit_size(batch_format):
    pictures = Dataset.range(30, per_task=30).map(lambda n: {"picture": MIB})

    def sizes(**size):
        counted = pictures.map_batches(lambda b: {"n": [len(b)]}, format=batch_format, **size)
        return [row["n"] for row in counted.collect(**INLINE)]

    assert len(sizes()) == 2
    assert sizes(size=25) == [25, 5]


@pytest.mark.slow
@pytest.mark.parametrize("batch_format", ["list", "arrow"])
def test_large_items_shrink_the_shuffle_buffer_but_not_the_batches(batch_format, monkeypatch):
    monkeypatch.setattr(iteration, "SHUFFLED_BYTES", 500_000)
    rows = Dataset.range(101, per_task=7).map(lambda n: {"id": n, "picture": bytes(50_000)})
    options = {"format": batch_format, "shuffle_seed": 1, **INLINE}
    shards = [
        [
            [row["id"] for row in (batch if batch_format == "list" else batch.to_pylist())]
            for batch in rows.iter_batches(3, shard=(rank, 2), **options)
        ]
        for rank in range(2)
    ]
    assert sorted(n for shard in shards for batch in shard for n in batch) == list(range(101))
    assert {len(batch) for shard in shards for batch in shard[:-1]} == {3}
    assert all(abs(n - 6 * at) < 24 for at, batch in enumerate(shards[0]) for n in batch)


@pytest.mark.slow
def test_join_spills_large_values_of_one_key_to_disk(monkeypatch):
    monkeypatch.setattr(joins, "Batcher", lambda: batching.Batcher(50_000))
    left = Dataset.from_items([("k", "a"), ("k", "b")])
    right = Dataset.range(20).map(lambda n: ("k", bytes([n]) * 20_000))
    spilled, add = [], joins._SpilledBlocks.add
    monkeypatch.setattr(
        joins._SpilledBlocks, "add", lambda self, block: add(self, spilled.append(block) or block)
    )
    found = left.join(right, broadcast=False).collect(**INLINE)
    assert Counter((a, b[0]) for _, (a, b) in found) == Counter(itertools.product("ab", range(20)))
    assert set(map(len, spilled)) == {3}


@pytest.mark.slow
def test_named_output_buffers_large_values_in_bounded_memory(tmp_path):
    class Emit(mapreduce.Mapper):
        def map(self, key, value):
            for _ in range(64):
                self.context.emit(1, bytes(2 << 20), to="pictures")

    job = mapreduce.Job("emit", mapper=Emit, outputs={"pictures": "raw"})
    tracemalloc.start()
    try:
        job.run("range:1", output=tmp_path, **INLINE)
        assert tracemalloc.get_traced_memory()[1] < 4 * BATCH_BYTES
    finally:
        tracemalloc.stop()


# Columns that change after the first row group ---------------------------------------------------


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    "rows",
    [
        [{"a": None}, {"a": "late"}],
        [{"a": 1}, {"a": 0.5}, {"a": 2}],
        [{"a": 1}, {"b": "new"}, {"a": 2, "c": [1]}, {"c": [0.5]}],
        [{"a": {"x": 1}}, {"a": {"y": "new"}}],
        [{"a": [{"x": Decimal("1.1")}]}, {"a": [{"x": Decimal("1.11"), "y": 2}]}],
    ],
)
def test_schema_change_after_the_first_row_group_gives_the_same_table(rows, tmp_path, monkeypatch):
    dataset = Dataset.range(len(rows) * 5000, per_task=10**6).map(lambda n: rows[n // 5000])
    dataset.write(tmp_path / "early.parquet", **INLINE)
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 1)
    result = dataset.write(tmp_path / "late.parquet", **INLINE)
    assert len(result) == len(rows) * 5000
    assert pq.read_table(tmp_path / "late.parquet") == pq.read_table(tmp_path / "early.parquet")
    assert len(list((tmp_path / "late.parquet").rglob("*"))) == 2


@pytest.mark.slow
def test_type_widening_that_would_change_a_written_value_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 1)
    numbers = Dataset.range(5000, per_task=5000).map(lambda n: 2**53 + 1 if n < 4096 else 0.5)
    with pytest.raises(BadRecord, match="an earlier value does not fit"):
        numbers.write(tmp_path / "out.parquet", **INLINE)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("value", [uuid.UUID(int=7), Counter, logging.getLogger(), random])
def test_size_estimate_excludes_shared_objects_such_as_modules(value):
    assert 5000 < size_of([value, bytes(5000)]) < 6000
