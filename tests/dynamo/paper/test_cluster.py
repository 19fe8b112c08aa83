"""Dynamo paper, sections 4.7 to 4.9 and 6.2: anti-entropy, membership and partitioning."""

from collections import Counter
from dataclasses import replace

from dynamo.protocol.messages import CommitPlan, Gossip, Pong, RequestLost, StageChange
from dynamo.values.changes import commit, stage
from dynamo.values.claim import claim
from dynamo.values.cluster import Change, ChangeKind, Phase, initial_state, merge
from dynamo.values.domains import Site
from dynamo.values.hashtree import HashTree, differing_children
from dynamo.values.moves import moves
from dynamo.values.rebalance import rebalance
from dynamo.values.ring import Ring
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of, key_owned_by, ring_of
from tests.dynamo.protocol.benches import COMPARING, Benches, version

RING = ring_of(4)
GOSSIPING = replace(SETTINGS, gossip_s=1.0)
JOIN = Change(ChangeKind.JOIN, "n5", address="127.0.0.1:7405")


def tree(changed: int | None = None) -> HashTree:
    """Return a tree of 64 segments, in which the segment `changed` has a different hash."""
    made = HashTree(segments=64, width=8)
    for segment in range(64):
        made.put(segment, bytes([segment + (segment == changed)]) * 16)
    return made


# 4.7 Replica synchronisation ---------------------------------------------------------------------


def test_equal_roots_mean_that_nothing_needs_to_be_exchanged() -> None:
    """4.7: if the roots of two trees are equal, so are the leaves: nothing has to be exchanged."""
    benches = Benches(3)
    benches.hold("cart", version("book"), "n1", "n2", "n3")
    benches.run(25.0)
    assert set(benches.carried) == {"GetTreeRoots", "GetTreeRootsReply"}
    assert tree(changed=7).root != tree().root


