"""Tests a cluster with three nodes and three workers per host, using network namespaces."""

import shutil

import pytest

from dynamo.config import load
from dynamo.system.resources import granted_memory_bytes, usable_cpus
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from tests.cli.store.growing import Growing
from tests.integration.job_cluster import HeldJob, JobCluster
from tests.integration.namespaces import Network, why_no_namespaces
from tests.integration.on_hosts import run
from tests.integration.store_load import KEPT
from tests.support.waiting import wait_until

HOSTS = ("a", "b", "c")


class OnTheirHosts(ClusterProcesses):
    def __init__(self, config, network):
        super().__init__(config)
        self._network = network
        self.hosts = {network.address(host): host for host in HOSTS}

    def _launch(self, server):
        with self._network.entered(self.hosts[server.host]):
            return super()._launch(server)


@pytest.fixture
def network():
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network([*HOSTS, "laptop"]) as network, network.entered("laptop"):
        yield network


@pytest.fixture
def cluster(network, tmp_path, monkeypatch):
    addresses = ",".join(map(network.address, HOSTS))
    run(network, "laptop", tmp_path, "init", "large", "--hosts", addresses, "--nodes", "9")
    cluster = JobCluster(tmp_path)
    cluster.config = load(tmp_path / "large" / "cluster.ini")
    cluster.processes = OnTheirHosts(cluster.config, network)
    [key] = cluster.config.keys.glob("*.key")
    monkeypatch.setenv("DYNAMO_KEY", str(key))
    with cluster:
        yield cluster


def check_shares(workers):
    """Check that a host's workers divide its CPUs and memory, with at least one CPU each."""
    assert len(workers) == 3
    assert sum(worker["slots"] for worker in workers) == max(usable_cpus(), 3)
    for worker in workers:
        assert worker["capacity"]["cpus"] == worker["slots"]
        assert 0 <= granted_memory_bytes() / 3 - worker["capacity"]["memory_bytes"] < 1 << 20


@pytest.mark.long
def test_workers_divide_host_resources_and_cluster_survives_losing_a_host(
    cluster, network, tmp_path
):
    for address in cluster.processes.hosts:
        check_shares([worker for worker in cluster.master.workers() if worker["host"] == address])
    assert Growing.of(cluster.config.path).found("status")["tolerance"] == (
        "any one host may be lost without losing data or service"
    )
    cluster.store.multi_put(KEPT)
    job = HeldJob(cluster, tmp_path, "wc", "last map", bulk_bytes=1 << 20)
    job.wait_until_held()
    wait_until(job.pieces, "the pieces of the other maps")

    lost = cluster.config.master(cluster.leader).host
    network.unplug(cluster.processes.hosts[lost])  # before the kills, so peers see only silence
    for server in servers(cluster.config):
        if server.host == lost:
            cluster.kill(server.kind, server.name)
    for node in cluster.config.nodes:
        if node.host == lost:
            shutil.rmtree(node.data)
    job.let_go()
    assert job.wait_for_end()["state"] == "succeeded"
    assert job.output(without="_SUCCESS") == job._expected()[0]
    later = {f"later/{key}": value for key, value in KEPT.items()}
    cluster.store.multi_put(later)
    found = cluster.store.multi_get(KEPT | later)
    assert {key: reading.value for key, reading in found.items()} == KEPT | later
