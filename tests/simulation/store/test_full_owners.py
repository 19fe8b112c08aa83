"""No get misses an acknowledged put while all nodes are up, however many of them are full."""

import pytest

from dynamo.protocol.messages import Get, GetTreeRoots, Item, Put, PutReply
from tests.simulation.store.calm_cluster import CalmCluster, named

pytestmark = pytest.mark.slow

KEYS = named("key", 12)


def values_read(cluster, key):
    """Return the values of `key` that gets through each of its owners return."""
    replies = [cluster.call(owner, Get, (key,)) for owner in cluster.owners(key)]
    return {value for reply in replies for value in reply.siblings[0].values}


@pytest.mark.parametrize(
    ("nodes", "n", "full"),
    [(4, 3, 1), (4, 3, 2), (3, 2, 1), (5, 3, 3), (6, 4, 3)],
    ids=["1 of 4", "2 of 4", "two replicas", "3 of 5", "four replicas"],
)
def test_put_is_read_or_names_the_full_disks_and_deletes_work(nodes, n, full):
    cluster = CalmCluster(nodes, n=n, r=0, w=0)
    cluster.put(KEYS, b"old")
    full_nodes = cluster.plan.node_names[:full]
    cluster.fill(*full_nodes)
    refused = 0
    for key in KEYS:
        owners = cluster.owners(key)
        reply = cluster.call(owners[0], Put, (Item(key, b"new"),), cluster.wall)
        if isinstance(reply, PutReply):
            assert values_read(cluster, key) == {b"new"}
        else:
            named_disks = [name for name in owners if f"of {name} is full" in reply.detail]
            # If no owner can coordinate the put, the error is the refusal of the last one.
            assert len(named_disks) >= (1 if set(owners) <= set(full_nodes) else 2)
            refused += 1
    assert bool(refused) == (full > 1)
    cluster.put(KEYS, None)
    assert not any(values_read(cluster, key) for key in KEYS)


def test_new_owner_also_copies_from_the_only_owner_that_had_space():
    cluster = CalmCluster(3, n=2, r=0, w=0)
    cluster.fill("n1")
    cluster.put(KEYS)
    receive = cluster.network.receivers["n2"]
    cluster.network.receivers["n2"] = lambda envelope: (
        isinstance(envelope.message, GetTreeRoots) or receive(envelope)
    )
    # Only the full node answers the new owner's comparisons, and n2 itself begins none.
    cluster.machines["n2"].node.antientropy._begin_next = lambda now: []
    cluster.machines["n2"].node.antientropy.next_wake = lambda: float("inf")
    cluster.replace("n2", "n4")
    cluster.clock.run(for_s=15.0)
    assert all(values_read(cluster, key) == {b"1"} for key in KEYS)
    cluster.network.receivers["n2"] = receive
    assert cluster.reaches(cluster.is_stable)
