"""Spreads the reducers of a subjob evenly over the nodes of the store.

All pieces for one reducer are stored where its key hashes to. By chance, some nodes would serve
several reducers and others none. So the key contains a *salt*: a small number that is chosen to
move the key to the nodes with the fewest reducers so far.

Each piece records the salt with which it was written. So a new leader or a later run may choose
other salts, and still finds all pieces.
"""

from collections.abc import Callable, Sequence

from mapreduce.engine.plan import store_keys

MAX_CANDIDATES = 64
"""The number of salts that are tried for one reducer."""
MAX_LOOKUPS = 32_768
"""Limits the time to plan a subjob. With many reducers, a few candidates for each are enough."""


def choose_salts(locate: Callable[[str], Sequence[str]], subjob: str, reducers: int) -> bytes:
    """Return a salt for each reducer. `locate` returns the nodes that store a key."""
    candidates = range(min(MAX_CANDIDATES, MAX_LOOKUPS // max(1, reducers)))
    loads: dict[str, int] = {}  # the number of reducers on each node that has been seen
    salts = bytearray()
    expects_unseen_nodes = True
    for reducer in range(reducers):
        lowest = [] if expects_unseen_nodes else sorted(loads.values())
        tried = []
        for salt in candidates:
            nodes = locate(store_keys.reducer_key(subjob, reducer, salt))
            cost = sorted([loads.setdefault(node, 0) for node in nodes], reverse=True)
            tried.append((cost, salt, nodes))
            if sum(cost) <= sum(lowest[: len(cost)]):
                break  # no other nodes can have fewer reducers
        else:
            expects_unseen_nodes = False
        _, salt, nodes = min(tried)
        salts.append(salt)
        for node in nodes:
            loads[node] += 1
    return bytes(salts)
