"""Tests that network partitions lose no acknowledged write, and that replicas converge again.

Each node runs in its own network namespace, and the clients share a separate namespace.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.config import ClusterConfig
from dynamo.errors import QuorumFailed
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import Server
from mapreduce.cluster.launch.loopback import write_config
from tests.integration.machines import Trial
from tests.integration.namespaces import Network, ProcessesOnHosts, why_no_namespaces
from tests.integration.serve_on_host import moved

NODES = ["n1", "n2", "n3", "n4", "n5"]
PORT = 7401


class NodesOnHosts(ProcessesOnHosts):
    """Starts nodes at the addresses in `config`, overriding those in cluster.ini."""

    def __init__(self, config: ClusterConfig, network: Network) -> None:
        super().__init__(config, network)
        self._addresses = list(config.node_addresses.values())
        self._file = str(config.path)

    def command(self, server: Server) -> list[str]:
        module = "tests.integration.serve_on_host"
        command = [sys.executable, "-m", module, server.name, *self._addresses]
        return [*command, "--config", self._file]


@pytest.fixture(scope="module")
def hosts() -> Iterator[Network]:
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network([*NODES, "clients"]) as network:
        yield network


@pytest.fixture
def network(hosts: Network) -> Iterator[Network]:
    """A fully connected network that is healed again after the test."""
    with hosts.entered("clients"):  # only during the test: shared clusters are unreachable here
        yield hosts
    hosts.heal()


@pytest.fixture
def trial(network: Network, tmp_path: Path) -> Iterator[Trial]:
    written = write_config(tmp_path, nodes=len(NODES), masters=0, workers=0)
    config = moved(written, [f"{network.address(node)}:{PORT}" for node in NODES])
    with Trial(config, NodesOnHosts(config, network), seed=2) as trial:
        trial.work.go_on(operations=60)
        yield trial


@pytest.mark.guarantee("the network is partitioned")
@pytest.mark.slow
def test_both_sides_of_a_network_partition_accept_writes_and_converge(
    network: Network, trial: Trial
) -> None:
    network.separate(["n1", "n2"], ["n3", "n4", "n5"])
    trial.wait_until_acknowledged_by(["n1", "n2"])
    trial.wait_until_acknowledged_by(["n3", "n4", "n5"])
    trial.work.go_on(operations=50)
    network.heal()
    trial.work.go_on(operations=60)
    assert trial.judge() == []


@pytest.mark.long
def test_nodes_catch_up_after_total_one_way_and_pairwise_partitions(
    network: Network, trial: Trial
) -> None:
    network.unplug("n2")  # n2 is cut off from all hosts
    trial.wait_until_down("n2", seen_by="n3")
    trial.work.go_on(operations=80)
    network.heal()
    trial.work.go_on(operations=60)

    for other in ("n1", "n2", "n3", "n5"):  # n4 can receive from its peers but not send to them
        network.drop("n4", other)
    trial.wait_until_down("n4", seen_by="n3")
    trial.work.go_on(operations=60)
    network.heal()
    trial.work.go_on(operations=60)

    network.separate(["n1"], ["n5"])  # only the link between n1 and n5 is cut
    trial.wait_until_down("n1", seen_by="n5")
    trial.wait_until_down("n5", seen_by="n1")
    trial.work.go_on(operations=100)
    network.heal()
    trial.work.go_on(operations=60)
    assert trial.judge() == []


@pytest.mark.long
@pytest.mark.faults
def test_no_write_is_lost_when_nodes_are_killed_and_paused_during_a_partition(
    network: Network, trial: Trial
) -> None:
    network.separate(["n1", "n2"], ["n3", "n4", "n5"])
    trial.wait_until_acknowledged_by(["n1", "n2"])
    trial.kill("n1", "n3")
    trial.suspend("n4")
    trial.start()
    trial.wait_until_acknowledged_by(["n3", "n5"])
    network.heal()
    network.separate(["n5"], ["n1", "n3"])
    trial.kill("n2")
    trial.work.go_on(operations=50)
    trial.resume("n4")
    network.heal()
    trial.start()
    trial.work.go_on(operations=60)
    assert trial.judge() == []


@pytest.mark.long
def test_client_of_an_isolated_node_is_served_by_the_other_nodes(
    network: Network, tmp_path: Path
) -> None:
    """Three nodes leave no fallback node, and the client's timeout is too long to be reached."""
    written = write_config(tmp_path, nodes=3, masters=0, workers=0)
    hosts = NODES[:3]
    config = moved(written, [f"{network.address(node)}:{PORT}" for node in hosts])
    processes = NodesOnHosts(config, network)
    processes.up(lambda line: None)
    addresses = list(config.node_addresses.values())
    try:
        with Client(addresses, prefer="n1", timeout_s=3600) as client:
            client.put("key", b"before", w=3)
            network.separate(["n1"], ["n2", "n3"])
            assert set(client.put("key", b"after").nodes) == {"n2", "n3"}
            assert set(client.get("key").nodes) == {"n2", "n3"}
            assert list(client.list("key")) == ["key"]
            with pytest.raises(QuorumFailed) as caught:
                client.put("key", b"too much", w=3, timeout_s=5.0)
            assert caught.value.needed == 3
            assert len(caught.value.answered) < 3
            network.heal()
            assert len(client.get("key", r=3).nodes) == 3
    finally:
        processes.down(lambda line: None)
