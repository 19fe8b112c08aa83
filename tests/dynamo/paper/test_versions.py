"""Dynamo paper, sections 4.1 to 4.4: the interface, partitioning, replication and versioning."""

from collections import Counter

from dynamo.protocol.messages import Item, Put, PutReply, StoreCopies, StoreCopiesReply
from dynamo.store import MemoryStore
from dynamo.values.claim import claim
from dynamo.values.cluster import initial_state
from dynamo.values.domains import Site
from dynamo.values.rebalance import rebalance
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Dot, join, reconcile, seen, update
from tests.dynamo.protocol.bench import Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.records import first_copy

FIVE = ["n1", "n2", "n3", "n4", "n5"]

D1 = update(EMPTY, NOTHING_SEEN, "x", b"D1", 1.0)
D2 = update(D1, D1.context, "x", b"D2", 2.0)
D3 = update(D2, D2.context, "y", b"D3", 3.0)
D4 = update(D2, D2.context, "z", b"D4", 4.0)
"""The versions in the paper's figure 3, as written by the servers Sx, Sy and Sz."""


# 4.1 System interface ----------------------------------------------------------------------------


def test_get_returns_all_conflicting_versions_with_one_context() -> None:
    """4.1: get(key) returns one object, or a list of those in conflict, together with a context."""
    store = MemoryStore()
    store.put("cart", b"book", context=NOTHING_SEEN)
    store.put("cart", b"lamp", context=NOTHING_SEEN)
    reading = store.get("cart")
    assert set(reading.values) == {b"book", b"lamp"}
    assert reading.context


def test_put_replaces_the_versions_in_its_context() -> None:
    """4.1, 4.4: put(key, context, object): the context says which version is being updated."""
    store = MemoryStore()
    store.put("cart", b"book")
    store.put("cart", b"book, lamp", context=store.get("cart").context)
    assert store.get("cart").values == (b"book, lamp",)


def test_put_without_a_context_replaces_only_older_versions() -> None:
    """4.1: every put has a context.

    Here the context is optional, and a put without a context replaces all earlier writes. If each
    such put added a sibling, a program that never reads would accumulate siblings without limit.
    """
    blind = update(D1, None, "y", b"blind", written_at=2.0)
    assert blind.values == (b"blind",)
    assert update(blind, None, "z", b"delayed", written_at=1.5) == blind


def test_hash_of_a_key_determines_its_owners() -> None:
    """4.1: a key's hash determines which nodes store the key.

    Here the hash is 64-bit BLAKE2b instead of 128-bit MD5. If a key contains braces, only the
    string in the first pair is hashed, so that related keys are stored together.
    """
    ring = ring_of(5, partitions=64)
    assert len({ring.partition_of(f"key{number}") for number in range(1000)}) == 64
    assert ring.preference_list("{cart7}:a", 3) == ring.preference_list("{cart7}:b", 3)


# 4.2 Partitioning --------------------------------------------------------------------------------


def takers_of_change(members: list[str]) -> set[str]:
    """Return the nodes that gain copies when the membership changes from `FIVE` to `members`."""
    before = Ring(claim(FIVE, 64, 3)).preference_lists
    after = rebalance(before, [Site(name, name) for name in members], 3)
    return {node for old, new in zip(before, after) for node in new if node not in old}


def test_join_moves_no_data_between_existing_nodes() -> None:
    """4.2: when a node joins, data moves only to the new node."""
    assert takers_of_change([*FIVE, "n6"]) == {"n6"}


def test_a_node_has_many_places_on_the_ring() -> None:
    """4.2: each node is assigned to multiple points, so that load is even."""
    shares = Counter(claim(FIVE, 64, 3))
    assert sorted(shares.values()) == [12, 13, 13, 13, 13]


def test_load_of_a_leaving_node_is_spread_over_all_remaining_nodes() -> None:
    """4.2: the load of a node that is gone is dispersed over those that remain."""
    assert takers_of_change(FIVE[1:]) == {"n2", "n3", "n4", "n5"}


def test_the_share_of_a_node_follows_its_capacity() -> None:
    """4.2: a node's capacity determines its number of ring positions."""
    sites = [Site("n1", "h1", capacity=2), Site("n2", "h2"), Site("n3", "h3")]
    state = initial_state({site.node: f"{site.host}:1" for site in sites}, 64, 1, sites).ring_state
    assert Counter(state.owners) == {"n1": 32, "n2": 16, "n3": 16}


# 4.3 Replication ---------------------------------------------------------------------------------


def test_a_key_is_held_by_its_coordinator_and_the_next_nodes_around_the_ring() -> None:
    """4.3: the coordinator replicates a key at the N-1 successors around the ring."""
    ring = Ring(("n1", "n2", "n3", "n4"))
    assert ring.partition_owners(0, 3) == ("n1", "n2", "n3")
    assert ring.partition_owners(3, 3) == ("n4", "n1", "n2")


