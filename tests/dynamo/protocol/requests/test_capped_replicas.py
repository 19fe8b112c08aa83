"""Requests whose `n` exceeds the cluster's number of replicas."""

import pytest

from dynamo.protocol.messages import (
    FetchCopiesReply,
    Get,
    Item,
    ListCopiesReply,
    ListKeys,
    ListKeysReply,
    Put,
    PutReply,
    Rumour,
    StoreCopiesReply,
)
from dynamo.values.cluster import Delta, Phase, RingVersion
from tests.dynamo.protocol.bench import Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.benches import version

RING = ring_of(5)
KEY = key_owned_by(RING, "n1", "n2", "n3", "n4", "n5")


def acknowledge(bench, request):
    return bench.hears(StoreCopiesReply(request.message.id), sender=request.receiver)


@pytest.mark.parametrize("n", [4, 5, 9])
def test_put_is_sent_only_to_owners_and_waits_for_all_of_them(n):
    bench = Bench(ring=RING)
    requests = bench.hears(Put(1, (Item(KEY, b"book"),), 1.0, n=n, w=n))
    assert receivers(requests) == ["n2", "n3"]
    assert acknowledge(bench, requests[0]) == []
    [reply] = acknowledge(bench, requests[1])
    assert isinstance(reply.message, PutReply)


def test_get_reads_only_from_owners():
    bench = Bench(ring=RING)
    requests = bench.hears(Get(1, (KEY,), n=5, r=5))
    assert receivers(requests) == ["n2", "n3"]
    copies = FetchCopiesReply(requests[0].message.id, (version("book"),))
    assert bench.hears(copies, sender="n2") == []
    [reply] = bench.hears(copies, sender="n3")
    assert reply.message.siblings[0].values == (b"book",)


def test_listing_waits_for_a_quorum_of_each_partitions_owners():
    bench = Bench(ring=RING)
    request, *_ = bench.hears(ListKeys(1, "", "", 10, n=5, r=2))
    page = ListCopiesReply(request.message.id, (), "", epoch=RING.epoch)
    assert bench.hears(page, sender="n2") == []
    assert bench.hears(page, sender="n3") == []
    [reply] = bench.hears(page, sender="n4")
    assert isinstance(reply.message, ListKeysReply)


def test_replica_count_of_a_put_is_capped_per_ring_while_replicas_are_added():
    bench = Bench(ring=RING)
    state = bench.node.view.table
    growing = state._replace(
        ring_version=RingVersion(3), phase=Phase.BOOTSTRAPPING, target=state.owners, target_n=4
    )
    bench.hears(Rumour(2, Delta(growing, {}, {})), sender="n2")
    requests = bench.hears(Put(1, (Item(KEY, b"book"),), 1.0, n=5, w=5))
    assert receivers(requests) == ["n2", "n3", "n4"]
    assert [receivers(acknowledge(bench, request)) for request in requests] == [[], [], ["client"]]
