"""`mapreduce up` starts all servers or none, and `down` stops only the cluster's processes."""

import contextlib
import os
import resource
import signal
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner, Result

from dynamo.cli import dynamo
from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_store
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.system import atomic
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.processes import Process
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    """Return a configuration with three store nodes and no other servers."""
    return write_config(tmp_path, masters=0, workers=0)


@pytest.fixture
def cluster(config: ClusterConfig) -> Iterator[ClusterProcesses]:
    cluster = ClusterProcesses(config)
    yield cluster
    cluster.down(lambda line: None)


def mapreduce(config: ClusterConfig, *arguments: str) -> Result:
    return CliRunner().invoke(main, [*arguments, "--config", str(config.path)])


def test_up_starts_the_nodes_and_down_stops_them_but_keeps_their_data(
    config: ClusterConfig, cluster: ClusterProcesses
) -> None:
    result = mapreduce(config, "up")
    assert result.exit_code == 0, result.output
    assert sorted(result.stdout.splitlines()) == [
        f"node {node.name} answers on {node.address}" for node in config.nodes
    ]
    running = list(cluster.running().values())
    assert len(running) == 3
    with open_store(config) as store:
        store.put("colour", b"green")
        assert store.get("colour").value == b"green"
    result = mapreduce(config, "down")
    assert result.stdout.splitlines() == [f"node {n} stopped" for n in ("n1", "n2", "n3")]
    assert not any(process.alive for process in running)
    assert list((config.data / "run").glob("*.json")) == []
    cluster.up(lambda line: None)
    with open_store(config) as store:
        assert store.get("colour").value == b"green"


def test_up_starts_only_missing_servers_and_down_also_stops_unconfigured_servers(
    config: ClusterConfig, cluster: ClusterProcesses
) -> None:
    cluster.up(lambda line: None)
    before = cluster.running()
    victim = servers(config)[1]
    before[victim].signal(signal.SIGKILL)
    wait_until(lambda: not before[victim].alive, "the end of n2")
    lines: list[str] = []
    cluster.up(lines.append)
    after = cluster.running()
    assert lines == [
        f"node n1 is already running (process {before[servers(config)[0]].pid})",
        f"node n3 is already running (process {before[servers(config)[2]].pid})",
        f"node n2 answers on {victim.address}",
    ]
    assert {s for s in after if after[s] != before[s]} == {victim}

    (running,) = [p for s, p in after.items() if s.name == "n3"]
    lines = config.path.read_text().splitlines()
    config.path.write_text("\n".join(lines[: lines.index("[node n3]")]))
    assert "node n3 stopped" in mapreduce(config, "down").stdout
    assert not running.alive


def test_up_rolls_back_and_shows_the_log_if_a_port_is_in_use(
    config: ClusterConfig, cluster: ClusterProcesses
) -> None:
    host, _, port = config.node("n2").address.partition(":")
    with socket.create_server((host, int(port))):
        result = mapreduce(config, "up")
    assert result.exit_code == 1
    assert "node n2 has ended; its log" in result.stderr
    assert config.node("n2").address in result.stderr.partition("ends with:")[2]
    assert "Traceback" not in result.stderr
    assert cluster.running() == {}


def test_without_a_storage_engine_up_and_serve_name_the_remedy_and_start_nothing(
    config: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in "plyvel", "rocksdict", "dynamo.disk.leveldb", "dynamo.disk.rocksdb":
        monkeypatch.setitem(sys.modules, module, None)
    served = CliRunner().invoke(dynamo.main, ["serve", "n1", "--config", str(config.path)])
    for result in served, mapreduce(config, "up"):
        assert result.exit_code == 1
        assert "pip install plyvel" in result.stderr and "libleveldb-dev" in result.stderr
    assert not config.data.exists()


def test_down_does_not_kill_an_unrelated_process_that_reuses_a_recorded_pid(
    config: ClusterConfig, cluster: ClusterProcesses, tmp_path: Path
) -> None:
    stranger = processes.start(["sleep", "60"], tmp_path / "log")
    try:
        (config.data / "run").mkdir(parents=True)
        record = config.data / "run" / "node-n1.json"
        record.write_bytes(msgspec.json.encode(Process(stranger.pid, "another time")))
        result = mapreduce(config, "down")
        assert (result.exit_code, result.stdout) == (0, "")
        assert stranger.alive
        assert not record.exists()
    finally:
        processes.stop([stranger], grace_s=10)


def test_down_without_up_does_nothing(config: ClusterConfig) -> None:
    result = mapreduce(config, "down")
    assert (result.exit_code, result.output) == (0, "")
    assert not config.data.exists()


def test_up_is_refused_while_another_up_or_down_is_running(
    config: ClusterConfig, cluster: ClusterProcesses
) -> None:
    with cluster._locked(), pytest.raises(DynamoError, match="another `mapreduce up` or `down`"):
        ClusterProcesses(config).up(lambda line: None)


def test_concurrent_atomic_writes_of_files_with_the_same_stem_do_not_collide(
    tmp_path: Path,
) -> None:
    """`mapreduce up` writes a dashboard's process record while the dashboard writes its link."""
    paths = [tmp_path / "ui-127.0.0.1:7400.json", tmp_path / "ui-127.0.0.1:7400.link"]

    def write_often(path: Path) -> None:
        for _ in range(300):
            atomic.write(path, path.name.encode())

    with ThreadPoolExecutor() as threads:
        list(threads.map(write_often, paths))
    assert [path.read_text() for path in paths] == [path.name for path in paths]
    assert sorted(tmp_path.iterdir()) == paths


def test_a_program_with_many_open_files_starts_servers(cluster: ClusterProcesses) -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 2048), limits[1]))
        for _ in range(1024):
            stack.callback(os.close, os.open(os.devnull, os.O_RDONLY))
        cluster.up(lambda line: None)
    assert len(cluster.running()) == 3
