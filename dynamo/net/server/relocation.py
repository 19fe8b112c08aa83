"""Distinguishes a moved node from a copied node, and turns copies into a separate cluster.

A node reads its cluster's id and the members' addresses from its disk, so a node on a copy of
that disk would call the original cluster and be accepted. Both a moved and a copied node have
a new address. But a moved node's cluster.ini still lists another member at its stored
address, and the node no longer runs at its old address.

The node of a single-node cluster has no other members to call, so it starts even at a new address.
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

    The only node of a cluster may always move, and its new address is stored here. Raises
    `ReadOnly` if the disk rejects that write.
    """
    stored = load(WriteBatch(disk))
    node = config.node(name)
    if stored is None or name in _unmoved_members(config, stored):
        return
    if stored.members.keys() == {name}:
        # A lone node can't disturb another cluster. Store its new address now, because with a
        # full disk it would otherwise keep sending its clients to the old address.
        moved = stored.members[name]._replace(address=node.address)
        _save(disk, stored._replace(members={name: moved}))
        return
    if not _unmoved_members(config, stored):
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
    """Write the addresses of `config` and a new cluster id to the disk of a stopped node.

    Returns False if the disk already has these addresses. Raises `DynamoError`, without
    changing anything, if the node can't be detached.
    """
    folder = config.node(name).data
    if engine := engine_of(folder):
        with closing(disk_class(engine)(folder, strict=True)) as disk:
            if stored := load(WriteBatch(disk)):
                if len(_unmoved_members(config, stored)) == len(stored.members):
                    return False
                _save(disk, _detached(config, stored))
                return True
    raise RequestError(f"{folder} has no data of a cluster: there is nothing to detach")


def _detached(config: ClusterConfig, stored: ClusterState) -> ClusterState:
    """Return the cluster state with the addresses of `config` and a new cluster id.

    All nodes compute the same id from the same cluster.ini.
    """
    addresses = config.node_addresses
    if same := _unmoved_members(config, stored):
        raise ConfigError(
            f"{config.path} has the old address of {', '.join(same)}: in a copy, all nodes need "
            "new addresses. A node that only moves needs no `dynamo detach`"
        )
    if missing := sorted(stored.members.keys() - addresses.keys()):
        raise ConfigError(
            f"{config.path} has no address for {', '.join(missing)}: add a section [node NAME] for "
            "each member, also for those that you will not start"
        )
    if not stored.ring_state.ring_version.epoch:  # the nodes have never reached each other
        return first_state(config)
    origin = repr((stored.ring_state.cluster_id, sorted(addresses.items())))
    cluster_id = hashlib.blake2b(origin.encode(), digest_size=8).hexdigest()
    return stored._replace(
        # Drop the staged changes, because a staged join refers to a node of the original cluster.
        ring_state=stored.ring_state._replace(cluster_id=cluster_id, staged=()),
        members={who: old._replace(address=addresses[who]) for who, old in stored.members.items()},
    )


def _save(disk: Disk, state: ClusterState) -> None:
    disk.commit([Write(CLUSTER, record.seal(msgspec.msgpack.encode(state)))], sync=True)


def _unmoved_members(config: ClusterConfig, stored: ClusterState) -> list[str]:
    """Return the members that have the same address in cluster.ini as on the disk."""
    addresses = config.node_addresses
    return [who for who, member in stored.members.items() if addresses.get(who) == member.address]