def test_tree_comparison_descends_only_into_differing_branches() -> None:
    """4.7: hash tree branches are compared separately, and only differing branches are followed."""
    here, there = tree(), tree(changed=19)
    level1 = differing_children(here.children(0, [0]), there.children(0, [0]))
    assert level1 == [19 // 8]
    assert differing_children(here.children(1, level1), there.children(1, level1)) == [19]


def test_replicas_agree_again_without_a_read() -> None:
    """4.7: anti-entropy keeps replicas synchronised where hints were lost."""
    benches = Benches(3)
    benches.hold("cart", version("book"), "n1", "n2")
    benches.run(25.0)
    assert benches["n3"].copy("cart") == version("book")


def test_hash_trees_outlive_a_change_of_members() -> None:
    """4.7: key ranges change when nodes join, so their hash trees have to be rebuilt.

    Here the ranges are fixed partitions, so the trees stay valid.
    """
    bench = Bench("n1", RING, COMPARING)
    bench.hears(StageChange(7, JOIN))
    trees, held = bench.node.trees, {*bench.node.view.local_partitions}
    for partition in held:
        while trees.tree(partition) is None:
            bench.at(bench.now + 1.0)
    before = {partition: trees.known_tree(partition) for partition in held}
    bench.hears(CommitPlan(8, bench.node.view.table.ring_version))
    assert "n5" in bench.node.view.table.members
    kept = held.intersection(bench.node.view.local_partitions)
    assert kept
    assert all(trees.known_tree(partition) is before[partition] for partition in kept)


# 4.8 Membership and failure detection ------------------------------------------------------------


def test_node_failure_does_not_change_membership() -> None:
    """4.8.1: an outage rarely means a permanent departure, so it moves no partitions."""
    bench = Bench("n1", RING)
    before = bench.node.view.cluster
    bench.hears(RequestLost(99), sender="n2")
    assert bench.node.members.status()["n2"] is False
    assert bench.node.view.cluster == before


def test_any_member_accepts_and_persists_a_membership_change() -> None:
    """4.8.1: an administrator issues a membership change at one node, which persists it.

    Here the change is staged before it is committed, so that users can see what it would move.
    """
    bench = Bench("n2", RING)
    bench.hears(StageChange(7, JOIN))
    assert bench.node.view.table.phase is Phase.STABLE
    bench.hears(CommitPlan(8, bench.node.view.table.ring_version))
    assert "n5" in bench.node.view.table.members
    bench.restart(incarnation=2)
    assert "n5" in bench.node.view.table.members  # the change was loaded from disk


def test_gossip_spreads_a_membership_change_to_all_nodes() -> None:
    """4.8.1: gossiping nodes reconcile their membership state and reach the same view."""
    benches = Benches(4, GOSSIPING)
    benches.send("n1", StageChange(7, JOIN))
    benches.run(5.0)
    assert [bench.node.view.table.staged for bench in benches.benches.values()] == [(JOIN,)] * 4


def test_membership_histories_merge_to_the_same_state_in_any_order() -> None:
    """4.8.1: membership histories of two nodes are reconciled; all views converge."""
    known = cluster_of(RING)
    one, two = stage(known, JOIN, "n1"), stage(known, Change(ChangeKind.LEAVE, "n4"), "n2")
    assert merge(one, two) == merge(two, one)
    assert merge(merge(known, one), two) == merge(known, merge(one, two))


def test_node_gossips_with_a_random_peer_every_second() -> None:
    """4.8.1: each node contacts a peer chosen at random every second."""
    benches = Benches(4, GOSSIPING)
    benches.run(30.0)
    asked = [e.receiver for e in benches.seen if isinstance(e.message, Gossip) and e.sender == "n1"]
    assert set(asked) == {"n2", "n3", "n4"}
    assert 25 <= len(asked) <= 35


def test_nodes_with_the_same_seeds_form_the_same_cluster() -> None:
    """4.8.2: all nodes know the seed nodes, so the ring cannot stay divided.

    Here the nodes in cluster.ini compute the same ring independently, and an existing cluster takes
    precedence.
    """
    seeds = {"n1": "a:7401", "n2": "b:7401", "n3": "c:7401"}
    assert initial_state(seeds, 8, 3) == initial_state(dict(reversed(seeds.items())), 8, 3)
    old = cluster_of(Ring(("n1", "n2", "n3", "n4", "n1", "n2", "n3", "n4")))
    assert merge(initial_state(seeds, 8, 3), old).ring_state == old.ring_state


def test_unreachable_node_is_marked_down_only_by_the_requester() -> None:
    """4.8.3: local failure detection is sufficient, so nodes need no global view of failures."""
    benches = Benches(4, GOSSIPING)
    benches.drops = lambda e: (
        {e.sender, e.receiver} == {"n1", "n2"} and type(e.message) is not RequestLost
    )
    benches.send("n1", RequestLost(99), sender="n2")
    benches.run(20.0)
    assert benches["n1"].node.members.status() == {"n2": False, "n3": True, "n4": True}
    assert benches["n3"].node.members.status() == {"n1": True, "n2": True, "n4": True}


def test_down_node_is_pinged_periodically_until_it_recovers() -> None:
    """4.8.3: a node periodically retries the peers that it has marked down."""
    bench = Bench("n1", RING)
    bench.hears(RequestLost(99), sender="n2")
    assert [bench.at(at)[0].receiver for at in (1.0, 2.0)] == ["n2", "n2"]
    bench.hears(Pong(1), sender="n2")
    assert bench.node.members.status()["n2"] is True


# 4.9 Adding and removing nodes, 6.2 Strategy 3 ----------------------------------------------------


def test_joining_node_receives_partitions_from_their_previous_owners() -> None:
    """4.9: existing nodes hand over only the keys that they no longer own."""
    cluster = cluster_of(Ring(claim(["n1", "n2", "n3", "n4"], 64, 3)))
    found_moves = moves(*commit(stage(cluster, JOIN, "n1"), "n1").ring_state.writing)
    assert {taker for move in found_moves for taker in move.takers} == {"n5"}
    assert all(set(move.givers) <= {"n1", "n2", "n3", "n4"} for move in found_moves)


def test_reads_use_the_old_owners_until_the_transfer_is_confirmed() -> None:
    """4.9: a confirmation round ensures that the new node has received its keys.

    Here reads use the old owners until every member knows that the new owners are ready. Meanwhile,
    a write needs a quorum of both the old and the new owners.
    """
    table = commit(stage(cluster_of(RING), JOIN, "n1"), "n1").ring_state
    assert table.phase is Phase.BOOTSTRAPPING
    assert "n5" not in table.reading.members
    assert [("n5" in ring.members) for ring in table.writing] == [False, True]


def test_misplaced_copy_is_handed_to_its_owners_and_dropped() -> None:
    """4.9: the previous owner deletes its keys once it has handed them over."""
    benches = Benches(4)
    key = key_owned_by(benches.ring, "n1", "n2", "n3")
    benches.hold(key, version("book"), "n4")
    benches.run(60.0)
    assert [benches[name].copy(key) for name in ("n1", "n2", "n3")] == [version("book")] * 3
    assert benches.copies("n4") == {}


def test_the_hash_space_is_cut_into_equal_partitions() -> None:
    """6.2, strategy 3: there are Q equal partitions, whose boundaries don't depend on the nodes."""
    ring = Ring(("n1",) * 64)
    counts = Counter(ring.partition_of(f"key{number}") for number in range(64_00))
    assert len(counts) == 64
    assert max(counts.values()) < 2 * 100


def test_nodes_own_equal_shares_of_partitions_after_joins_and_leaves() -> None:
    """6.2, strategy 3: each of S nodes owns Q/S of the Q partitions, as nodes join and leave."""
    lists = Ring(claim(["n1", "n2", "n3", "n4"], 64, 3)).preference_lists
    for members in (["n1", "n2", "n3"], ["n1", "n2", "n3", "n5", "n6"]):
        lists = rebalance(lists, [Site(name, name) for name in members], 3)
        shares = Counter(nodes[0] for nodes in lists)
        assert sorted(shares) == members
        assert max(shares.values()) - min(shares.values()) <= 1


def test_a_preference_list_spans_several_data_centres() -> None:
    """4.6: replicas span data centres, so the loss of a whole data centre loses no data."""
    sites = [Site(f"n{number}", f"h{number}", zone) for number, zone in enumerate("aaabbc")]
    zones = {site.node: site.zone for site in sites}
    ring = initial_state({site.node: site.host for site in sites}, 8, 3, sites).ring_state.reading
    assert all({zones[node] for node in nodes} == {*"abc"} for nodes in ring.preference_lists)
