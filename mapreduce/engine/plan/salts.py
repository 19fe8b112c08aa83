"""Spreads the reducers of a subjob evenly over the nodes of the store.

A piece is stored on the first two owners of its key, its *holders*. By chance, some nodes would
serve several reducers and others none. So the key contains a *salt*: a small number that is chosen
to move the key to the nodes with the fewest reducers so far. The reducer prefers the first holder.

A map task may choose other salts. They keep that holder, and put the second copy on the task's own
host. Then a piece crosses the network only once.

Each piece records the salt with which it was written. So a new leader or a later run may choose
other salts, and still finds all pieces.
"""

import functools
import itertools
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping

from dynamo.store import Store, neighbourhood, partition_owners
from mapreduce.engine.plan import home_nodes, store_keys
from mapreduce.engine.plan.specs import NodeSite
from mapreduce.engine.shuffle.pieces import PIECE_COPIES

MAX_CANDIDATES = 64
"""The number of salts that the master tries for one reducer."""
MAX_SALTS = 256
"""A salt is one byte."""
MAX_LOOKUPS = 32_768
"""Limits the time to plan a subjob. With many reducers, a few candidates for each are enough."""

_latest_salts: dict[object, bytes] = {}
"""The last result of `salts_of_task`, because the next task of a process usually needs the same."""


def holders(store: Store, subjob: str, reducer: int, salt: int) -> tuple[str, ...]:
    """Return the nodes that store a reducer's pieces with this salt."""
    return store.locate(store_keys.reducer_key(subjob, reducer, salt))[:PIECE_COPIES]


def choose_salts(store: Store, subjob: str, reducers: int) -> bytes:
    """Return a salt for each reducer."""
    if reducers <= 1:
        return bytes(reducers)
    weights = _weights(store)
    # A node's load is its number of reducers, divided by its weight. It starts at half a reducer,
    # so that large nodes are chosen first. First and second holders are counted separately.
    start = {node: 0.5 / weight for node, weight in weights.items()}
    loads = [defaultdict(float, start) for _ in range(PIECE_COPIES)]
    salts = bytearray()
    for reducer in range(reducers):
        lowest = [min(by_node.values(), default=0) for by_node in loads]
        candidates = []
        for salt in range(min(MAX_CANDIDATES, MAX_LOOKUPS // reducers)):
            nodes = holders(store, subjob, reducer, salt)
            node_loads = [by_node[node] for by_node, node in zip(loads, nodes)]
            candidates.append((node_loads, salt, nodes))
            if node_loads == lowest[: len(nodes)]:  # no other salt can be better
                break
        _, salt, nodes = min(candidates)
        salts.append(salt)
        for by_node, node in zip(loads, nodes):
            by_node[node] += 1 / weights.get(node, 1)  # the node may have joined just now
    return bytes(salts)


def salts_of_task(
    store: Store, subjob: str, planned: bytes, sites: Mapping[str, NodeSite]
) -> bytes:
    """Return the salts for a map task on this host, given the salts that the master has planned."""
    if not planned:
        return planned
    homes = home_nodes.near(store, sites)
    down = neighbourhood(store).down
    pairs = {owners[:PIECE_COPIES] for owners in partition_owners(store)}
    # A node that has joined since the master described the sites must not seem to be far away.
    known = sites if all(node in sites for pair in pairs for node in pair) else {}
    flaws = {pair: _flaws(pair, known, down) for pair in pairs}
    question = subjob, planned, homes, frozenset(flaws.items())
    if question not in _latest_salts:
        _latest_salts.clear()
        _latest_salts[question] = _search(store, subjob, planned, homes, flaws)
    return _latest_salts[question]


def _search(
    store: Store,
    subjob: str,
    planned: bytes,
    homes: frozenset[str],
    flaws: Mapping[tuple[str, ...], tuple[bool, ...]],
) -> bytes:
    """Replace each salt by the first that has the best holders among all pairs in `flaws`."""

    def rank(pair: tuple[str, ...], reducer_nodes: tuple[str, ...]) -> tuple[object, ...]:
        misses_reducer = set(reducer_nodes).isdisjoint(pair)
        # A pair is unknown if the ring has changed just now.
        return flaws.get(pair, (True,)), misses_reducer, homes.isdisjoint(pair)

    best_rank = functools.cache(lambda nodes: min(rank(pair, nodes) for pair in flaws))

    def best_salt(reducer: int, planned_salt: int) -> int:
        nodes = holders(store, subjob, reducer, planned_salt)[:1]
        ranks: dict[int, tuple[object, ...]] = {}
        for salt in (planned_salt, *range(MAX_SALTS)):
            ranks[salt] = rank(holders(store, subjob, reducer, salt), nodes)
            if ranks[salt] <= best_rank(nodes):
                break
        return min(ranks, key=ranks.__getitem__)

    return bytes(itertools.starmap(best_salt, enumerate(planned)))


def _flaws(
    pair: Collection[str], sites: Mapping[str, NodeSite], down: frozenset[str]
) -> tuple[bool, ...]:
    """Return whether a holder is down, whether both share a host, and whether they share a zone."""
    known = [sites[node] for node in pair if node in sites]
    shares_host = len({site.host for site in known}) < len(known)
    shares_zone = len({site.zone for site in known}) < len(known)
    return not down.isdisjoint(pair), shares_host, shares_zone


def _weights(store: Store) -> dict[str, int]:
    """Return each node's share of the ring, so that a small disk receives fewer pieces.

    Shares that differ only because the partitions don't divide evenly are made equal.
    """
    owners = partition_owners(store)
    partitions = Counter(node for nodes in owners for node in nodes)
    spread = max(partitions.values(), default=0) - min(partitions.values(), default=0)
    replicas = len(owners[0])
    return dict.fromkeys(partitions, 1) if spread <= replicas else partitions
