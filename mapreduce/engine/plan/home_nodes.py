"""Decides which nodes are *homes*: nodes that store a copy of all that their host's tasks write.

That copy need not cross the network. But a home receives data in proportion to its host's work
instead of its share of the ring. So a node is a home only if its host's share of the slots is not
much larger than its share of the ring, and if the node has free space.
"""

from collections import Counter
from collections.abc import Mapping

from dynamo.store import Store, neighbourhood, partition_owners, short_of_space
from mapreduce.engine.plan.specs import NodeSite
from mapreduce.engine.scheduling.events import Geography

MAX_EXCESS = 1.5
"""How many times its share of the ring a host's share of the slots may be.

Only one of a file's copies follows the task, so the host's data grows by much less.
"""


def ring_shares(store: Store) -> dict[str, float]:
    """Return each node's share of all copies. It is 0 for a node that is short of space."""
    copies = Counter(node for owners in partition_owners(store) for node in owners)
    short = short_of_space(store)
    return {node: 0 if node in short else copies[node] / copies.total() for node in copies}


def sites(shares: Mapping[str, float], geography: Geography) -> dict[str, NodeSite]:
    """Describe each node, given the result of `ring_shares`.

    >>> geography = Geography({"a": "big", "b": "small"}, {}, Counter(big=4, small=4))
    >>> [site.is_home for site in sites({"a": 0.75, "b": 0.25}, geography).values()]
    [True, False]
    """
    hosts = {node: geography.hosts.get(node, "") for node in shares}
    slots = geography.slots
    by_host = dict.fromkeys(hosts.values(), 0.0)
    for node, share in shares.items():
        by_host[hosts[node]] += share
    all_have_workers = all(host and slots[host] for host in by_host)
    # A node that has just joined would seem to be far from all others, and attract all pieces.
    domains = geography.domains if geography.domains.keys() >= shares.keys() else {}

    def site(node: str, host: str) -> NodeSite:
        is_even = slots[host] <= MAX_EXCESS * by_host[host] * slots.total()
        is_home = all_have_workers and shares[node] > 0 and is_even
        return NodeSite(*domains.get(node, ("", "")), is_home)

    return {node: site(node, host) for node, host in hosts.items()}


def near(store: Store, node_sites: Mapping[str, NodeSite]) -> frozenset[str]:
    """Return the homes on this task's host that are up."""
    nodes = neighbourhood(store).near & node_sites.keys() if node_sites else ()
    return frozenset(node for node in nodes if node_sites[node].is_home)
