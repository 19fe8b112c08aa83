"""A node behind a slow link receives each copy about once, and can still be part of a quorum."""

from dataclasses import replace

import pytest

from dynamo.protocol.messages import (
    Envelope,
    ErrorReply,
    Get,
    GetReply,
    Item,
    Progress,
    Put,
    PutReply,
)
from dynamo.protocol.node import Node
from dynamo.protocol.requests import pending
from dynamo.protocol.settings import Settings
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.slow_links import SlowLink
from dynamo.simulation.world import World
from tests.simulation.store.worlds import report
from tests.support import lengths

VALUE = bytes(1 << 20)
KEYS = [f"{{extent {number // 16}}}{number}" for number in range(48)]
"""Keys that imitate a file's chunks: each 16 consecutive keys share a partition."""
BYTES_PER_S = 250_000


class IgnoresProgress(Node):
    def _on_progress(self, envelope, now):
        return []


class Cluster:
    """A simulated cluster with the default production settings."""

    def __init__(self, nodes, node_type):
        self.world = World(Plan(1, nodes, settings=Settings()), node_type)
        self.heard = []
        self.world.network.receivers["client"] = lambda sent: not self.heard.append(sent.message)
        self.world.clock.run(for_s=2.0)

    def slow_down(self, name, bytes_per_s=BYTES_PER_S):
        self.world.network.slow_links[name] = link = SlowLink(name, bytes_per_s, delay_s=0.15)
        return link

    def ask(self, request, node="n1"):
        self.heard.clear()
        self.world.network.send(Envelope("client", node, request))
        self.world.clock.run(until=lambda: self.heard and type(self.heard[-1]) is not Progress)
        return self.heard[-1]

    def put(self, key, value=VALUE, node="n1", **options):
        return self.ask(Put(1, (Item(key, value),), self.world.wall, **options), node)

    def lacking(self, name):
        copies = ((key, self.world.stored_copies(key)) for key in KEYS)
        return [key for key, of in copies if name in of and not of[name].values]


def sent_for_each_missed_byte(nodes, node_type):
    """Return the bytes sent to n3 over a slow link for each byte that n3 missed.

    The result is infinite if n3 has not caught up within twice the time that the link needs.
    """
    cluster = Cluster(nodes, node_type)
    cluster.world.machines["n3"].crash()
    for key in KEYS:
        assert isinstance(cluster.put(key), PutReply)
    missed_bytes = len(cluster.lacking("n3")) * len(VALUE)
    link = cluster.slow_down("n3")
    cluster.world.machines["n3"].start()
    cluster.world.clock.run(for_s=2 * missed_bytes / BYTES_PER_S)
    return float("inf") if cluster.lacking("n3") else link.carried_bytes["in"] / missed_bytes


@pytest.mark.long
@pytest.mark.parametrize("nodes", [3, 4], ids=["by anti-entropy", "with hints"])
def test_node_catches_up_over_a_slow_link_with_little_redundant_traffic(nodes):
    assert 1 <= sent_for_each_missed_byte(nodes, Node) <= 1.3


@pytest.mark.long
def test_catching_up_wastes_bandwidth_if_nodes_ignore_progress_messages():
    assert sent_for_each_missed_byte(3, IgnoresProgress) > 2


@pytest.mark.slow
@pytest.mark.parametrize("is_owner", [True, False], ids=["at an owner", "forwarded"])
def test_request_over_a_slow_link_may_take_longer_than_the_timeout(is_owner):
    cluster = Cluster(4, Node)
    owners = cluster.world.owners("key")
    [other] = cluster.world.machines.keys() - owners
    cluster.slow_down(owners[2], bytes_per_s=50_000)
    node = owners[0] if is_owner else other
    assert isinstance(cluster.put("key", node=node, w=3), PutReply)
    assert Progress(1) in cluster.heard
    reply = cluster.ask(Get(2, ("key",), r=3), node)
    assert isinstance(reply, GetReply)
    assert reply.siblings[0].values == (VALUE,)


def test_put_over_a_slow_link_fails_if_nodes_ignore_progress_messages():
    cluster = Cluster(3, IgnoresProgress)
    cluster.slow_down("n3", bytes_per_s=50_000)
    assert isinstance(cluster.put("key", w=3), ErrorReply)


@pytest.mark.slow
def test_request_over_a_slow_link_fails_at_the_maximum_request_duration(monkeypatch):
    monkeypatch.setattr(pending, "MAX_REQUEST_S", 15.0)
    cluster = Cluster(3, Node)
    cluster.slow_down("n3", bytes_per_s=50_000)
    assert cluster.put("key", w=3).after_s == pytest.approx(15.0, abs=0.1)


@pytest.mark.parametrize("seed", lengths.first(range(1, 5), in_ci=2))
def test_slow_links_violate_no_invariant(seed):
    run = simulate(replace(Plan.drawn(seed), slow_links=3))
    assert not run.violations, report(run)
