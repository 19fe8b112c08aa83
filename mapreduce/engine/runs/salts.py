"""Spreads the reducers of a subjob evenly over the nodes of the store.

All pieces for one reducer are stored where its key hashes to. By chance, some nodes would serve
several reducers and others none. So the key contains a *salt*: a small number that is chosen to
move the key to the nodes with the fewest reducers so far.

Each piece records the salt with which it was written. So a new leader or a later run may choose
other salts, and still finds all pieces.
"""

from collections import Counter, defaultdict

from dynamo.store import Store, partition_owners
from mapreduce.engine.plan import store_keys

MAX_CANDIDATES = 64
"""The number of salts that are tried for one reducer."""
MAX_LOOKUPS = 32_768
"""Limits the time to plan a subjob. With many reducers, a few candidates for each are enough."""


def choose_salts(store: Store, subjob: str, reducers: int) -> bytes:
    """Return a salt for each reducer."""
    if reducers <= 1:
        return bytes(reducers)
    weights = _weights(store)
    # A node's load is its number of reducers, divided by its weight. It starts at half a reducer,
    # so that large nodes are chosen first.
    loads = defaultdict(float, {node: 0.5 / weight for node, weight in weights.items()})
    salts = bytearray()
    for reducer in range(reducers):
        lowest = sorted(loads.values())
        candidates = []
        for salt in range(min(MAX_CANDIDATES, MAX_LOOKUPS // reducers)):
            nodes = store.locate(store_keys.reducer_key(subjob, reducer, salt))
            node_loads = sorted([loads[node] for node in nodes])
            candidates.append((node_loads[::-1], salt, nodes))  # the busiest replica decides
            if node_loads == lowest[: len(nodes)]:  # no other salt can be better
                break
        _, salt, nodes = min(candidates)
        salts.append(salt)
        for node in nodes:
            loads[node] += 1 / weights.get(node, 1)  # the node may have joined just now
    return bytes(salts)


def _weights(store: Store) -> dict[str, int]:
    """Return each node's share of the ring, so that a small disk receives fewer pieces.

    Shares that differ only because the partitions don't divide evenly are made equal.
    """
    owners = partition_owners(store)
    partitions = Counter(node for nodes in owners for node in nodes)
    spread = max(partitions.values(), default=0) - min(partitions.values(), default=0)
    replicas = len(owners[0])
    return dict.fromkeys(partitions, 1) if spread <= replicas else partitions
