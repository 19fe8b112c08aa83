"""Tests that the Unix socket proxy gives access to the store and to nothing else."""

import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
import zerorpc

from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, RequestError
from dynamo.net import wire
from dynamo.net.client import Client
from dynamo.net.server.proxy import CALLERS, Proxy
from dynamo.net.transport.connection import Connection
from dynamo.net.transport.probe import ask
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import ErrorReply, GetCluster
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.dynamo.store_battery import StoreBattery
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def folder() -> Iterator[Path]:
    """Yield a short path, because pytest's paths exceed the length limit of Unix sockets."""
    made = Path(tempfile.mkdtemp(prefix="relay-"))
    yield made / "gate"
    made.rmdir()  # This fails if the proxy has left files behind.


@contextmanager
def proxied_client(members: list[str], folder: Path, **options: Any) -> Iterator[Client]:
    """Yield a client whose proxy endpoint allows writes to all keys."""
    with Proxy(members) as relay:
        relay.endpoint(folder).allow([""])
        with Client(members, relay=str(folder), **options) as client:
            yield client


@pytest.mark.systems
@pytest.mark.long
class TestClientOverRelay(StoreBattery):
    @pytest.fixture
    def store(self, cluster: ClusterConfig, folder: Path) -> Iterator[Client]:
        with proxied_client(addresses(cluster), folder) as client:
            yield client


def test_proxy_opens_a_socket_for_every_member_given_one_address(
    cluster: ClusterConfig, folder: Path
) -> None:
    members = addresses(cluster)
    with proxied_client(members[:1], folder) as client:
        wait_until(
            lambda: sorted(path.name for path in folder.iterdir()) == sorted(members),
            "a socket for each",
        )
        assert len(client.put("everywhere", b"yes", w=3).nodes) == 3


def test_proxy_refuses_an_overlong_socket_path_and_leaves_no_files(
    tmp_path: Path,
) -> None:
    with Proxy(["127.0.0.1:1"]) as relay, pytest.raises(OSError, match="File name too long"):
        relay.endpoint(tmp_path / ("x" * 100))
    assert list(tmp_path.iterdir()) == []


def test_proxy_allows_all_reads_but_writes_only_to_permitted_prefixes(
    cluster: ClusterConfig, folder: Path
) -> None:
    members = addresses(cluster)
    with Client(members) as outside:
        outside.put("other:1", b"as it was")
        with Proxy(members) as relay:
            gate = relay.endpoint(folder)
            with Client(members, relay=gate.folder) as inside:
                with pytest.raises(RequestError, match="can write only its own keys"):
                    inside.put("own:1", b"too early")
                gate.allow(["own:"])
                inside.put("own:1", b"mine")
                assert inside.get("other:1").value == b"as it was"
                for change in (
                    lambda: inside.put("other:1", b"changed"),
                    lambda: inside.delete("other:1"),
                    lambda: inside.multi_put({"own:2": b"", "other:1": b"changed"}),
                    lambda: inside.multi_delete(["own:1", "other:1"]),
                ):
                    with pytest.raises(DynamoError, match="'other:1'"):
                        change()
            with SocketContext(None) as context:
                with (
                    closing(Connection(members[0], 5.0, context, gate.folder)) as plain,
                    pytest.raises(zerorpc.RemoteError, match="put"),
                ):
                    plain("put", "other:1", b"changed")
                with (
                    closing(Connection(members[0], 5.0, context, gate.folder)) as plain,
                    pytest.raises(zerorpc.RemoteError, match=r"only members .* can call as 'n2'"),
                ):
                    plain("exchange", wire.encode(wire.Frame("n2", 0, [])))
                for _ in range(2 * CALLERS):
                    told = ask(members[0], GetCluster(1), 5.0, context, gate.folder)
                    assert isinstance(told, ErrorReply) and "can only get and put" in told.detail
            gate.close()
        assert outside.get("other:1").value == b"as it was"


@pytest.mark.systems
def test_proxy_forwards_a_large_value_intact(cluster: ClusterConfig, folder: Path) -> None:
    value = bytes(range(256)) * (6 << 12)
    with proxied_client(addresses(cluster), folder) as client:
        client.put("relayed", value)
        assert client.get("relayed").value == value


@pytest.mark.systems
def test_client_behind_a_proxy_notices_node_failure_and_recovery(
    own_cluster: ClusterConfig, folder: Path
) -> None:
    with proxied_client(
        addresses(own_cluster), folder, prefer="n1", timeout_s=DEADLINE_S
    ) as client:
        client.put("before", b"", w=3)
        kill(own_cluster, "n1")
        assert all("n1" not in client.put(f"key {n}", b"v").nodes for n in range(20))
        ClusterProcesses(own_cluster).up(say=lambda line: None)
        wait_until(lambda: "n1" in client.put("again", b"").nodes, "its return")
