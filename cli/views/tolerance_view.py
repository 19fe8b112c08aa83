"""Describes which failures a cluster survives, for `status`, `plan` and the dashboard."""

from collections.abc import Iterable, Iterator
from typing import Any

from dynamo.config import ClusterConfig
from dynamo.net import layout
from dynamo.protocol.messages import GetRingReply
from dynamo.values import moves, tolerance
from dynamo.values.domains import Site
from dynamo.values.ring import Ring


def describe(reply: GetRingReply, config: ClusterConfig, is_changing: bool) -> dict[str, Any]:
    """Return a sentence on the current ring's fault tolerance, and warnings on how to improve it.

    Hosts and zones come from cluster.ini, because it says where the nodes are now.
    """
    ring = reply.ring
    sites = layout.sites(config, {node: reply.addresses.get(node, node) for node in ring.members})
    can_advise = not (is_changing or config.is_from_key)
    return {
        "tolerance": sentence(ring, reply.r, reply.w, sites, config),
        "warnings": list(_warnings(ring, sites, config)) if can_advise else [],
    }


def sentence(ring: Ring, r: int, w: int, sites: Iterable[Site], config: ClusterConfig) -> str:
    return tolerance.sentence(ring.preference_lists, r, w, sites, layout.master_sites(config))


def _warnings(ring: Ring, sites: tuple[Site, ...], config: ClusterConfig) -> Iterator[str]:
    if crowding := moves.crowding(ring, sites):
        yield f"{crowding}; `dynamo plan` shows the repair"
    wanted = layout.replicas(config, ring.n, ring.members)
    if wanted != ring.n:
        why = "cluster.ini says" if "replicas" in config.given else "its nodes allow"
        yield f"replicas is {ring.n} in the cluster, but {why} {wanted}; see `dynamo plan`"
