"""Tests that salts spread reducers' pieces evenly over the store's nodes, at a bounded cost."""

import statistics
from collections import Counter

import pytest

from dynamo import own_keys
from dynamo.store import MemoryStore
from dynamo.values.ring import Ring, claim
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.options import REDUCERS_LIMIT
from mapreduce.engine.runs.salts import MAX_CANDIDATES, MAX_LOOKUPS, choose_salts


class StoreWithRing(MemoryStore):
    def __init__(self, ring: Ring) -> None:
        super().__init__()
        self.ring = ring
        self.lookups = 0

    def locate(self, key):
        self.lookups += 1
        return self.ring.preference_list(key, self.ring.n)

    def _partition_owners(self):
        return self.ring.preference_lists


def equal_nodes(count: int, copies: int) -> StoreWithRing:
    names = [f"n{number}" for number in range(count)]
    return StoreWithRing(Ring(claim(names, partitions=64, n=copies), n=copies))


def loads(store: StoreWithRing, subjob: str, reducers: int) -> Counter[str]:
    salts = enumerate(choose_salts(store, subjob, reducers))
    keys = (store_keys.block(subjob, reducer, 0, 1, 0, 0, salt) for reducer, salt in salts)
    return Counter(node for key in keys for node in store.locate(key))


@pytest.mark.parametrize(
    ("nodes", "copies", "reducers"),
    [(8, 1, 8), (8, 1, 64), (5, 3, 8), (10, 3, 16), (10, 3, 64), (30, 3, 64)],
)
def test_salts_keep_the_busiest_node_near_the_mean_load(nodes, copies, reducers):
    store = equal_nodes(nodes, copies)
    highest = [max(loads(store, f"sort-{job}.1", reducers).values()) for job in range(5)]
    assert statistics.median(highest) <= 1.1 * reducers * copies / nodes


def test_salts_spread_reducers_in_proportion_to_node_capacity():
    store = StoreWithRing(Ring(("small", *3 * ["medium"], *4 * ["large"]) * 8, n=1))
    assert loads(store, "sort.1", 16) == {"small": 2, "medium": 6, "large": 8}


@pytest.mark.parametrize(
    ("nodes", "reducers", "max_lookups"),
    [(10, 0, 0), (10, 1, 0), (3, 8, 8), (30, 1024, MAX_LOOKUPS)],
)
def test_salt_search_makes_a_bounded_number_of_ring_lookups(nodes, reducers, max_lookups):
    store = equal_nodes(nodes, 3)
    assert len(choose_salts(store, "sort.1", reducers)) == reducers
    assert store.lookups <= max_lookups


@pytest.mark.parametrize("salt", [0, 1, MAX_CANDIDATES - 1])
@pytest.mark.parametrize("reducer", [0, REDUCERS_LIMIT - 1])
def test_salted_store_key_is_recognised_as_a_shuffle_block_key(reducer, salt):
    key = store_keys.block("wc-1a2b.1", reducer, 17, 2, 0, 3, salt)
    assert store_keys.block_name(key) == ("wc-1a2b.1:17:2", reducer, 0, 3)
    assert key.startswith(store_keys.pieces_of_subjob("wc-1a2b.1"))
    assert key.startswith(store_keys.written_by_tasks("wc-1a2b"))
    assert key.startswith(own_keys.OF_SERVERS)
    assert own_keys.is_transient(key)
