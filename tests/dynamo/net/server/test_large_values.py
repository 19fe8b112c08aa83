"""Tests that real nodes repair the files of large values and reclaim disk space."""

import os
import shutil
from contextlib import closing

import pytest

from dynamo.disk.contract import LARGE_BYTES, key_of_copy
from dynamo.disk.engines import disk_class, engine_of
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.dynamo.disk.records import unsynced_files, value_file_contents, value_files
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def config(tmp_path):
    config = write_config(tmp_path, nodes=3, masters=0, workers=0)
    ClusterProcesses(config).up(say=lambda line: None)
    yield config
    ClusterProcesses(config).down(say=lambda line: None)


def test_damaged_value_files_are_repaired_and_deletes_remove_the_files(config):
    values = {f"key {number}": os.urandom(LARGE_BYTES) for number in range(6)}
    n1, n2, n3 = (node.data for node in config.nodes)
    with Client(addresses(config)) as client:
        client.multi_put(values, w=3)
        shutil.rmtree(n1 / "values")
        for path in value_files(n2):
            path.write_bytes(path.read_bytes()[:-999] + bytes(999))
        assert list(client.list("key", r=3)) == sorted(values)
        assert all(status["damaged"]["found"] == 0 for status in client.status().values())

        # Two of the three copies are damaged, and the third is enough to repair them.
        assert {key: found.value for key, found in client.multi_get(values, r=3).items()} == values
        assert sorted(s["damaged"]["healed"] for s in client.status().values()) == [0, 6, 6]
        assert [len(value_files(folder)) for folder in (n1, n2, n3)] == [6, 6, 6]

        client.multi_delete(values, w=3)
        assert [value_files(folder) for folder in (n1, n2, n3)] == [[], [], []]


def test_node_restores_missing_value_files_at_startup(config):
    n1 = config.node("n1").data
    with Client(addresses(config)) as client:
        client.multi_put({f"key {n}": os.urandom(LARGE_BYTES) for n in range(6)}, w=3)
    before = value_file_contents(n1)
    kill(config, "n1")
    shutil.rmtree(n1 / "values")
    ClusterProcesses(config).up(say=lambda line: None)
    wait_until(lambda: value_file_contents(n1) == before, "the repair")


def test_ephemeral_values_truncated_by_power_loss_are_missing_not_corrupt(config):
    values = {f"piece {number}": os.urandom(LARGE_BYTES) for number in range(12)}
    with Client(addresses(config)) as client:
        for key, value in values.items():
            client.put(key, value, w=3, ttl_s=3600, ephemeral=True)
    ClusterProcesses(config).down(say=lambda line: None)
    lost = set.intersection(*(cut_unsynced_files(node.data) for node in config.nodes))
    assert lost  # Some values may survive, because they shared a commit with a durable write.
    ClusterProcesses(config).up(say=lambda line: None)
    with Client(addresses(config)) as client:
        found = {key: reading.value for key, reading in client.multi_get(values, r=3).items()}
        assert found == values | dict.fromkeys(lost)
        wait_until(lambda: lost.isdisjoint(client.list("piece")), "the end of the lost copies")
        client.multi_put(values, w=3, ttl_s=3600, ephemeral=True)
        assert {key: found.value for key, found in client.multi_get(values).items()} == values
        assert all(status["damaged"]["found"] == 0 for status in client.status().values())


def cut_unsynced_files(folder):
    """Truncate the value files that were not synced, and return their keys."""
    with closing(disk_class(engine_of(folder))(folder)) as disk:
        marks = unsynced_files(disk)
    for path in value_files(folder):
        if int(path.name) in marks:
            os.truncate(path, 4096)
    return set(map(key_of_copy, marks.values()))


@pytest.mark.long
def test_idle_node_reclaims_the_space_of_deleted_small_values(config):
    values = {f"key {number}": os.urandom(10_000) for number in range(500)}

    def used_bytes():
        return max(status["disk"]["used_bytes"] for status in client.status().values())

    with Client(addresses(config)) as client:
        client.multi_put(values, w=3)
        assert used_bytes() > 5_000_000
        client.multi_delete(values, w=3)
        wait_until(lambda: used_bytes() < 1_000_000, "the space to come back")
