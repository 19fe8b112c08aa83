"""Tests that a killed node is detected immediately, and a paused node only after a timeout.

No test measures time. A very long timeout shows that detection does not depend on the timeout.
"""

import signal
from concurrent.futures import Future

import pytest

from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from dynamo.net.transport import link
from dynamo.store import Written
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


def log_of(config: ClusterConfig, name: str) -> str:
    (server,) = (server for server in servers(config) if server.name == name)
    return ClusterProcesses(config).log(server).read_text()


@pytest.mark.usefixtures("no_hedged_requests")
def test_requests_pending_on_a_killed_node_fail_over_immediately(
    own_cluster: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 3600.0)  # Disable the timeout of the client's links.
    with Client(addresses(own_cluster), prefer="n1", timeout_s=DEADLINE_S) as client:
        client.put("warm", b"up")
        kill(own_cluster, "n1", with_signal=signal.SIGSTOP)
        # The paused node n1 receives these requests but cannot answer them.
        puts = [client.put_async(f"key {number}", b"v") for number in range(150)]
        gets = [client.get_async("warm") for _ in range(50)]
        assert not any(future.done() for future in (*puts, *gets))
        kill(own_cluster, "n1")
        assert all("n1" not in put.result().nodes for put in puts)
        assert {get.result().value for get in gets} == {b"up"}


def test_peers_detect_a_killed_node_by_its_closed_connection(
    own_cluster: ClusterConfig,
) -> None:
    with Client(addresses(own_cluster), prefer="n1") as client:
        client.put("before", b"", w=3)
        kill(own_cluster, "n3")
        writes: list[Future[Written]] = [client.put_async(str(n), b"") for n in range(50)]
        assert all("n3" not in write.result().nodes for write in writes)
        wait_until(lambda: "considers n3 down" in log_of(own_cluster, "n1"), "the news")
    assert "considers n3 down: connection closed" in log_of(own_cluster, "n1")


def test_paused_node_is_reported_as_unresponsive_not_disconnected(
    own_cluster: ClusterConfig,
) -> None:
    with Client(addresses(own_cluster), prefer="n1") as client:
        client.put("before", b"", w=3)
        kill(own_cluster, "n3", with_signal=signal.SIGSTOP)
        client.put("meanwhile", b"", w=2)
        wait_until(lambda: "considers n3 down" in log_of(own_cluster, "n1"), "the suspicion")
        kill(own_cluster, "n3", with_signal=signal.SIGCONT)
        wait_until(lambda: "n3 is back" in log_of(own_cluster, "n1"), "its return")
        assert "n3" in client.put("after", b"", w=3).nodes
    assert "considers n3 down: no answer" in log_of(own_cluster, "n1")
    assert "connection closed" not in log_of(own_cluster, "n1")
