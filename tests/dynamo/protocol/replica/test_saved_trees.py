"""The hash trees that a node loads at startup match its disk's index, on each storage engine."""

import re
import shutil
from contextlib import closing

import pytest

from dynamo.disk.contract import EXPIRIES, Write, index_key
from dynamo.disk.conversion import convert
from dynamo.errors import CorruptData
from dynamo.protocol.node import Node
from dynamo.protocol.replica import saved_trees
from dynamo.protocol.replica.trees import digest_of
from dynamo.simulation.tree_checks import fresh_tree
from dynamo.values.hashtree import segment_of
from tests.dynamo.disk.engines import ENGINES, SORTED, engine_named
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of, ring_of
from tests.dynamo.protocol.benches import version

KEYS = [f"key {number}" for number in range(200)]


@pytest.fixture(params=ENGINES)
def engine(request):
    return engine_named(request.param)


def write(bench, keys, text="v"):
    for key in keys:
        bench.node.replica.merge(key, version(text, f"{text}-1-1"), durable=True)
    bench.step()


def hashed(bench):
    """Write `KEYS`, run the node until all its hash trees are built, and return `bench`."""
    write(bench, KEYS)
    while None in [bench.node.trees.tree(p) for p in bench.node.view.local_partitions]:
        bench.at(bench.now + 0.1)
    return bench


def stop(bench):
    bench.disk.commit(bench.node.last_writes(), sync=True)
    bench.disk.close()


def verified_tree_count(bench):
    """Check that each hash tree in memory matches the index, and return the number of trees."""
    trees = bench.node.trees
    for partition in trees.in_memory:
        assert trees.known_tree(partition).root == fresh_tree(bench.disk, partition).root
    return len(trees.in_memory)


def test_saved_trees_are_loaded_only_once_and_track_later_writes(engine, tmp_path):
    stop(hashed(Bench(disk=engine(tmp_path))))
    with closing(engine(tmp_path)) as disk:
        bench = Bench(disk=disk)
        assert verified_tree_count(bench) == 8
        bench.node.replica.drop(KEYS[0])
        write(bench, [*KEYS[100:], "new"], "w")
        assert verified_tree_count(bench) == 8
    with closing(engine(tmp_path)) as disk:  # the trees were not saved, as after a crash
        assert verified_tree_count(Bench(disk=disk)) == 0


def test_engine_conversion_keeps_the_saved_hash_trees(engine, tmp_path):
    [other] = [engine_named(name) for name in ENGINES if name != engine.engine]
    stop(hashed(Bench(disk=engine(tmp_path))))
    assert convert(tmp_path, other.engine, lambda size_bytes: None)
    with closing(other(tmp_path)) as disk:
        assert verified_tree_count(Bench(disk=disk)) == 8


def test_copied_folder_has_saved_trees_only_if_the_node_was_stopped(engine, tmp_path):
    stop(hashed(Bench(disk=engine(tmp_path / "n1"))))
    shutil.copytree(tmp_path / "n1", tmp_path / "stopped")
    bench = Bench(disk=engine(tmp_path / "n1"))
    write(bench, KEYS, "w")
    shutil.copytree(tmp_path / "n1", tmp_path / "running")
    stop(bench)
    for name, trees in ("stopped", 8), ("running", 0):
        with closing(engine(tmp_path / name)) as disk:
            assert verified_tree_count(Bench(disk=disk)) == trees


@pytest.mark.slow
def test_write_over_a_corrupt_index_entry_rebuilds_the_hash_tree(engine, tmp_path):
    bench = hashed(Bench(disk=engine(tmp_path)))
    write(bench, [f"further {number}" for number in range(3000)])
    stop(bench)
    engine(tmp_path).close()  # reopening flushes the log to a sorted file
    key = next(key for key in KEYS if bench.ring.partition_of(key) == 4)
    [path] = tmp_path.glob(SORTED)
    data = bytearray(path.read_bytes())
    entry = rb"%s.{8}%s" % (key.encode(), re.escape(digest_of(version("v", "v-1-1"))))
    data[re.search(entry, data, re.DOTALL).end() - 1] ^= 1
    path.write_bytes(data)
    with closing(engine(tmp_path)) as disk:
        bench = Bench(disk=disk)
        with pytest.raises(CorruptData):
            disk.get(index_key(4, segment_of(key), key))
        write(bench, [key], "w")
        assert saved_trees.tree_key(4) not in dict(bench.node.last_writes())
        sound = hashed(Bench())
        write(sound, [f"further {number}" for number in range(3000)])
        write(sound, [key], "w")
        for incarnation in (2, 3):
            while bench.node.trees.tree(4) is None:
                bench.at(bench.now + 0.1)
            assert bench.node.trees.tree(4).root == sound.node.trees.tree(4).root
            bench.restart(incarnation)


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(lambda disk: disk.flip_bit(saved_trees.LIST_KEY, 40), id="list"),
        pytest.param(lambda disk: disk.flip_bit(saved_trees.tree_key(3), 999), id="tree"),
        pytest.param(
            lambda disk: disk.commit([Write(saved_trees.tree_key(3), None)], sync=True), id="lost"
        ),
        pytest.param(lambda disk: setattr(disk, "needs_rebuild", True), id="log"),
    ],
)
def test_no_tree_is_loaded_from_a_damaged_disk(damage):
    stop(bench := hashed(Bench()))
    damage(bench.disk)
    node = Node("n1", cluster_of(bench.ring), SETTINGS, bench.disk, 2)
    assert not node.trees.in_memory
    assert Write(saved_trees.LIST_KEY, None) in node.step([], 0.0, 0.0).writes


def test_the_scrub_corrects_a_tree_whose_index_has_changed_without_a_write():
    stop(bench := hashed(Bench()))
    partition = bench.ring.partition_of(KEYS[0])
    bench.disk.flip_bit(index_key(partition, segment_of(KEYS[0]), KEYS[0]), 0)
    bench.restart(2)
    bench.node.scrub.request(partition)
    for _ in range(3):
        bench.at(bench.now + 1.0)
    assert (bench.node.scrub.fixed_entries, verified_tree_count(bench)) == (1, 8)


def test_a_read_only_node_uses_the_trees_and_leaves_them_saved():
    stop(bench := hashed(Bench()))
    bench.node = Node("n1", cluster_of(bench.ring), SETTINGS, bench.disk, 2, "the disk fails")
    write(bench, KEYS, "w")
    assert (verified_tree_count(bench), bench.node.last_writes()) == (8, [])
    bench.restart(3)
    assert verified_tree_count(bench) == 8


@pytest.mark.slow
def test_large_number_of_saved_trees_is_loaded_and_then_deleted_from_disk():
    stop(bench := hashed(Bench(ring=ring_of(3, partitions=1024))))
    assert next(bench.disk.scan(*EXPIRIES))[0] == saved_trees.LIST_KEY
    bench.restart(2)
    assert verified_tree_count(bench) == 1024
    for second in range(100, 110):
        bench.at(second)
    assert not list(bench.disk.scan(*EXPIRIES))
