"""Tests that a corrupt copy on a real node's disk is repaired from the other replicas."""

import re
import shlex
from pathlib import Path

import pytest

from dynamo.config import ClusterConfig
from dynamo.errors import CorruptData, DynamoError
from dynamo.net.client import Client, inspect
from dynamo.values.ring import ACCEPTED
from dynamo.values.versions import Siblings
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.dynamo.disk.engines import engine_named
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import call, damage, kill_and_wait
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_corrupt_copy_is_detected_repaired_and_reported(own_cluster: ClusterConfig) -> None:
    with Client(addresses(own_cluster)) as client:
        client.put("hurt", b"value", w=3)
        victim = client.locate("hurt")[0]
        kill_and_wait(own_cluster, victim)
        damage(own_cluster, victim, "hurt")
        ClusterProcesses(own_cluster).up(say=lambda line: None)

        def copy() -> Siblings | Exception:
            return inspect.copies("hurt", own_cluster.node_addresses)[victim]

        first = copy()
        assert isinstance(first, CorruptData)
        wait_until(lambda: isinstance(copy(), Siblings), f"{victim} to heal its copy")
        found = copy()
        assert isinstance(found, Siblings)
        assert found.values == (b"value",)
        client.put("hurt", b"newer", w=3)
        assert client.get("hurt", r=3).value == b"newer"
    told = call(own_cluster, "status").output
    assert f"{victim}: 1 corrupt copy found since start, 1 repaired" in told
    assert "repairing them from other replicas" in log_of(own_cluster, victim)


@pytest.mark.slow
def test_give_up_command_drops_a_value_without_an_intact_copy(tmp_path: Path) -> None:
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    ClusterProcesses(config).up(say=lambda line: None)
    try:
        with Client(addresses(config)) as client:
            client.put("hurt", b"value")
            refused = call(config, "give-up", "hurt")
            assert "no replica that answers has a corrupt copy" in refused.stderr
            kill_and_wait(config, "n1")
            damage(config, "n1", "hurt")
            ClusterProcesses(config).up(say=lambda line: None)
            for request in (lambda: client.get("hurt"), lambda: client.put("hurt", b"newer")):
                with pytest.raises(CorruptData, match="if none is intact, `dynamo give-up`"):
                    request()
            assert (
                "no replica has an intact one; `dynamo give-up hurt` drops"
                in call(config, "status").output
            )
            explained = call(config, "explain", "hurt").output
            assert "or drop the value: `dynamo give-up hurt`" in explained
            told = call(config, "give-up", "hurt")
            assert told.exit_code == 0, told.output
            assert "n1 dropped its corrupt copy of 'hurt'" in told.output
            assert client.get("hurt").values == ()
            client.put("hurt", b"newer")
            assert client.get("hurt").value == b"newer"
    finally:
        ClusterProcesses(config).down(say=lambda line: None)
    assert "dropped 1 corrupt copies on request" in log_of(config, "n1")


@pytest.mark.long
def test_give_up_command_that_status_prints_drops_a_paxos_record(tmp_path: Path) -> None:
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    ClusterProcesses(config).up(say=lambda line: None)
    try:
        with Client(addresses(config)) as client:
            client.compare_and_set("count", client.get_current("count").version, b"1")
            kill_and_wait(config, "n1")
            damage(config, "n1", ACCEPTED + "count")
            ClusterProcesses(config).up(say=lambda line: None)
            version = client.get_current("count").version
            with pytest.raises(DynamoError):
                client.compare_and_set("count", version, b"2", timeout_s=1)
            [remedy] = re.findall("`dynamo (give-up .*)` drops", call(config, "status").output)
            told = call(config, *shlex.split(remedy))
            assert told.exit_code == 0, told.output
            client.compare_and_set("count", version, b"2")
            assert client.get("count").value == b"2"
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


@pytest.mark.slow
def test_give_up_command_warns_of_a_corrupt_database_block(tmp_path: Path) -> None:
    # Use RocksDB, because LevelDB may compact after reads and then become read-only.
    engine = engine_named("rocksdb")
    config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings="engine = rocksdb")
    folder = config.node("n1").data
    ClusterProcesses(config).up(say=lambda line: None)
    try:
        with Client(addresses(config)) as client:
            client.multi_put({f"order:{number}": b"<%d>" % number * 200 for number in range(100)})
            ClusterProcesses(config).down(say=lambda line: None)
            engine(folder).close()  # Opening the database flushes its log to an SST file.
            for table in folder.glob("*.sst"):
                table.write_bytes(table.read_bytes().replace(b"<50>", b"<51>", 1))
            ClusterProcesses(config).up(say=lambda line: None)
            result = call(config, "give-up", "order:50")
            assert result.exit_code == 0, result.output
            assert "the database of n1 is damaged" in result.stderr
            client.put("order:50", b"new")
            assert client.get("order:50").value == b"new"
            wait_until(lambda: "a corrupt block" in call(config, "status").output, "a warning")
            assert call(config, "status").exit_code == 0
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


def log_of(config: ClusterConfig, name: str) -> str:
    return "\n".join(path.read_text() for path in Path(config.path).parent.rglob(f"*{name}*.log"))
