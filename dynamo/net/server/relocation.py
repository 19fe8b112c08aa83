"""Tells a node that has moved from a copy of a node, and makes a copy a cluster of its own.

A node reads the id of its cluster and the members' addresses from its disk, so a copy of that disk
would call the original cluster and be accepted. Both a moved node and a copy have a new address.
But the cluster.ini of a moved node still leads to another member, and its old address is vacant.
"""

import hashlib
from contextlib import closing

import msgspec

from dynamo.config import ClusterConfig
from dynamo.disk import record
from dynamo.disk.contract import CLUSTER, Disk, Write
from dynamo.disk.engines import disk_class, engine_of
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import ConfigError, RequestError
from dynamo.net.layout import first_state
from dynamo.net.transport.link import SILENCE_S
from dynamo.net.transport.probe import statuses_of
from dynamo.net.transport.sockets import shared
from dynamo.protocol.cluster.gossip import load
from dynamo.values.cluster import ClusterState


def check_address(config: ClusterConfig, name: str, disk: Disk) -> None:
    """Raise `ConfigError` if the node `name` must not start on `disk`.

    The only node of a cluster may always move; raises `ReadOnly` if it can't store its new address.
    """
    stored = load(WriteBatch(disk))
    node = config.node(name)
    if stored is None or name in _in_place(config, stored):
        return
    if stored.members.keys() == {name}:
        # It calls nobody. But on a full disk it would send its clients to the stored address.
        moved = stored.members[name]._replace(address=node.address)
        _save(disk, stored._replace(members={name: moved}))
        return
    if not _in_place(config, stored):
        members = ", ".join(f"{who} at {member.address}" for who, member in stored.members.items())
        raise ConfigError(
            f"node {name} does not start: {node.data} is from a cluster with {members}, and "
            f"{config.path} has none of them there. If this is a copy, or if all nodes have moved, "
            f"run `dynamo detach {name}`, and the same for each other node. If only {name} has "
            "moved, write the present addresses of the others into the file"
        )
    if own := stored.members.get(name):
        status = statuses_of([own.address], SILENCE_S, shared())[own.address]
        if isinstance(status, dict) and status["name"] == name:
            raise ConfigError(
                f"node {name} does not start: {node.data} is a copy of the node that runs at "
                f"{own.address}. To move that node, stop it first. To run a copy of the cluster, "
                f"give all nodes new addresses in {config.path}, and run `dynamo detach` for each"
            )


def detach(config: ClusterConfig, name: str) -> bool:
    """Give the stopped node `name` the addresses of `config`, and a new cluster id. False if it has
    these addresses already. Raises `DynamoError`, and changes nothing, if that is not possible."""
    folder = config.node(name).data
    if engine := engine_of(folder):
        with closing(disk_class(engine)(folder, strict=True)) as disk:
            if stored := load(WriteBatch(disk)):
                if len(_in_place(config, stored)) == len(stored.members):
                    return False
                _save(disk, _detached(config, stored))
                return True
    raise RequestError(f"{folder} has no data of a cluster: there is nothing to detach")


def _detached(config: ClusterConfig, stored: ClusterState) -> ClusterState:
    """The state of the new cluster. Each node computes the same id from the same cluster.ini."""
    addresses = config.node_addresses
    if same := _in_place(config, stored):
        raise ConfigError(
            f"{config.path} has the old address of {', '.join(same)}: in a copy, all nodes need "
            "new addresses. A node that only moves needs no `dynamo detach`"
        )
    if missing := sorted(stored.members.keys() - addresses.keys()):
        raise ConfigError(
            f"{config.path} has no address for {', '.join(missing)}: add a section [node NAME] for "
            "each member, also for those that you will not start"
        )
    if not stored.ring_state.ring_version.epoch:  # its nodes have never met
        return first_state(config)
    origin = repr((stored.ring_state.cluster_id, sorted(addresses.items())))
    cluster_id = hashlib.blake2b(origin.encode(), digest_size=8).hexdigest()
    return stored._replace(
        # A planned join has the address of a node of the original.
        ring_state=stored.ring_state._replace(cluster_id=cluster_id, staged=()),
        members={who: old._replace(address=addresses[who]) for who, old in stored.members.items()},
    )


def _save(disk: Disk, state: ClusterState) -> None:
    disk.commit([Write(CLUSTER, record.seal(msgspec.msgpack.encode(state)))], sync=True)


def _in_place(config: ClusterConfig, stored: ClusterState) -> list[str]:
    """The members that have the same address in cluster.ini as on the disk."""
    addresses = config.node_addresses
    return [who for who, member in stored.members.items() if addresses.get(who) == member.address]
