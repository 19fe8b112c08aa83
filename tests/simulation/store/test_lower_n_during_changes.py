"""Values that were put with a lower `n` stay readable while nodes join or leave.

Anti-entropy is off in most clusters, so such a value is only on the nodes to which it was put.
"""

from itertools import permutations

import pytest

from dynamo.protocol.messages import CommitPlan, Get, GetReply, StageChange
from dynamo.simulation.plan import Plan
from dynamo.values.cluster import Change, ChangeKind, Layout, Phase
from dynamo.values.domains import Site
from dynamo.values.moves import moves, promotions
from tests.simulation.store.calm_cluster import CalmCluster, named

KEYS = named("key ", 40)
JOIN = Change(ChangeKind.JOIN, "n5", address="n5")
LEAVE = Change(ChangeKind.LEAVE, "n2")


def commit(cluster, *changes, layout=None):
    version = cluster.cluster.ring_state.ring_version
    for change in changes:
        version = cluster.call("n1", StageChange, change).cluster.ring_state.ring_version
    return cluster.call("n1", CommitPlan, version, layout).cluster.ring_state


def assert_readable(cluster, **options):
    for key in KEYS:
        reply = cluster.call("n1", Get, (key,), **options)
        assert isinstance(reply, GetReply) and reply.siblings[0].values, (key, reply)


@pytest.mark.slow
@pytest.mark.parametrize("n", [1, 2])
@pytest.mark.parametrize(
    ("changes", "layout"),
    [
        pytest.param([JOIN], None, id="join"),
        pytest.param([LEAVE], None, id="leave"),
        pytest.param([JOIN, LEAVE], None, id="join and leave"),
        pytest.param([Change(ChangeKind.REPLACE, "n2", "n5", "n5")], None, id="replace"),
        pytest.param([JOIN], Layout(4, ()), id="more replicas"),
        pytest.param([JOIN], Layout(2, ()), id="fewer replicas"),
    ],
)
def test_gets_find_the_values_in_every_phase(changes, layout, n):
    cluster = CalmCluster(4, r=0, w=0, anti_entropy_s=0)
    cluster.put(KEYS, n=n)
    commit(cluster, *changes, layout=layout)

    def is_done():
        assert_readable(cluster, n=n, r=1)
        return cluster.is_stable()

    assert cluster.reaches(is_done)
    assert_readable(cluster, n=n, r=1)


@pytest.mark.slow
def test_a_join_ends_although_the_old_members_are_full_and_lack_each_others_values():
    cluster = CalmCluster(4, anti_entropy_s=0)
    cluster.put(KEYS, n=1)
    cluster.fill(*cluster.cluster.ring_state.members)
    commit(cluster, JOIN)
    assert cluster.reaches(cluster.is_stable)
    assert cluster.keys_on("n5")
    assert_readable(cluster, n=1)


@pytest.mark.slow
@pytest.mark.parametrize("member", ["n2", "n3", "n4"])
def test_reads_switch_only_when_the_joiner_has_reached_the_old_first_owners(member):
    cluster = CalmCluster(4, anti_entropy_s=0)
    cluster.put(KEYS, n=1)
    ways = [(member, "n5"), ("n5", member)]
    cluster.network.block(ways)
    commit(cluster, JOIN)
    cluster.clock.run(for_s=15.0)
    assert_readable(cluster, n=1)
    cluster.network.unblock(ways)
    assert cluster.reaches(cluster.is_stable)
    assert_readable(cluster, n=1)


@pytest.mark.slow
def test_a_node_that_fills_up_after_it_has_caught_up_does_not_block_the_next_join():
    cluster = CalmCluster(4, anti_entropy_s=0)
    ways = [("n2", "n3"), ("n3", "n2")]
    cluster.network.block(ways)
    commit(cluster, layout=Layout(2, ()))
    assert cluster.reaches(lambda: cluster.cluster.seen["n4"].ready)
    cluster.clock.run(for_s=5.0)
    assert cluster.cluster.ring_state.phase is Phase.BOOTSTRAPPING
    cluster.fill("n4")
    cluster.put(KEYS, w=1)
    cluster.network.unblock(ways)
    assert cluster.reaches(lambda: cluster.cluster.ring_state.phase is Phase.STABLE)
    commit(cluster, JOIN)
    assert cluster.reaches(cluster.is_stable)


def sized(**capacities):
    """Return a layout for three replicas in which each node has its own host."""
    return Layout(3, tuple(Site(name, name, capacity=size) for name, size in capacities.items()))


def only_promoted(ring_state):
    """Return the nodes that move forward in a preference list, but gain no partition."""
    before, after = ring_state.writing
    gainers = {node for move in moves(before, after) for node in move.takers}
    return {node for node in after.members if promotions(before, after, node)} - gainers


@pytest.mark.slow
def test_a_lost_node_is_replaced_beside_a_full_node_that_is_only_promoted():
    cluster = CalmCluster(3)
    cluster.fill("n1")
    cluster.put(KEYS)
    cluster.machines["n3"].crash()
    cluster.clock.run(for_s=5.0)
    changes = Change(ChangeKind.JOIN, "n4", address="n4"), Change(ChangeKind.REMOVE, "n3")
    assert "n1" in only_promoted(commit(cluster, *changes))
    assert cluster.reaches(cluster.is_stable)
    assert_readable(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("fills_up", ["before the change", "during the change"])
@pytest.mark.parametrize(
    ("changes", "layout"),
    [
        pytest.param([JOIN], sized(n1=5, n2=5, n3=5, n4=5, n5=10), id="larger joiner"),
        pytest.param([], sized(n1=1, n2=1, n3=2, n4=1), id="raised capacity"),
    ],
)
def test_full_nodes_are_promoted_and_fetch_the_values_once_they_have_space(
    changes, layout, fills_up, monkeypatch
):
    monkeypatch.setattr(Plan, "partitions", 64)  # with fewer, a raised capacity moves nothing
    cluster = CalmCluster(4)
    full = ["n1", "n2", "n4"]
    ways = list(permutations(full, 2))
    cluster.network.block(ways)  # keeps anti-entropy from spreading the values among these nodes
    cluster.put(KEYS, n=1)
    if fills_up == "before the change":
        cluster.fill(*full)
    assert only_promoted(commit(cluster, *changes, layout=layout)) & set(full)
    cluster.clock.run(for_s=5.0)
    cluster.fill(*full)
    cluster.network.unblock(ways)
    assert cluster.reaches(cluster.is_stable)

    for machine in cluster.machines.values():
        machine.free_disk()
    assert cluster.reaches(lambda: all(cluster.values_on(cluster.owners(k)[0], [k]) for k in KEYS))
    assert_readable(cluster, n=1)


@pytest.mark.slow
@pytest.mark.parametrize("member", ["n2", "n3", "n4"])
def test_a_joiner_stops_waiting_for_a_predecessor_that_is_removed(member):
    cluster = CalmCluster(4)
    cluster.put(KEYS)
    cluster.machines[member].crash()
    commit(cluster, JOIN)
    cluster.clock.run(for_s=10.0)
    commit(cluster, Change(ChangeKind.REMOVE, member))
    assert cluster.reaches(cluster.is_stable)
    assert_readable(cluster)
