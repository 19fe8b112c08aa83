"""Tests that salts spread reducers' pieces evenly over the store's nodes, at a bounded cost."""

import math
import statistics
from collections import Counter

import pytest

from dynamo import own_keys
from dynamo.store import Neighbourhood
from dynamo.values.domains import Site
from dynamo.values.ring import Ring
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.options import REDUCERS_LIMIT
from mapreduce.engine.plan.salts import (
    MAX_CANDIDATES,
    MAX_LOOKUPS,
    choose_salts,
    holders,
    salts_of_task,
)
from mapreduce.engine.plan.specs import NodeSite
from mapreduce.engine.shuffle.pieces import PIECE_COPIES
from tests.support.ring_store import StoreWithRing, equal_nodes, on_sites


def loads(store: StoreWithRing, subjob: str, reducers: int, rank: int = 0) -> Counter[str]:
    salts = enumerate(choose_salts(store, subjob, reducers))
    keys = (store_keys.block(subjob, reducer, 0, 1, 0, 0, salt) for reducer, salt in salts)
    return Counter(store.locate(key)[rank] for key in keys)


@pytest.mark.parametrize(
    ("nodes", "copies", "reducers"),
    [(8, 1, 8), (8, 1, 64), (5, 3, 8), (10, 3, 16), (10, 3, 64), (30, 3, 64)],
)
def test_salts_keep_the_busiest_node_near_the_mean_load(nodes, copies, reducers):
    store = equal_nodes(nodes, copies)
    for rank in range(min(copies, PIECE_COPIES)):
        highest = [max(loads(store, f"sort-{job}.1", reducers, rank).values()) for job in range(5)]
        # The second holder is chosen among the few partitions of the first.
        assert statistics.median(highest) <= math.ceil(reducers / nodes) + rank


def test_salts_spread_reducers_in_proportion_to_node_capacity():
    store = StoreWithRing(Ring(("small", *3 * ["medium"], *4 * ["large"]) * 8, n=1))
    assert loads(store, "sort.1", 16) == {"small": 2, "medium": 6, "large": 8}


@pytest.mark.parametrize(
    ("nodes", "reducers", "max_lookups"),
    [(10, 0, 0), (10, 1, 0), (1, 8, 8), (30, 1024, MAX_LOOKUPS)],
)
def test_salt_search_makes_a_bounded_number_of_ring_lookups(nodes, reducers, max_lookups):
    store = equal_nodes(nodes, 3)
    assert len(choose_salts(store, "sort.1", reducers)) == reducers
    assert store.lookups <= max_lookups


def holders_for_task(store, sites, near, down=(), is_home=True):
    """Return each reducer's planned first holder, and the holders that a map task chooses."""
    store.neighbourhood = Neighbourhood(frozenset(near), frozenset(down))
    described = {site.node: NodeSite(site.zone, site.host, is_home) for site in sites}
    planned = choose_salts(store, "sort.1", 1000)
    chosen = salts_of_task(store, "sort.1", planned, described)
    return [
        (holders(store, "sort.1", reducer, salt)[0], holders(store, "sort.1", reducer, other))
        for reducer, (salt, other) in enumerate(zip(planned, chosen))
    ]


def hosts(count, nodes_each=1, zones=1):
    return [
        Site(f"n{host}.{node}", f"h{host}", f"z{host % zones}")
        for host in range(count)
        for node in range(nodes_each)
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("count", "share"), [(4, 1.0), (8, 0.8), (30, 0.1)])
def test_map_task_stores_one_copy_on_its_host_and_one_on_the_reducers(count, share):
    sites = hosts(count)
    chosen = holders_for_task(on_sites(sites), sites, ["n1.0"])
    assert all(first in pair for first, pair in chosen)
    assert statistics.mean("n1.0" in pair for _, pair in chosen) >= share


@pytest.mark.slow
def test_map_task_keeps_the_planned_holders_unless_its_node_is_a_home():
    sites = hosts(8)
    chosen = holders_for_task(on_sites(sites), sites, ["n1.0"], is_home=False)
    assert all(first == pair[0] for first, pair in chosen)
    assert statistics.mean("n1.0" in pair for _, pair in chosen) < 0.4


@pytest.mark.slow
@pytest.mark.parametrize(("sites", "domain"), [(hosts(2, 3), "host"), (hosts(6, 2, 2), "zone")])
def test_copies_of_a_piece_are_on_different_hosts_and_zones(sites, domain):
    domain_of = {site.node: getattr(site, domain) for site in sites}
    for _, pair in holders_for_task(on_sites(sites), sites, ["n1.0", "n1.1"]):
        assert domain_of[pair[0]] != domain_of[pair[1]]


@pytest.mark.slow
def test_node_that_the_master_has_not_described_attracts_no_pieces():
    sites = hosts(1, 4)
    chosen = holders_for_task(on_sites(sites), sites[:3], [], is_home=False)
    assert all(first == pair[0] for first, pair in chosen)


@pytest.mark.slow
def test_map_task_stores_no_piece_on_a_node_that_is_down():
    sites = hosts(8)
    chosen = holders_for_task(on_sites(sites), sites, ["n1.0"], down=["n2.0", "n3.0"])
    assert {"n2.0", "n3.0"}.isdisjoint(node for _, pair in chosen for node in pair)


@pytest.mark.parametrize("salt", [0, 1, MAX_CANDIDATES - 1])
@pytest.mark.parametrize("reducer", [0, REDUCERS_LIMIT - 1])
def test_salted_store_key_is_recognised_as_a_shuffle_block_key(reducer, salt):
    key = store_keys.block("wc-1a2b.1", reducer, 17, 2, 0, 3, salt)
    assert store_keys.block_name(key) == ("wc-1a2b.1:17:2", reducer, 0, 3)
    assert key.startswith(store_keys.pieces_of_subjob("wc-1a2b.1"))
    assert key.startswith(store_keys.written_by_tasks("wc-1a2b"))
    assert key.startswith(own_keys.OF_SERVERS)
    assert own_keys.is_transient(key)
