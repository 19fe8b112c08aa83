"""Salts spread reducers evenly over real rings, at a bounded cost."""

import functools
import statistics
from collections import Counter

import pytest

from dynamo import own_keys
from dynamo.values.ring import Ring, claim
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.options import REDUCERS_LIMIT
from mapreduce.engine.runs.salts import MAX_CANDIDATES, MAX_LOOKUPS, choose_salts


def locator(nodes: int, copies: int):
    ring = Ring(claim([f"n{number}" for number in range(nodes)], partitions=64, n=copies))
    return functools.partial(ring.preference_list, n=copies)


@pytest.mark.parametrize(
    ("nodes", "copies", "reducers"),
    [(8, 1, 8), (8, 1, 64), (5, 3, 8), (10, 3, 16), (10, 3, 64), (30, 3, 64)],
)
def test_the_busiest_node_serves_little_more_than_the_mean(nodes, copies, reducers):
    locate = locator(nodes, copies)

    def highest_load(subjob: str) -> int:
        salts = enumerate(choose_salts(locate, subjob, reducers))
        keys = (store_keys.block(subjob, reducer, 0, 1, 0, 0, salt) for reducer, salt in salts)
        return max(Counter(node for key in keys for node in locate(key)).values())

    median = statistics.median(highest_load(f"sort-{number}.1") for number in range(5))
    assert median <= 1.1 * reducers * copies / nodes


@pytest.mark.parametrize(
    ("nodes", "reducers", "max_lookups"),
    [(10, 0, 0), (10, 1, 1), (3, 8, MAX_CANDIDATES + 7), (30, 1024, MAX_LOOKUPS)],
)
def test_the_search_is_short(nodes, reducers, max_lookups):
    locate = functools.cache(locator(nodes, 3))
    assert len(choose_salts(locate, "sort.1", reducers)) == reducers
    assert locate.cache_info().misses <= max_lookups


@pytest.mark.parametrize("salt", [0, 1, MAX_CANDIDATES - 1])
@pytest.mark.parametrize("reducer", [0, REDUCERS_LIMIT - 1])
def test_a_salted_key_is_recognised_as_a_block(reducer, salt):
    key = store_keys.block("wc-1a2b.1", reducer, 17, 2, 0, 3, salt)
    assert store_keys.block_name(key) == ("wc-1a2b.1:17:2", reducer, 0, 3)
    assert key.startswith(store_keys.pieces_of_subjob("wc-1a2b.1"))
    assert key.startswith(store_keys.written_by_tasks("wc-1a2b"))
    assert key.startswith(own_keys.OF_SERVERS)
    assert own_keys.is_transient(key)
