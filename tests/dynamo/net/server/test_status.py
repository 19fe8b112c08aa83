"""Tests for the status, statistics and logs of real nodes."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main
from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.mark.usefixtures("no_hedged_requests")
def test_status_metrics_match_the_requests_made(own_cluster: ClusterConfig) -> None:
    with Client(addresses(own_cluster)) as client:
        client.multi_put({f"k{number}": bytes(1000) for number in range(300)}, w=3)
        client.multi_get([f"k{number}" for number in range(200)])
        client.delete("k1")

        def idle_statuses():
            statuses = [status for status in client.status().values() if isinstance(status, dict)]
            return not any(status["queues"]["inbox_requests"] for status in statuses) and statuses

        told = wait_until(idle_statuses, "the third owner has handled the delete")
    counted = {
        kind: sum(count for s in told for _, count in s["requests"][kind]["histogram_s"])
        for kind in ("put", "get", "delete")
    }
    assert counted == {"put": 300, "get": 200, "delete": 1}
    for status in told:
        assert status["disk"]["used_bytes"] >= 300 * 1000
        assert status["disk"]["free_bytes"] > 0
        assert len(status["disk"]["partition_bytes"]) == own_cluster.partitions
        assert 0 < status["commits"]["p50_ms"] <= status["commits"]["p99_9_ms"] < 60_000
        process = status["process"]
        assert 0 < process["memory_bytes"] <= process["peak_memory_bytes"] * 1.1
        assert process["anonymous_bytes"] + process["mapped_bytes"] == process["memory_bytes"]


READ_MAPPED_FILE = """
import mmap, sys
from dynamo.net.server.resources import memory_now

with open(sys.argv[1], "rb") as file:
    mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
before = memory_now()
assert sum(mapped[::4096]) == 0
now = memory_now()
print(now.mapped_bytes - before.mapped_bytes, now.anonymous_bytes - before.anonymous_bytes)
"""


def test_mapped_files_are_reported_separately_from_anonymous_memory(tmp_path: Path) -> None:
    size_bytes = 64 << 20
    (tmp_path / "file").write_bytes(bytes(size_bytes))
    # Use a new process, because the memory that earlier tests have left can change at any time.
    command = [sys.executable, "-c", READ_MAPPED_FILE, tmp_path / "file"]
    mapped_bytes, anonymous_bytes = map(int, subprocess.check_output(command).split())
    assert mapped_bytes > size_bytes // 2 > anonymous_bytes


def test_status_and_stats_commands_show_all_nodes(cluster: ClusterConfig, client: Client) -> None:
    client.put("looked at", b"value")
    for command in ("status", "stats"):
        shown = CliRunner().invoke(main, [command, "--config", str(cluster.path)])
        assert shown.exit_code == 0, shown.output
        assert "n3" in shown.stdout
        told = CliRunner().invoke(main, [command, "--json", "--config", str(cluster.path)])
        assert set(json.loads(told.stdout)["nodes"]) == {"n1", "n2", "n3"}


def test_stats_watch_runs_until_ctrl_c(cluster: ClusterConfig) -> None:
    for arguments in (["--json"], []):
        command = [sys.executable, "-m", "dynamo.cli.dynamo", "stats", "--watch", *arguments]
        with subprocess.Popen(
            [*command, "--config", str(cluster.path)],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, "TTY_INTERACTIVE": "1", "FORCE_COLOR": "1"},
        ) as watching:
            assert watching.stdout is not None
            lines = [watching.stdout.readline() for _ in range(2)]
            watching.send_signal(signal.SIGINT)
            _, errors = watching.communicate(timeout=DEADLINE_S)
        assert watching.returncode == 0, errors
        assert errors == b""
        if arguments:
            assert [set(json.loads(line)["nodes"]) for line in lines] == [{"n1", "n2", "n3"}] * 2


def log_of(config: ClusterConfig, name: str) -> list[str]:
    """Return a node's log lines about its state, except for ring changes."""
    (server,) = [server for server in servers(config) if server.name == name]
    lines = ClusterProcesses(config).log(server).read_text().splitlines()
    return [line for line in lines if f" {name}: " in line and "ring epoch" not in line]


@pytest.mark.long
def test_peer_logs_one_line_each_for_node_failure_and_recovery(
    own_cluster: ClusterConfig,
) -> None:
    with Client(addresses(own_cluster), prefer="n1") as client:
        kill(own_cluster, "n2")
        for _ in range(20):
            client.multi_put({f"k{number}": b"" for number in range(50)}, timeout_s=DEADLINE_S)
        wait_until(lambda: log_of(own_cluster, "n1"), "n1 to say that n2 is down")
        ClusterProcesses(own_cluster).up(say=lambda line: None)
        wait_until(lambda: len(log_of(own_cluster, "n1")) > 1, "n1 to say that n2 is back")
    down, back = log_of(own_cluster, "n1")
    assert "WARNING n1: considers n2 down" in down
    assert "INFO n1: n2 is back, after" in back
