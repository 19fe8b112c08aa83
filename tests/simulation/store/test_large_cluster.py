"""Large clusters agree on an evenly balanced ring. The `scale` benchmark measures the cost."""

import math
from collections import Counter
from functools import partial
from itertools import chain

import pytest

from dynamo.simulation.large_cluster import LargeCluster
from dynamo.values.cluster import Phase, RingState
from dynamo.values.moves import moves
from tests.support import lengths


def is_balanced(ring_state: RingState) -> bool:
    shares = Counter(ring_state.owners)
    least = len(ring_state.owners) // len(ring_state.members)
    return all(shares[member] in (least, least + 1) for member in ring_state.members)


@pytest.mark.long
@pytest.mark.parametrize("nodes", lengths.first([250, 1000], in_ci=1))
def test_hundreds_of_new_nodes_agree_and_share_the_partitions_evenly(nodes: int) -> None:
    cluster = LargeCluster(nodes, partitions=nodes * 2048 // 1000)
    cluster.until(cluster.has_settled)
    assert cluster.has_come_to(Phase.STABLE, epoch=1)
    assert len({machine.view.table for machine in cluster.members if machine.view}) == 1
    assert len(cluster.members) == nodes
    assert is_balanced(cluster.table)


@pytest.mark.long
def test_a_join_to_a_hundred_nodes_moves_only_the_new_nodes_share() -> None:
    cluster = LargeCluster(nodes=100, partitions=1024)
    cluster.until(cluster.has_settled)
    before = cluster.table
    cluster.stage_join()
    cluster.commit()
    for epoch, phase in enumerate((Phase.BOOTSTRAPPING, Phase.SWITCHING, Phase.STABLE), start=2):
        cluster.until(partial(cluster.has_come_to, phase, epoch))
    cluster.until(cluster.agrees)
    after = cluster.table
    assert cluster.spare in after.members
    assert is_balanced(before) and is_balanced(after)
    old, new = (Counter(chain(*table.reading.preference_lists)) for table in (before, after))
    assert (set(old.values()), set(new.values())) == ({30, 33}, {30, 31, 32})
    taken = Counter(node for move in moves(before.reading, after.reading) for node in move.takers)
    assert taken == new - old == {cluster.spare: math.ceil(3 * 1024 / 101)}


@pytest.mark.long
def test_an_idle_node_does_not_send_more_in_a_larger_cluster() -> None:
    def messages_per_node_and_s(nodes: int) -> float:
        cluster = LargeCluster(nodes, partitions=16 * nodes)
        cluster.until(lambda: cluster.has_settled() and cluster.agrees())
        cluster.rest(5.0)
        cluster.traffic.clear()
        cluster.rest(20.0)
        return cluster.traffic.messages.total() / nodes / 20.0

    assert messages_per_node_and_s(128) < 1.2 * messages_per_node_and_s(64)


@pytest.mark.slow
def test_all_members_that_share_partitions_with_an_unreachable_node_detect_it() -> None:
    cluster = LargeCluster(nodes=32, partitions=256)
    cluster.until(cluster.has_settled)
    sharers = set(cluster.sharers("n5"))
    cluster.cut_off("n5")
    rounds_s, silence_s = 10.0, 5.0
    cluster.until(lambda: sharers <= cluster.mark_down("n5"), limit_s=rounds_s + 2 * silence_s)
    assert 2 < len(sharers) < 31
