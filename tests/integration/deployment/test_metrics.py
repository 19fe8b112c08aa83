"""Tests the servers' Prometheus metrics, readiness endpoints and example monitoring files."""

import contextlib
import json
import re
import shutil
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import zerorpc

from dynamo.config import ClusterConfig
from dynamo.net.server import exporter, node_metrics
from dynamo.net.server.exporter import Metric
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.master import metrics as master_metrics
from mapreduce.cluster.worker import metrics as worker_metrics
from tests.integration.metrics_endpoints import addresses, read, with_metrics
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

EXAMPLES = ROOT / "examples" / "monitoring"
METRICS = (*node_metrics.METRICS, *master_metrics.METRICS, *worker_metrics.METRICS)
SUFFIXES = {"histogram": ("_bucket", "_sum", "_count"), "counter": ("",), "gauge": ("",)}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    pytest.importorskip("prometheus_client")
    config = with_metrics(
        write_config(tmp_path_factory.mktemp("metrics"), nodes=2, masters=1, workers=1)
    )
    with running(config):
        yield config


def readiness(address: str) -> int:
    """Return the HTTP status of `/ready`, or 0 if no server is listening."""
    try:
        with urllib.request.urlopen(f"http://{address}/ready", timeout=DEADLINE_S) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        with error:
            return error.code
    except OSError:
        return 0


@pytest.mark.slow
def test_worker_readiness_needs_a_master_but_node_readiness_needs_no_peers(tmp_path: Path) -> None:
    pytest.importorskip("prometheus_client")
    config = with_metrics(write_config(tmp_path, nodes=2, masters=1, workers=1, slots=1))
    commands = {one.name: ClusterProcesses(config).command(one) for one in servers(config)}
    node, _, master, worker = addresses(config)
    with contextlib.ExitStack() as stack:

        def start(*names: str) -> None:
            for name in names:
                stack.callback(stack.enter_context(subprocess.Popen(commands[name])).terminate)

        start("w1", "n1")
        wait_until(lambda: readiness(node) == 200, "the node")
        assert wait_until(lambda: readiness(worker), "the worker's port") == 503
        start("n2", "m1")
        wait_until(lambda: readiness(worker) == 200, "the worker")
        assert readiness(master) == 200


def promtool(*arguments: str, stdin: str = "") -> None:
    if not shutil.which("promtool"):
        pytest.skip("needs promtool, from Debian's package prometheus")
    done = subprocess.run(
        ["promtool", *arguments], input=stdin, capture_output=True, text=True, cwd=EXAMPLES
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
def test_prometheus_scrapes_metrics_from_every_server(
    cluster: ClusterConfig, tmp_path: Path
) -> None:
    if not shutil.which("prometheus"):
        pytest.skip("needs Debian's package prometheus")
    (port,) = free_ports(1)
    targets = [{"targets": addresses(cluster)}]
    scrape = {"job_name": "all", "scrape_interval": "1s", "static_configs": targets}
    (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [scrape]}))
    server = subprocess.Popen(
        [
            "prometheus",
            f"--config.file={tmp_path}/prometheus.yml",
            f"--storage.tsdb.path={tmp_path}/data",
            f"--web.listen-address=127.0.0.1:{port}",
        ],
        stderr=subprocess.DEVNULL,
    )

    def found(query: str) -> dict[str, str]:
        """Return the results of a Prometheus query, keyed by instance."""
        try:
            answer = json.loads(read_url(f"http://127.0.0.1:{port}/api/v1/query?query={query}"))
        except OSError:  # Prometheus is still starting
            return {}
        return {one["metric"]["instance"]: one["value"][1] for one in answer["data"]["result"]}

    try:
        wait_until(lambda: found("up") == dict.fromkeys(addresses(cluster), "1"), "all servers")
        wait_until(lambda: len(found("dynamo_partitions_owned")) == 2, "the nodes' metrics")
        assert found("mapreduce_master_leads") == {cluster.masters[0].metrics: "1"}
        assert found("mapreduce_worker_has_master") == {cluster.workers[0].metrics: "1"}
    finally:
        server.terminate()
        server.wait()


def read_url(url: str) -> Any:
    with urllib.request.urlopen(url, timeout=DEADLINE_S) as answer:
        return answer.read()


@pytest.mark.slow
def test_node_metrics_count_puts_without_exposing_keys_or_values(cluster: ClusterConfig) -> None:
    node = cluster.nodes[0]

    def puts() -> int:
        pattern = r'dynamo_request_duration_seconds_count{operation="put"} (\S+)'
        return int(float(re.search(pattern, read(node.metrics))[1]))  # type: ignore[index]

    before = puts()
    call = zerorpc.Client(f"tcp://{node.address}")  # unlike Client, it calls only this node
    for number in range(20):
        call.put(f"key:{number}", b"secret value")
    call.close()
    assert puts() - before == 20
    assert "secret" not in read(node.metrics) and "key:" not in read(node.metrics)


@pytest.mark.slow
def test_metric_names_and_units_follow_prometheus_conventions(cluster: ClusterConfig) -> None:
    for address in addresses(cluster):
        promtool("check", "metrics", stdin=read(address))


@pytest.mark.slow
def test_example_alert_rules_are_valid_and_fire() -> None:
    promtool("check", "rules", "alerts.yml")
    promtool("test", "rules", "alerts_test.yml")


@pytest.mark.parametrize("file", ["alerts.yml", "dashboard.json"])
def test_monitoring_examples_use_only_existing_metrics(file: str) -> None:
    series = {metric.name + suffix for metric in METRICS for suffix in SUFFIXES[metric.kind]}
    text = (EXAMPLES / file).read_text()
    named = set(re.findall(r"\b(?:dynamo|mapreduce)_\w+", text))
    assert named and named <= series


def test_missing_prometheus_client_error_suggests_pip_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "prometheus_client", None)
    metrics: tuple[Metric, ...] = ()
    exporter.Exporter("node n1", "").add(metrics, dict)
    with pytest.raises(exporter.NodeFailed, match="pip install prometheus-client"):
        exporter.Exporter("node n1", "127.0.0.1:9401")
