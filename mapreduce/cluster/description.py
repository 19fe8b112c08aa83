"""The cluster settings that a master sends to a worker that joins without a cluster.ini."""

import msgspec

from dynamo import release
from dynamo.config import ClusterConfig


class Description(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to the master's call `describe`. The dicts map server names to "host:port"."""

    protocol: int
    """The number of the worker protocol."""
    version: str
    name: str
    timeout_s: float
    nodes: dict[str, str]
    masters: dict[str, str]
    elections: dict[str, str]
    sandboxed: bool
    """True if all workers of cluster.ini run their tasks in a sandbox."""


def describe(config: ClusterConfig) -> Description:
    return Description(
        protocol=release.PROTOCOLS["worker"],
        version=release.VERSION,
        name=config.name,
        timeout_s=config.timeout_s,
        nodes=config.node_addresses,
        masters=config.master_addresses,
        elections={master.name: master.election for master in config.masters if master.election},
        sandboxed={worker.limits.sandbox for worker in config.workers} == {"bwrap"},
    )
