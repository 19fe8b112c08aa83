"""Imitates all nodes of a large cluster in one process, to answer the dashboard's requests.

    python -m benchmarks.programs.model_nodes CLUSTER_INI REAL_NODE

The nodes' status and ring come from a paused simulation. Their metrics are copied from the node at
the address REAL_NODE.
"""

import math
import sys
import time
from typing import Any

import gevent

from dynamo.config import load
from dynamo.net import wire
from dynamo.net.transport.probe import statuses_of
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import shared
from dynamo.protocol.messages import (
    ClusterReply,
    Envelope,
    GetCluster,
    GetRing,
    GetRingReply,
    Message,
)
from dynamo.protocol.settings import Settings
from dynamo.simulation.large_cluster import LargeCluster
from dynamo.simulation.world import Machine
from dynamo.system.open_files import allow_many_files
from dynamo.values.cluster import ClusterState, Member

PARTITIONS = 1024
CALL_BYTES = 1 << 20
CLOCKS_S = 1000.0
"""The maximum difference between the clocks of simulated machines."""
LAST_HOUR = [[600, 400, 5 + math.sin(number)] for number in range(360)]
SETTINGS = Settings()


class ModelNode:
    """The RPC interface of one model node. zerorpc publishes its public methods."""

    def __init__(self, machine: Machine, cluster: ClusterState, metrics: dict[str, Any]) -> None:
        assert machine.node
        self._name, self._cluster = machine.name, cluster
        self._status = {**metrics, **machine.node.status(2 * CLOCKS_S, time.time())}

    def status(self) -> dict[str, Any]:
        return self._status

    def last_hour(self) -> list[list[float]]:
        return LAST_HOUR

    def exchange(self, frame: bytes) -> bytearray:
        asked = wire.decode(frame)
        replies = [
            Envelope(self._name, asked.address, self._reply(envelope.message))
            for envelope in asked.envelopes
        ]
        return wire.encode(wire.Frame(self._name, 0, replies))

    def _reply(self, request: Message) -> Message:
        if isinstance(request, GetCluster):
            return ClusterReply(request.id, self._cluster)
        assert isinstance(request, GetRing), f"a model node can't answer {request}"
        ring, known = self._cluster.ring_state, self._cluster.members
        return GetRingReply(
            request.id,
            owners=ring.owners,
            epoch=ring.ring_version.epoch,
            addresses={name: member.address for name, member in known.items()},
            n=ring.n,
            r=SETTINGS.r,
            w=SETTINGS.w,
            timeout_s=SETTINGS.timeout_s,
            lists=ring.lists,
        )


def main(config_path: str, real_node: str) -> None:
    addresses = load(config_path).node_addresses
    simulated = LargeCluster(len(addresses), PARTITIONS)
    simulated.until(simulated.agrees)
    known = {name: Member(address) for name, address in addresses.items()}
    cluster = simulated.world.cluster._replace(members=known)
    metrics = statuses_of([real_node], 10.0, shared())[real_node]
    allow_many_files()
    servers = []
    for machine in simulated.members:
        server = Server(ModelNode(machine, cluster, metrics), CALL_BYTES)
        server.listen(addresses[machine.name])
        servers.append(gevent.spawn(server.run))
    print("ready", flush=True)
    gevent.joinall(servers, raise_error=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
