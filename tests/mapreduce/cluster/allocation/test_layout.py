"""How many nodes `mapreduce cluster` starts, and where."""

from collections import Counter

import pytest

from mapreduce.cluster.allocation.layout import ServerLayout, Share


def shares(*cpus, gib=256):
    return [Share(f"h{rank}", count, gib << 30) for rank, count in enumerate(cpus)]


def nodes_by_member(layout):
    counts = Counter(layout.ranks.values())
    return [counts[rank] for rank in range(len(layout.hosts))]


@pytest.mark.parametrize(
    ("members", "nodes"),
    [
        (shares(1, 15, 16, 64), [1, 1, 2, 8]),
        (shares(64, gib=7), [3]),
        (shares(64, gib=1), [1]),
        (shares(*[64] * 8), [4] * 8),
        (shares(384, 128), [24, 8]),
        (shares(*[64] * 40), [1] * 40),
        (shares(1, gib=1) * 16, [1, 1] + [0] * 14),
    ],
)
def test_node_count_scales_with_host_cpus_and_memory_up_to_a_limit(members, nodes):
    assert nodes_by_member(first := ServerLayout(members)) == nodes
    # The other members compute the same layout from the number of nodes.
    assert ServerLayout(members, len(first.ranks)).ranks == first.ranks


@pytest.mark.parametrize(("kept", "nodes"), [(1, [1, 0]), (2, [1, 1]), (15, [12, 3])])
def test_existing_store_keeps_its_node_count(kept, nodes):
    assert nodes_by_member(ServerLayout(shares(64, 16), kept)) == nodes
