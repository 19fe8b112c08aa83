"""What cluster.ini says about the placement of data, in the terms of the ring."""

from collections.abc import Collection, Mapping

from dynamo.config import ClusterConfig
from dynamo.config.loading import REPLICAS
from dynamo.values.cluster import ClusterState, initial_state, site_at
from dynamo.values.domains import Site


def first_state(config: ClusterConfig) -> ClusterState:
    """The state of a new cluster with the nodes of the file."""
    addresses = config.node_addresses
    return initial_state(addresses, config.partitions, config.replicas, sites(config, addresses))


def sites(config: ClusterConfig, addresses: Mapping[str, str]) -> tuple[Site, ...]:
    """The sites of the nodes at `addresses`, by name; also of those that the file lacks."""
    known = {n.name: Site(n.name, n.host, n.zone, n.capacity) for n in config.nodes}
    return tuple(known.get(name) or site_at(name, at) for name, at in sorted(addresses.items()))


def master_sites(config: ClusterConfig) -> list[Site]:
    return [Site(master.name, master.host, master.zone) for master in config.masters]


def replicas(config: ClusterConfig, present: int, members: Collection[str]) -> int:
    """The number of replicas for a cluster that has `present` ones. If the file names none, it
    grows with the members up to the default, and never shrinks."""
    if "replicas" in config.given:
        return config.replicas
    return max(present, min(REPLICAS, len(members)))


def quorums(config: ClusterConfig) -> tuple[int, int]:
    """R and W; 0 for one that the file does not name, which is a majority of the replicas."""
    return (
        config.read_quorum if "read_quorum" in config.given else 0,
        config.write_quorum if "write_quorum" in config.given else 0,
    )
