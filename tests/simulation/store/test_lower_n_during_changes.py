"""Values that were put with a lower `n` stay readable while nodes join or leave.

Anti-entropy is off in these clusters, so such a value is only on the nodes to which it was put.
"""

import pytest

from dynamo.protocol.messages import CommitPlan, Get, GetReply, StageChange
from dynamo.values.cluster import Change, ChangeKind, Layout, Phase
from tests.simulation.store.calm_cluster import CalmCluster, named

KEYS = named("key ", 40)
JOIN = Change(ChangeKind.JOIN, "n5", address="n5")
LEAVE = Change(ChangeKind.LEAVE, "n2")


def commit(cluster, *changes, layout=None):
    version = cluster.cluster.ring_state.ring_version
    for change in changes:
        version = cluster.call("n1", StageChange, change).cluster.ring_state.ring_version
    assert cluster.call("n1", CommitPlan, version, layout).cluster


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
