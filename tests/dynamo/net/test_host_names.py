"""Tests for slow or unknown host names, and for addresses that lead to the wrong node."""

from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from dynamo import host_names
from dynamo.addresses import with_host
from dynamo.cli.options import check_listening
from dynamo.config import load
from dynamo.errors import Unreachable
from dynamo.net import wire
from dynamo.net.client import Client, ring_refresh
from dynamo.net.client.inspect import in_hub
from dynamo.net.identity import Incompatible
from dynamo.net.transport.connection import Connection
from dynamo.protocol.messages import Envelope, GetRing
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.tunnel import Tunnel
from tests.support.resolver import resolver as resolver
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until


def test_failed_dns_lookups_back_off_and_successes_are_not_cached(resolver, monkeypatch):
    now, asked_at = 0.0, {}
    monkeypatch.setattr(host_names, "time", SimpleNamespace(monotonic=lambda: now))
    for now in (step / 4 for step in range(32)):
        assert host_names.look_up("db.test:1").result() == ""
        asked_at.setdefault(resolver.asked["db.test"], now)
    assert list(asked_at.values()) == [0, 0.25, 0.5, 1, 2, 3.75, 5.75, 7.75]
    now = 10.0
    for ip in "127.0.0.2", "127.0.0.3":
        resolver.ips["db.test"] = ip
        assert host_names.look_up("db.test:1").result() == ip
    assert not host_names.problems(["db.test:1"])


@pytest.mark.parametrize(
    ("host", "text"), [("db.test", "can't be"), ("slow.test", "has no answer")]
)
def test_client_error_names_the_unresolved_host(host, text, resolver):
    with Client(f"{host}:1", timeout_s=0.2) as store:
        wait_until(lambda: f"{host} {text}" in str(store.status(timeout_s=0.1)), "the reason")
        with pytest.raises(Unreachable, match=f"{host} {text}"):
            store.get("key")


def test_command_error_names_the_unresolved_host(resolver):
    with pytest.raises(Unreachable, match=r"db\.test can't be resolved"):
        check_listening(SimpleNamespace(node_addresses={"n1": "db.test:1"}))


@pytest.mark.slow
def test_slow_dns_lookup_runs_once_and_does_not_block_other_hosts(cluster, resolver):
    resolver.ips["db.test"] = "127.0.0.1"
    nodes = {"n0": "slow.test:1", "n1": with_host(cluster.node_addresses["n1"], "db.test")}
    check_listening(SimpleNamespace(node_addresses=nodes))
    for _ in range(2):
        with Client(nodes.values(), timeout_s=DEADLINE_S) as store:
            assert store.get("never written").value is None
    assert not host_names.look_up("slow.test:1").done()
    assert resolver.asked["slow.test"] == 1


@pytest.mark.slow
def test_node_refuses_a_request_addressed_to_another_node(cluster):
    def exchange(context):
        frame = wire.Frame("caller", 1, [Envelope("caller", "n2", GetRing(1))])
        with closing(Connection(cluster.node_addresses["n1"], DEADLINE_S, context)) as connection:
            connection("exchange", wire.encode(frame))

    with pytest.raises(Incompatible, match="it is the node n1, not n2"):
        in_hub(exchange)


@pytest.mark.long
@pytest.mark.faults
def test_nodes_and_a_new_client_recover_from_swapped_addresses(tmp_path, monkeypatch):
    monkeypatch.setattr(ring_refresh, "REFRESH_S", 0.1)
    with ExitStack() as stack:
        a, b, c = (stack.enter_context(Tunnel(f"127.0.0.1:{port}")) for port in free_ports(3))
        ports = {"a": a, "b": b, "c": c}
        nodes = (
            f"[node {n}]\naddress = {p.address}\nlisten = {p.target}\n" for n, p in ports.items()
        )
        (tmp_path / "cluster.ini").write_text("[cluster]\ntrusted_network = yes\n" + "".join(nodes))
        stack.enter_context(running(load(tmp_path / "cluster.ini")))
        old = stack.enter_context(Client([a.target, b.target, c.target], timeout_s=DEADLINE_S))
        old.put("key", b"before", w=3)

        def complaints():
            return str(old.status(timeout_s=DEADLINE_S)).count("it is the node")

        a.target, b.target = b.target, a.target
        a.cut()
        b.cut()
        wait_until(lambda: complaints() == 4, "that all links to a and b notice")
        new = stack.enter_context(Client(a.address, timeout_s=DEADLINE_S))
        new.locate("key")
        assert new._router.reachable_members()["b"] == a.address
        a.target, b.target = b.target, a.target
        wait_until(lambda: not complaints(), "the right links")
        new.put("key", b"after", w=3)
        assert old.get("key", r=3).value == b"after"
        a.cut()
        right = {name: port.address for name, port in ports.items()}
        wait_until(lambda: new._router.reachable_members() == right, "the client's right routes")
