"""Tests for the node API that a plain zerorpc client in any language can call."""

from collections.abc import Iterator

import pytest
import zerorpc

from dynamo.config import ClusterConfig
from dynamo.errors import NodeFailed
from dynamo.net.client import Client
from dynamo.net.server.node_server import serve
from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def plain(cluster: ClusterConfig) -> Iterator[zerorpc.Client]:
    rpc = zerorpc.Client(f"tcp://{cluster.nodes[0].address}", timeout=DEADLINE_S)
    yield rpc
    rpc.close()


def test_zerorpc_client_can_put_get_delete_locate_and_read_status(
    plain: zerorpc.Client, client: Client
) -> None:
    assert len(plain.put("from afar", b"\x00bytes")["nodes"]) >= 2
    assert plain.get("from afar")["values"] == [b"\x00bytes"]
    assert client.get("from afar").value == b"\x00bytes"
    plain.put("from afar", "text")
    assert plain.get("from afar")["values"] == [b"text"]
    assert tuple(plain.locate("from afar")) == client.locate("from afar")
    plain.delete("from afar")
    assert plain.get("from afar")["values"] == []
    assert plain.status()["name"] == "n1"
    assert all(len(load) == 3 for load in plain.last_hour())


def test_zerorpc_put_accepts_a_ttl(plain: zerorpc.Client) -> None:
    plain.put("passing", b"1", 0.1)
    wait_until(lambda: plain.get("passing")["values"] == [], "its end")


@pytest.mark.parametrize(
    ("call", "complaint"),
    [
        (("put", "key", 5), "a value must be bytes, not int"),
        (("put", 7, b""), "a key must be a string"),
        (("put", "key", b"", "soon"), "`ttl_s` must be a number of seconds above 0, not 'soon'"),
        (("put", "key"), "missing 1 required positional argument: 'value'"),
        (("locate", 7), "a key must be a string"),
        (("get", ""), "a key must be a string"),
        (("put", "k" * 2000, b""), "over the limit"),
        (("exchange", b"rubbish"), "uses version 114 of the protocol"),
        (("exchange", "text"), "takes one frame of bytes"),
    ],
)
def test_a_wrong_argument_is_answered_with_a_readable_error(
    plain: zerorpc.Client, call: tuple[object, ...], complaint: str
) -> None:
    with pytest.raises(zerorpc.RemoteError, match=complaint):
        plain(*call)


def test_node_exposes_only_the_intended_rpc_methods(plain: zerorpc.Client) -> None:
    assert sorted(plain._zerorpc_list()) == [
        "corrupt_keys",
        "delete",
        "exchange",
        "get",
        "last_hour",
        "locate",
        "log_delete",
        "put",
        "sightings",
        "status",
        "witness",
    ]


def test_port_in_use_is_reported_with_a_remedy(cluster: ClusterConfig, tmp_path) -> None:  # type: ignore[no-untyped-def]
    config = write_config(tmp_path, nodes=3, masters=0, workers=0)
    text = config.path.read_text().replace(config.nodes[0].address, cluster.nodes[0].address)
    config.path.write_text(text)
    from dynamo.config import load

    with pytest.raises(NodeFailed, match=r"can't listen on .*in use.*another address"):
        serve(load(config.path), "n1", ready=lambda: None)