def test_a_preference_list_names_distinct_nodes() -> None:
    """4.3: the preference list skips ring positions, so that it contains only distinct nodes."""
    ring = Ring(("n1", "n1", "n2", "n1", "n2", "n3", "n1", "n2"))
    assert ring.partition_owners(0, 3) == ("n1", "n2", "n3")


def test_a_preference_list_reaches_beyond_n_nodes() -> None:
    """4.3: the preference list contains more than N nodes, to allow for failures."""
    assert sorted(ring_of(5).walk("cart")) == FIVE


def test_every_node_can_determine_every_preference_list() -> None:
    """4.3: each node can determine which nodes should be in the list for any key."""
    addresses = {name: f"{name}.example:7401" for name in FIVE}
    here = initial_state(addresses, 64, 3).ring_state.reading
    there = initial_state(dict(reversed(addresses.items())), 64, 3).ring_state.reading
    keys = [f"key{number}" for number in range(50)]
    assert [here.preference_list(key, 3) for key in keys] == [
        there.preference_list(key, 3) for key in keys
    ]


# 4.4 Data versioning -----------------------------------------------------------------------------


def test_a_put_is_answered_before_all_replicas_have_it() -> None:
    """4.4: updates are propagated to all replicas asynchronously."""
    bench = Bench()
    sent = bench.hears(Put(7, (Item("cart", b"book"),), 1.0))
    assert sorted(receivers(sent)) == ["n2", "n3"]
    [answer] = bench.hears(StoreCopiesReply(sent[0].message.id), sender="n2")
    assert isinstance(answer.message, PutReply)
    assert "n3" not in answer.message.nodes


def test_each_modification_is_a_new_and_immutable_version() -> None:
    """4.4: the result of each modification is a new version; the old one stays as it was."""
    assert D1.values == (b"D1",)
    assert D2.values == (b"D2",)
    assert D1.versions[0].dot != D2.versions[0].dot


def test_reconciliation_discards_ancestor_versions() -> None:
    """4.4: syntactic reconciliation discards a version that another version descends from."""
    assert reconcile([D1, D2]) == D2
    assert reconcile([D3, D1]) == D3


def test_branches_are_kept_for_the_client_to_reconcile() -> None:
    """4.4: versions on parallel branches need semantic reconciliation, so both are kept."""
    assert set(reconcile([D3, D4]).values) == {b"D3", b"D4"}


def test_put_with_a_merged_context_replaces_both_branches() -> None:
    """4.4, figure 3: D5, written with the context of both branches, replaces both everywhere."""
    both = reconcile([D3, D4])
    assert both.context.items() >= {"x": 2, "y": 1, "z": 1}.items()
    d5 = update(both, both.context, "x", b"D5", 5.0)
    assert d5.context.items() >= {"x": 3, "y": 1, "z": 1}.items()
    assert reconcile([D1, D2, D3, D4, d5]) == d5


def test_context_contains_a_write_counter_for_each_actor() -> None:
    """4.4: a vector clock is a list of (node, counter) pairs.

    Here each version also has its own id, called a dot, so two siblings that were written through
    the same node remain distinct.
    """
    assert seen(D3.context, Dot("x", 2))
    assert not seen(D3.context, Dot("z", 1))
    concurrent = update(D1, NOTHING_SEEN, "x", b"beside", 2.0)
    assert set(concurrent.values) == {b"D1", b"beside"}


def test_vector_clocks_are_never_truncated() -> None:
    """4.4: a vector clock drops its oldest pair beyond ten, at the risk of false siblings.

    Here no pair is dropped, because a truncated context could bring replaced values back.
    """
    copy = EMPTY
    for number in range(40):
        copy = update(copy, copy.context, f"n{number}", b"v", float(number))
    assert copy.context.keys() >= {f"n{number}" for number in range(40)}
    assert reconcile([copy, update(EMPTY, NOTHING_SEEN, "n0", b"old", 0.0)]).values == (b"v",)


def test_restarted_node_uses_a_new_actor_id() -> None:
    """4.4: vector clock entries identify servers.

    Here an entry identifies one copy in one run of a server. Otherwise a server on an outdated disk
    would reuse a counter, and its new write would be mistaken for a replaced write.
    """
    bench = Bench()
    bench.hears(Put(1, (Item("cart", b"1", NOTHING_SEEN),), 1.0))
    before = bench.copy("cart").context
    bench.restart(incarnation=2)
    bench.hears(Put(2, (Item("cart", b"2", before),), 2.0))
    after = bench.copy("cart").context
    assert after.keys() >= {"n1-1-1", "n1-2-1"}
    assert join([before, after]) == after


def test_the_coordinator_makes_the_version_that_all_replicas_hold() -> None:
    """4.4, 4.5: the coordinator generates the clock and sends it along with the new version."""
    ring = ring_of(5)
    key = key_owned_by(ring, "n1", "n2", "n3")
    bench = Bench("n1", ring)
    sent = [e.message for e in bench.hears(Put(7, (Item(key, b"book"),), 1.0))]
    copies = [first_copy(message) for message in sent if isinstance(message, StoreCopies)]
    assert copies == [bench.copy(key)] * 2
