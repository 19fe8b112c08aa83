"""Rebalancing spreads replicas, respects capacities, and moves close to the fewest copies."""

import subprocess
import sys
from collections import Counter
from itertools import chain, combinations

import pytest
from hypothesis import given

from dynamo.values.claim import claim
from dynamo.values.domains import Site
from dynamo.values.rebalance import rebalance
from dynamo.values.ring import Ring
from tests.dynamo.values.strategies import N, clusters


def equal_sites(count):
    return [Site(f"n{number}", f"h{number}") for number in range(1, count + 1)]


def new_lists(sites, partitions, n):
    walks = Ring(claim([site.node for site in sites], partitions, n), n=n).preference_lists
    return rebalance(walks, sites, n)


def copies_per_node(lists):
    return Counter(chain.from_iterable(lists))


def moved(before, after):
    return sum(len(set(new) - set(old)) for old, new in zip(before, after))


def best_lists(sites, n):
    """Find by brute force the owner sets with the fewest nodes per zone, and then per host."""

    def crowding(chosen):
        return tuple(max(Counter(site[key] for site in chosen).values()) for key in (2, 1))

    every = list(combinations(sites, min(n, len(sites))))
    least = min(map(crowding, every))
    return [{site.node for site in chosen} for chosen in every if crowding(chosen) == least]


def fewest_moves(present, allowed, shares):
    """Return the fewest moves that give each node its share, by dynamic programming."""
    nodes = sorted(shares)
    costs = {tuple(shares[node] for node in nodes): 0}
    for old in present:
        following = {}
        for left, cost in costs.items():
            for chosen in allowed:
                rest = tuple(count - (node in chosen) for node, count in zip(nodes, left))
                if min(rest) >= 0:
                    total = cost + len(chosen - set(old))
                    following[rest] = min(total, following.get(rest, total))
        costs = following
    return min(costs.values())


@pytest.mark.slow
@given(clusters(), clusters(), N, N)
def test_replicas_are_spread_over_zones_and_hosts_as_far_as_possible(before, after, old_n, n):
    lists = rebalance(new_lists(before, 16, old_n), after, n)
    allowed = best_lists(after, n)
    assert all(set(nodes) in allowed and len(nodes) == len(allowed[0]) for nodes in lists)
    assert copies_per_node(lists).keys() == {site.node for site in after}


@pytest.mark.slow
@given(clusters(5), clusters(5), N, N)
def test_a_change_moves_at_most_one_copy_more_than_it_must(before, after, old_n, n):
    present = new_lists(before, 8, old_n)
    lists = rebalance(present, after, n)
    assert (
        moved(present, lists)
        <= fewest_moves(present, best_lists(after, n), copies_per_node(lists)) + 1
    )


@pytest.mark.slow
@given(clusters(5), N)
def test_rebalancing_maximizes_usable_space(sites, n):
    def fullness(counts):
        return max(count / site.capacity for count, site in zip(counts, sites))

    possible = {(0,) * len(sites)}
    for _ in range(8):
        possible = {
            tuple(count + (site.node in chosen) for count, site in zip(counts, sites))
            for chosen in best_lists(sites, n)
            for counts in possible
        }
    ours = copies_per_node(new_lists(sites, 8, n))
    least = min(fullness(counts) for counts in possible if all(counts))
    assert fullness([ours[site.node] for site in sites]) == least


@pytest.mark.slow
@given(clusters(), N)
def test_without_a_change_no_copy_moves(sites, n):
    lists = new_lists(sites, 32, n)
    assert moved(lists, rebalance(lists, sites[::-1], n)) == 0


@pytest.mark.parametrize("count", range(3, 16))
def test_only_the_share_of_a_joining_or_leaving_node_moves_among_equal_nodes(count):
    small = new_lists(equal_sites(count), 64, 3)
    large = rebalance(small, equal_sites(count + 1), 3)
    assert moved(small, large) == copies_per_node(large)[f"n{count + 1}"] == 192 // (count + 1)
    left = rebalance(large, equal_sites(count + 1)[1:], 3)
    assert moved(large, left) == copies_per_node(large)["n1"]
    for lists in (large, left):
        for counts in (copies_per_node(lists), Counter(nodes[0] for nodes in lists)):
            assert max(counts.values()) - min(counts.values()) <= 1


def test_shares_follow_capacity_until_a_host_has_every_partition():
    sites = [Site("a", "h1", "", 100), Site("b", "h2", "", 3), Site("c", "h3", "", 1)]
    assert copies_per_node(new_lists(sites, 64, 2)) == {"a": 64, "b": 48, "c": 16}


def test_the_first_two_replicas_are_in_different_zones():
    sites = [Site(f"n{number}", f"h{number}", "ab"[number % 2]) for number in range(6)]
    zones = {site.node: site.zone for site in sites}
    assert all(zones[one] != zones[two] for one, two, _ in new_lists(sites, 64, 3))


@pytest.mark.slow
def test_every_machine_computes_the_same_preference_lists():
    """The lists depend neither on the order of the sites nor on Python's hash seed."""
    program = (
        "from dynamo.values.rebalance import *\n"
        "sites = {Site(f'n{k}', f'h{k % 4}', capacity=1 + k % 3) for k in range(9)}\n"
        "print(rebalance((('n1', 'n5', 'gone'),) * 64, list(sites), 3))\n"
    )
    outputs = {
        subprocess.check_output(
            [sys.executable, "-c", program],
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": ":".join(sys.path)},
        )
        for seed in ("1", "2")
    }
    assert len(outputs) == 1


@pytest.mark.long
def test_a_thousand_nodes_share_4096_partitions():
    present = new_lists(equal_sites(999), 4096, 3)
    changed = rebalance(present, equal_sites(1000), 3)
    assert set(copies_per_node(changed).values()) == {12, 13}
    assert moved(present, changed) == 12
