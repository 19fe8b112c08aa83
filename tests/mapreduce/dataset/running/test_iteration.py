"""Datasets support training loops with iteration, shards, shuffling and typed batches."""

import threading

import numpy
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.arrow import row_tables
from mapreduce.dataset.running import iteration

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


def numbers_in(batch):
    return batch if isinstance(batch, list) else numpy.asarray(batch["value"]).tolist()


def test_iterating_over_a_dataset_yields_its_items(monkeypatch):
    assert list(Dataset.range(5).map(str)) == list("01234")
    persisted = Dataset.from_items([("a", 1), 2]).persist(**INLINE)
    monkeypatch.setattr("mapreduce.dataset.running.computing.compute", None)
    assert list(persisted) == [("a", 1), 2]
    assert list(persisted.iter_batches(1)) == [[("a", 1)], [2]]


@pytest.mark.parametrize("batch_format", ["list", "arrow", "numpy", "pandas"])
def test_iter_batches_fills_batches_across_task_boundaries(batch_format):
    batches = Dataset.range(23, per_task=7).iter_batches(5, format=batch_format, **INLINE)
    assert list(map(numbers_in, batches)) == [
        list(range(23)[at : at + 5]) for at in range(0, 23, 5)
    ]
    assert not list(Dataset.range(0).iter_batches(5, format=batch_format, **INLINE))


@pytest.mark.parametrize("batch_format", ["list", "numpy"])
@pytest.mark.parametrize("seed", [None, 0])
def test_each_item_is_in_exactly_one_shard(batch_format, seed, monkeypatch):
    monkeypatch.setattr(iteration, "SHUFFLED_ITEMS", 30)
    dataset = Dataset.range(100, per_task=33).persist(**INLINE)

    def shards(**options):
        options |= {"format": batch_format, "shuffle_seed": seed}
        of_ranks = (dataset.iter_batches(4, shard=(rank, 3), **options) for rank in range(3))
        return [list(map(numbers_in, batches)) for batches in of_ranks]

    whole = shards()
    assert sorted(n for shard in whole for batch in shard for n in batch) == list(range(100))
    assert (whole[0][0] == [0, 3, 6, 9]) == (seed is None)
    assert [list(map(len, shard)) for shard in shards(drop_last=True)] == [[4] * 8] * 3


def test_closing_iter_batches_early_leaves_no_thread():
    batches = Dataset.range(100).iter_batches(1, **INLINE)
    assert next(batches) == [0]
    batches.close()
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("batches")]


def test_vector_column_becomes_numpy_matrix_of_same_dtype(tmp_path):
    def embed(batch):
        vectors = numpy.outer(batch["value"], [1, 0.1]).astype("float32")
        return {"id": batch["value"].astype("int32"), "vector": vectors}

    embedded = Dataset.range(9, per_task=4).map_batches(embed, format="numpy")
    embedded.write(tmp_path / "out.parquet", **INLINE)
    written = Dataset.read(tmp_path / "out.parquet")
    for dataset in embedded, written, written.shuffle().sort("id"), embedded.persist(**INLINE):
        [batch] = dataset.iter_batches(9, format="numpy", **INLINE)
        assert (batch["id"].dtype, batch["vector"].dtype) == ("int32", "float32")
        assert numpy.array_equal(batch["vector"], embed({"value": numpy.arange(9)})["vector"])
        assert batch["vector"].flags.writeable
        assert dataset.schema(**INLINE).field("id").type == pyarrow.int32()


def test_numpy_batches_keep_strings_ragged_lists_and_dicts():
    rows = [
        {"text": "a", "tags": [1], "map": {"x": 1}},
        {"text": None, "tags": [1, 2], "map": None},
    ]
    [batch] = Dataset.from_items(rows, per_task=1).iter_batches(format="numpy", **INLINE)
    assert batch["text"].tolist() == ["a", None]
    assert list(map(list, batch["tags"])) == [[1], [1, 2]]
    assert batch["map"].tolist() == [{"x": 1}, None]


def test_batch_function_may_mutate_its_data_frame():
    def doubled(frame):
        frame.loc[:, "value"] *= 2
        return frame

    dataset = Dataset.range(3).map_batches(doubled, format="pandas")
    assert dataset.collect(**INLINE) == [{"value": 0}, {"value": 2}, {"value": 4}]


def test_split_parts_are_disjoint_regardless_of_task_size():
    items = [number // 2 for number in range(2000)]
    train = Dataset.from_items(items, per_task=333).split([0.8, 0.2])[0].collect(**INLINE)
    test = Dataset.from_items(items, per_task=2000).split([0.8, 0.2])[1]
    assert sorted(train + test.collect(**INLINE)) == items
    assert 300 < test.count(**INLINE) < 500
    assert 40 < test.split([0.8, 0.2])[1].count(**INLINE) < 130


def test_shuffle_order_depends_only_on_the_seed():
    def shuffled(seed, per_task, reducers):
        numbers = Dataset.range(300, per_task=per_task)
        return numbers.shuffle(seed, reducers=reducers).collect(**INLINE)

    order = shuffled(1, 70, 3)
    assert order == shuffled(1, 300, 1) != shuffled(2, 300, 1)
    assert sorted(order) == list(range(300))
    assert abs(numpy.corrcoef(order, range(300))[0, 1]) < 0.2


def test_empty_dataset_shows_no_items_and_has_no_schema(capsys):
    Dataset.range(0).show(**INLINE)
    assert capsys.readouterr().out == "no items\n"
    assert Dataset.range(0).schema(**INLINE) is None


def test_map_and_tensor_columns_survive_conversion_to_numpy():
    maps = pyarrow.array([[("a", 1)], [("b", 2)]], pyarrow.map_(pyarrow.string(), pyarrow.int8()))
    pictures = numpy.arange(24, dtype="uint8").reshape(2, 3, 4)
    arrays = row_tables.arrays_of(row_tables.as_table({"map": maps, "picture": pictures}))
    assert arrays["map"].tolist() == maps.to_pylist()
    assert numpy.array_equal(arrays["picture"], pictures)


@pytest.mark.parametrize("batch_format", ["list", "numpy"])
def test_numpy_seed_shuffles_like_the_equal_integer(batch_format):
    def shuffled(seed):
        numbers = Dataset.range(20, per_task=20)
        [batch] = numbers.iter_batches(format=batch_format, shuffle_seed=seed, **INLINE)
        return numbers_in(batch)

    assert shuffled(numpy.int64(3)) == shuffled(3) != list(range(20))
