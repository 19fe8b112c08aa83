"""Identifies a node's disk by the node's name and by a random id.

The name prevents another node from starting on the disk. That node would find few of its
partitions there, and would report their keys as missing.

A cluster that is rebuilt from the same cluster.ini has the same cluster id
(`dynamo.net.identity`), but new disk ids. So a backup uses the disk ids to tell whether it
continues an earlier backup.
"""

import secrets
import socket
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from dynamo.disk import record
from dynamo.disk.contract import CLUSTER, DISK_ID, NODE_NAME, Disk, Write
from dynamo.errors import ConfigError, CorruptData, ReadOnly


class DiskIdentity(NamedTuple):
    id: str
    """A random id created with the database, or "" if the database predates disk ids."""
    volume: str
    """The host and device of the disk. Nodes with the same volume share their free space."""


def identify(disk: Disk, folder: Path) -> DiskIdentity:
    """Return the identity of `disk`, assigning an id if the disk is new.

    Call this before the node's first write, after which the disk no longer looks new.
    """
    return DiskIdentity(_id_of(disk), f"{socket.gethostname()}:{folder.stat().st_dev}")


def claim(disk: Disk, folder: Path, name: str) -> None:
    """Record on an unclaimed disk that it belongs to the node `name`.

    Raises `ConfigError` if the disk belongs to another node.
    """
    with suppress(CorruptData):
        if stored := disk.get(NODE_NAME):
            owner = bytes(record.unseal(stored)).decode()
            if owner == name:
                return
            raise ConfigError(
                f"node {name} does not start: {folder} has the data of node {owner}. If disks are "
                f"mounted in each other's place, put them back. A new node needs an empty folder"
            )
    with suppress(ReadOnly):  # the next start tries again to store the name
        disk.commit([Write(NODE_NAME, record.seal(name.encode()))], sync=True, use_reserve=True)


def _id_of(disk: Disk) -> str:
    # Replacing a corrupt id is safe: at worst, old backups are kept instead of being dropped.
    with suppress(CorruptData):
        if stored := disk.get(DISK_ID):
            return bytes(record.unseal(stored)).decode()
        if disk.get(CLUSTER):
            return ""
    new = secrets.token_hex(8)
    with suppress(ReadOnly):
        disk.commit([Write(DISK_ID, record.seal(new.encode()))], sync=True, use_reserve=True)
    return new
