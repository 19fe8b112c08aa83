"""Translates cluster.ini into the ring's settings: failure domains, replicas and quorums."""

from collections.abc import Collection, Mapping

from dynamo.config import ClusterConfig
from dynamo.config.loading import REPLICAS
from dynamo.values.cluster import ClusterState, initial_state, site_at
from dynamo.values.domains import Site


def first_state(config: ClusterConfig) -> ClusterState:
    """Return the initial state of a new cluster with the nodes in cluster.ini."""
    addresses = config.node_addresses
    return initial_state(addresses, config.partitions, config.replicas, sites(config, addresses))


def sites(config: ClusterConfig, addresses: Mapping[str, str]) -> tuple[Site, ...]:
    """Return the host, zone and capacity of each node in `addresses`, sorted by name.

    A node that is not in cluster.ini has defaults derived from its address.
    """
    known = {n.name: Site(n.name, n.host, n.zone, n.capacity) for n in config.nodes}
    return tuple(known.get(name) or site_at(name, at) for name, at in sorted(addresses.items()))


def master_sites(config: ClusterConfig) -> list[Site]:
    return [Site(master.name, master.host, master.zone) for master in config.masters]


def replicas(config: ClusterConfig, present: int, members: Collection[str]) -> int:
    """Return the desired number of replicas for a cluster that currently has `present`.

    Unless cluster.ini sets it, the number grows with the members up to the default, and never
    shrinks.
    """
    if "replicas" in config.given:
        return config.replicas
    return max(present, min(REPLICAS, len(members)))


def quorums(config: ClusterConfig) -> tuple[int, int]:
    """Return R and W. A quorum that cluster.ini does not set is 0, which means a majority."""
    return (
        config.read_quorum if "read_quorum" in config.given else 0,
        config.write_quorum if "write_quorum" in config.given else 0,
    )
