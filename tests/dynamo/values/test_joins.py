"""A join gives partitions only to the joiners, and still keeps the ring balanced and spread."""

import hashlib
from collections import Counter
from itertools import chain

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from dynamo.values import moves
from dynamo.values.changes import advance, commit, stage
from dynamo.values.cluster import Change, ChangeKind, Layout, Phase, Seen, initial_state
from dynamo.values.domains import Domains, Site
from tests.dynamo.values.strategies import N, clusters


def equal_sites(count, zones="a"):
    return [Site(f"n{k}", f"h{k}", zones[k % len(zones)]) for k in range(1, count + 1)]


def next_phase(cluster):
    seen = Seen(cluster.ring_state.ring_version, ready=True)
    return advance(cluster._replace(seen=dict.fromkeys(cluster.ring_state.live, seen)))


def new_cluster(sites, n=3, partitions=64):
    addresses = {site.node: f"{site.node}:1" for site in sites}
    return next_phase(initial_state(addresses, partitions, n, sites))


def joined(cluster, sites, n=3):
    """Commit a plan in which the nodes at `sites` join, unless they are members."""
    for site in sites:
        if site.node not in cluster.members:
            cluster = stage(cluster, Change(ChangeKind.JOIN, site.node, "", f"{site.node}:1"), "n1")
    return commit(cluster, "n1", Layout(n, tuple(sites)))


def copies_per_node(ring):
    return Counter(chain.from_iterable(ring.preference_lists))


@pytest.mark.parametrize("zones", ["a", "ab", "abc"])
@pytest.mark.parametrize("count", [1, 2, 3, 4, 11, 13, 24])
def test_only_the_joiner_receives_data(count, zones):
    sites = equal_sites(count + 1, zones)
    before, after = joined(new_cluster(sites[:-1]), sites).ring_state.writing
    assert moves.receivers(before, after) == {sites[-1].node}
    assert not any(moves.promotions(before, after, node) for node in before.members)


@pytest.mark.slow
@given(clusters(), N, st.integers(1, 3))
def test_joiners_of_any_size_and_place_leave_the_replicas_spread(sites, n, joiners):
    assume(len(sites) > joiners)
    cluster = new_cluster(sites[joiners:], n, partitions=16)
    after = joined(cluster, sites, n).ring_state.final
    domains = Domains(sites, n)
    assert copies_per_node(after).keys() == {site.node for site in sites}
    for nodes in after.lists:
        assert len(nodes) == domains.n and domains.is_spread(nodes)


@pytest.mark.slow
@pytest.mark.parametrize("zones", ["a", "ab"])
def test_a_cluster_that_grows_node_by_node_stays_balanced(zones):
    sites = equal_sites(12, zones)
    cluster = new_cluster(sites[:1])
    for count in range(2, len(sites) + 1):
        cluster = next_phase(next_phase(joined(cluster, sites[:count])))
        ring = cluster.ring_state.final
        for counts in copies_per_node(ring), Counter(ring.owners):
            assert len(counts) == count
            assert max(counts.values()) < counts.total() / count + 2


@pytest.mark.slow
def test_the_first_two_replicas_stay_in_different_zones():
    sites = equal_sites(8, "ab")
    zones = {site.node: site.zone for site in sites}
    after = joined(new_cluster(sites[:6]), sites).ring_state.final
    assert all(zones[first] != zones[second] for first, second, _ in after.lists)


def test_old_members_gain_partitions_if_the_joiner_lowers_the_limit_per_host():
    sites = [Site(f"n{k}", f"h{k % 3}") for k in range(1, 7)]
    cluster = new_cluster(sites, n=4)
    crowded = (("n1", "n4", "n2", "n5"), *cluster.ring_state.final.preference_lists[1:])
    cluster = cluster._replace(ring_state=cluster.ring_state._replace(lists=crowded))
    sites.append(Site("n7", "another host"))
    after = joined(cluster, sites, n=4).ring_state.final
    assert all(map(Domains(sites, 4).is_spread, after.lists))


def test_a_join_with_a_new_capacity_or_more_replicas_rebalances_the_old_members_too():
    sites = equal_sites(7)
    cluster = new_cluster(sites[:-1])
    larger = joined(cluster, [sites[0]._replace(capacity=2), *sites[1:]]).ring_state.final
    assert copies_per_node(larger) == {site.node: 24 for site in sites} | {"n1": 48}
    more_replicas = joined(cluster, sites, n=4).ring_state.final
    assert set(copies_per_node(more_replicas).values()) == {36, 37}


@pytest.mark.slow
def test_the_plan_after_a_death_during_a_join_is_that_of_release_0_7():
    """Each node computes this plan for itself, so it must be the same in a mixed cluster."""
    sites = equal_sites(12, "ab")
    cluster = joined(new_cluster(sites[:-1]), sites)
    for dead in "n12", "n2":
        cluster = commit(stage(cluster, Change(ChangeKind.REMOVE, dead), "n1"), "n1")
    present = cluster.ring_state.writing[0]
    ring_state = next_phase(cluster).ring_state
    assert (ring_state.phase, ring_state.writing[0].lists) == (Phase.BOOTSTRAPPING, present.lists)
    digest = hashlib.sha256(repr(ring_state.target_lists).encode()).hexdigest()
    assert digest[:16] == "3408a2db833d42ea"
