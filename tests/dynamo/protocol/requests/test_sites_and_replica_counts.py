"""Requests in a ring that spans several hosts, and while the number of replicas changes."""

from dataclasses import replace

import pytest

from dynamo.protocol.messages import (
    CommitPlan,
    FetchCopiesReply,
    Get,
    Item,
    Put,
    Rumour,
)
from dynamo.protocol.requests.quorum import Owners, WriteQuorum
from dynamo.values.cluster import Delta, Layout, Phase, RingVersion
from dynamo.values.domains import Domains, Site
from dynamo.values.versions import EMPTY
from tests.dynamo.protocol.bench import Bench, key_owned_by
from tests.dynamo.protocol.benches import COMPARING, Benches, version

MAJORITIES = replace(COMPARING, r=0, w=0, gossip_s=1.0, anti_entropy_s=0.0)


def change_replicas(benches, n):
    rank = benches["n1"].node.view.table.ring_version
    benches.send("n1", CommitPlan(1, rank, Layout(n, ())))
    benches.run(10.0)
    assert {bench.node.view.ring.n for bench in benches.benches.values()} == {n}


@pytest.mark.parametrize(("fallback", "counts"), [("a2", False), ("b2", True)])
def test_fallback_counts_toward_the_quorum_only_on_a_host_without_a_copy(fallback, counts):
    domains = Domains([Site(node, node[0]) for node in ("a1", "a2", "b1", "b2", "c1")], 3)
    quorum = WriteQuorum([Owners(("a1", "b1", "c1"), 2, domains)])
    quorum.add("a1")
    quorum.add(fallback, hint_for="b1")
    assert quorum.enough(up=("a1", fallback)) == counts


def test_fallback_for_two_owners_counts_once_toward_the_quorum():
    quorum = WriteQuorum([Owners("abc", 3)])
    quorum.add("a")
    quorum.add("d", hint_for="b")
    quorum.add("d", hint_for="c")
    assert not quorum.enough(up="ad")


def test_get_discards_replies_from_before_the_replica_count_was_lowered():
    """Node n2 may have answered before it had copied the writes that it missed."""
    bench = Bench("n1", settings=MAJORITIES)
    key = key_owned_by(bench.ring, "n1", "n2", "n3")
    asked, *_ = bench.hears(Get(1, (key,)))
    state = bench.node.view.table
    fewer = state._replace(
        ring_version=RingVersion(3), phase=Phase.SWITCHING, target=state.owners, target_n=2
    )
    sent = bench.hears(Rumour(2, Delta(fewer, {}, {})), sender="n2")
    [again] = [one for one in sent if isinstance(one.message, type(asked.message))]
    assert bench.hears(FetchCopiesReply(asked.message.id, (EMPTY,)), sender="n2") == []
    [reply] = bench.hears(FetchCopiesReply(again.message.id, (version("book"),)), sender="n2")
    assert reply.message.siblings[0].values == (b"book",)


def test_raising_the_replica_count_copies_ephemeral_values_to_new_owners():
    benches = Benches(3, replace(MAJORITIES, expiry_batch=7))
    change_replicas(benches, 1)
    keys = [f"piece{number}" for number in range(40)]
    for key in keys:
        put = Put(2, (Item(key, b"sorted"),), 1.0, expires_at=1e12, ephemeral=True)
        benches.send("n1", put)
    benches.run(1.0)
    assert sum(len(benches.copies(name)) for name in benches.benches) == len(keys)
    change_replicas(benches, 3)
    for bench in benches.benches.values():
        assert {bench.copy(key).values for key in keys} == {(b"sorted",)}
