"""Failure domains: fallback placement, fault tolerance, and old ring states without sites."""

from itertools import combinations

import msgspec
import pytest
from hypothesis import given

from dynamo.values import changes
from dynamo.values.cluster import ClusterState, Layout, Phase, RingVersion, initial_state
from dynamo.values.domains import Site
from dynamo.values.ring import Ring
from dynamo.values.tolerance import sentence
from tests.dynamo.values.strategies import N, clusters

NINE = tuple(Site(f"n{number}", f"h{number % 3}") for number in range(1, 10))
KEYS = [f"key{number}" for number in range(200)]


def cluster_at(sites, n=3):
    return initial_state({site.node: f"{site.host}:1" for site in sites}, 16, n, sites)


def tolerance(sites, masters=(), n=3, r=0, w=0):
    ring = cluster_at(sites, n).ring_state.reading
    return sentence(ring.preference_lists, ring.quorum(r), ring.quorum(w), sites, masters)


def sites_on(*hosts):
    """Return one site for each host. "a/h1" means host h1 in zone a."""
    places = (host.rpartition("/") for host in hosts)
    return [Site(f"n{k}", host, zone) for k, (zone, _, host) in enumerate(places)]


def test_a_fallback_is_on_the_host_that_lacks_a_copy():
    ring, hosts = cluster_at(NINE).ring_state.reading, {site.node: site.host for site in NINE}
    for key in KEYS:
        up = set(hosts) - set(ring.preference_list(key, 2))
        assert len({hosts[place.node] for place in ring.placements(key, 3, up)}) == 3


def test_a_fallback_is_in_another_zone_rather_than_on_another_host():
    sites = sites_on("a/h1", "a/h2", "b/h3", "b/h3", "a/h4")
    ring = cluster_at(sites, n=2).ring_state.reading
    for key in KEYS:
        assert "n3" in [place.node for place in ring.placements(key, 2, {"n0", "n1", "n3", "n4"})]


BOTH = " may be lost without losing data or service"
DATA = " may be lost without losing data, and "


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (tolerance(NINE), "any one host" + BOTH),
        (tolerance(sites_on("h1")), "no node" + BOTH),
        (tolerance(sites_on("h1", "h2")), f"any one host{DATA}no node without losing service"),
        (tolerance(sites_on("h1", "h1", "h2")), "any one node (but not host h1)" + BOTH),
        (tolerance(sites_on("a/h1", "b/h2", "c/h3", "c/h4")), "any one zone" + BOTH),
        (tolerance(sites_on("a/h1", "a/h2", "b/h3")), "any one host (but not zone a)" + BOTH),
        (tolerance(sites_on(*"12345"), n=5), "any 2 hosts" + BOTH),
        (tolerance(NINE, sites_on("h0", "h1", "h2")), "any one host" + BOTH),
        (
            tolerance(NINE, sites_on("h0", "h0", "h2")),
            f"any one host{DATA}any one node (but not host h0, with 2 of the 3 masters) without "
            "losing service",
        ),
        (
            tolerance(sites_on("h", "h", "h"), sites_on("h")),
            f"any one node (but not host h){DATA}any one node (but no master, and not host h) "
            "without losing service",
        ),
    ],
)
def test_tolerance_summary_names_the_largest_domain_that_may_be_lost(text, expected):
    assert text == expected


@pytest.mark.slow
@given(clusters(), N)
def test_zone_loss_is_tolerated_exactly_if_every_write_quorum_spans_zones(sites, n):
    ring, zones = cluster_at(sites, n).ring_state.reading, {s.node: s.zone for s in sites}
    quorums = (q for nodes in ring.preference_lists for q in combinations(nodes, ring.quorum(0)))
    is_safe = all(len({zones[node] for node in quorum}) > 1 for quorum in quorums)
    assert tolerance(sites, n=n).startswith(("any one zone", "any 2 zones")) == is_safe


def stored_by_an_earlier_version(**fields):
    """Return a nine-node cluster decoded from the old ring state format of eleven fields."""
    cluster = initial_state({site.node: f"{site.host}:1" for site in NINE}, 16, 3)
    state = cluster.ring_state._replace(ring_version=RingVersion(4), **fields)
    stored = msgspec.msgpack.encode([list(state)[:11], cluster.members, cluster.seen])
    return msgspec.msgpack.decode(stored, type=ClusterState)


def walk(owners, partition):
    return tuple(dict.fromkeys(owners[partition:] + owners[:partition]))[:3]


def test_old_ring_state_keeps_its_placement_even_during_a_change():
    target = tuple(f"n{number % 7 + 1}" for number in range(16))
    state = stored_by_an_earlier_version(phase=Phase.BOOTSTRAPPING, target=target).ring_state
    for ring, owners in zip(state.writing, (state.owners, target), strict=True):
        assert ring.preference_lists == tuple(walk(owners, p) for p in range(16))


def test_old_ring_state_is_spread_over_hosts_only_by_an_explicit_commit():
    cluster = stored_by_an_earlier_version()
    assert changes.advance(cluster) == cluster
    before, after = changes.commit(cluster, "n1", Layout(3, NINE)).ring_state.writing
    assert before.preference_lists == Ring(cluster.ring_state.owners).preference_lists
    assert not all(map(after.domains.is_spread, before.preference_lists))
    assert all(map(after.domains.is_spread, after.preference_lists))


@pytest.mark.parametrize("layout", [Layout(0, ()), Layout(3, (Site("n1", "h", "", 0.0),))])
def test_an_impossible_layout_is_refused(layout):
    with pytest.raises(ValueError, match="must be above 0"):
        changes.commit(stored_by_an_earlier_version(), "n1", layout)
