"""Scans of real nodes return the same values as gets, in replies of a bounded size."""

import random

import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.net.client import scanning
from dynamo.protocol.messages import Envelope, ErrorReason, Get, ListCopies, ListKeys
from dynamo.protocol.replica import pages
from dynamo.values.versions import NOTHING_SEEN, as_of, reconcile, update
from tests.dynamo.protocol.bench import Bench, key_owned_by, ring_of
from tests.dynamo.protocol.requests.listed_nodes import (
    CONCURRENT,
    DELETED,
    EXPIRED,
    LIVE,
    REWRITTEN,
    Nodes,
)

BLANK = update(LIVE, None, "", b"", 1.5)
SIBLINGS = update(REWRITTEN, NOTHING_SEEN, "n8-1-1", b"newest", 3.5)


def scan(nodes, prefix="", chance=None):
    """Yield the batches of a scan over all partitions.

    An owner coordinates each request. If `chance` is given, a random node coordinates each page.
    """

    def ask(key, request):
        owners = [one for one in nodes.ring.partition_owners(partition, 3) if one in nodes.up]
        coordinator = (
            chance.choice(sorted(nodes.up)) if chance and type(request) is ListKeys else owners[0]
        )
        under_way = [Envelope("client", coordinator, request)]
        for envelope in under_way:
            nodes.counts[type(envelope.message)] += 1
            if envelope.receiver in nodes.up:
                under_way += nodes.up[envelope.receiver].step(envelope).envelopes
        [reply] = [one.message for one in under_way if one.receiver == "client"]
        return reply

    for partition in range(len(nodes.ring.owners)):
        yield from scanning.scan(ask, nodes.ring, prefix, partition)


def pairs_in(batches):
    return sorted(pair for batch in batches for pair in batch.pairs)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_scan_returns_the_latest_values_while_a_replica_is_stale(seed, monkeypatch):
    chance = random.Random(seed)
    monkeypatch.setattr(pages, "TOMBSTONES_IN_A_STRIDE", 1)
    monkeypatch.setattr(pages, "STRIDES_IN_A_PAGE", 2)
    monkeypatch.setattr(scanning, "PAGE_LIMIT", chance.choice([1, 3, 50]))
    nodes, values = Nodes(chance.choice([3, 5]), down=chance.choice([(), ("n2",)])), {}
    for key in ("k", *(f"k{chance.choice('aé')}{number}" for number in range(80))):
        old, other = chance.choices(
            [LIVE, DELETED, REWRITTEN, EXPIRED, CONCURRENT, BLANK, SIBLINGS], k=2
        )
        if chance.random() < 0.8:
            nodes.hold(key, old)
        new = reconcile([old, other])
        nodes.hold(key, new, chance.sample(nodes.ring.preference_list(key, 3), 2))
        values[key] = as_of(new, 5.0).values
    nodes.multi_put({"j": b"before", "l": b"after"})
    batches = list(scan(nodes, "k", chance))
    singles = [(key, (value,)) for key, value in pairs_in(batches)]
    siblings = [pair for batch in batches for pair in batch.with_siblings]
    assert sorted(singles + siblings) == sorted(pair for pair in values.items() if pair[1])
    assert all(len(live) > 1 for _, live in siblings)


def test_scan_of_identical_replicas_needs_one_round_and_no_gets():
    nodes = Nodes(5)
    nodes.multi_put(items := {f"k{number}": b"%d" % number for number in range(100)})
    assert dict(pairs_in(scan(nodes))) == items
    assert [nodes.counts[kind] for kind in (ListKeys, ListCopies, Get)] == [8, 16, 0]


@pytest.mark.slow
@pytest.mark.parametrize(("value_bytes", "count"), [(100_000, 60), (1 << 20, 8)])
def test_scan_batches_are_bounded_in_bytes(value_bytes, count):
    nodes = Nodes()
    nodes.multi_put({f"{{together}}{number}": bytes(value_bytes) for number in range(count)})
    sizes = [sum(len(value) for _, value in batch.pairs) for batch in scan(nodes)]
    assert sum(sizes) == count * value_bytes and max(sizes) <= 5 << 20


def test_a_corrupt_copy_does_not_count_as_a_missing_key():
    nodes = Nodes()
    key = key_owned_by(nodes.ring, "n1", "n2", "n3")
    nodes.hold(key, LIVE, ["n1", "n3"])
    damage = Write(copy_key(nodes.ring.partition_of(key), key), b"damaged")
    nodes.up["n1"].disk.commit([damage], sync=True)
    assert pairs_in(scan(nodes)) == [(key, b"value")]


def test_a_former_owner_does_not_claim_that_the_partition_is_empty():
    [reply] = Bench("n4", ring_of(4)).hears(ListCopies(1, "", "", 10, partition=0), sender="n1")
    assert reply.message.filling == (0,)


def test_scan_fails_if_only_one_owner_answers():
    bench = Bench()
    sent = [*bench.hears(ListKeys(1, "", "", 10, partition=3)), *bench.at(11.0)]
    [error] = [one.message for one in sent if one.receiver == "client"]
    assert error.reason is ErrorReason.QUORUM and "partition 3 has too few" in error.detail


@pytest.mark.parametrize("partition", [-1, 8])
def test_scan_of_a_nonexistent_partition_is_refused(partition):
    [reply] = Bench().hears(ListKeys(1, "", "", 10, partition=partition))
    assert reply.message.detail == f"partitions are 0 to 7, not {partition}"
