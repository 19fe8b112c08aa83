"""Real nodes serve again by themselves after a power failure has torn the ends of their logs."""

import pytest

from dynamo.errors import DynamoError
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.dynamo.disk.engines import engine_named
from tests.dynamo.net.nodes import kill, up
from tests.support.waiting import wait_until

pytestmark = pytest.mark.faults

VALUES = {f"key {number}": b"synced" for number in range(20)}


def values_or_none(store, r):
    try:
        return {key: reading.value for key, reading in store.multi_get(VALUES, r=r).items()}
    except DynamoError:
        return None


@pytest.mark.parametrize(
    ("engine", "nodes"),
    [
        ("leveldb", 3),
        ("rocksdb", 1),
        pytest.param("leveldb", 1, marks=pytest.mark.long),
        pytest.param("rocksdb", 3, marks=pytest.mark.long),
    ],
)
def test_store_serves_all_synced_values_after_all_logs_were_torn(engine, nodes, tmp_path):
    engine_named(engine)
    settings = f"partitions = 4\nengine = {engine}"
    config = write_config(tmp_path, nodes=nodes, masters=0, workers=0, settings=settings)
    try:
        up(config)
        with Client(config.node_addresses.values()) as store:
            store.multi_put(VALUES, w=nodes)
            kill(config, *config.node_addresses)
            for node in config.nodes:
                with max(node.data.glob("*.log")).open("ab") as log:
                    log.write(b"the start of a write".ljust(4096, b"\0"))
            up(config)
            assert wait_until(lambda: values_or_none(store, nodes), "all replicas") == VALUES
            version = store.get_current("lock").version
            store.compare_and_set("lock", version, b"taken")
        logs = [path.read_text() for path in tmp_path.rglob("node-*.log")]
        assert sum("dropped damaged records" in log for log in logs) == nodes
    finally:
        ClusterProcesses(config).down(say=lambda line: None)
