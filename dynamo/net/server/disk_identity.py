"""What tells the disk of a node from others, for `status`.

A cluster that is built again from the same cluster.ini has the same id (`dynamo.net.identity`), but
other disks. So backups tell by the disks whether they continue an earlier one.
"""

import secrets
import socket
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from dynamo.disk import record
from dynamo.disk.contract import CLUSTER, DISK_ID, Disk, Write
from dynamo.errors import CorruptData, ReadOnly


class DiskIdentity(NamedTuple):
    id: str
    """Random, and as old as the database; "" if that is from a release without such ids."""
    volume: str
    """The same for nodes that share the free space of one file system."""


def identify(disk: Disk, folder: Path) -> DiskIdentity:
    """Call it before the node first writes to `disk`: a new disk gets its id here."""
    return DiskIdentity(_id_of(disk), f"{socket.gethostname()}:{folder.stat().st_dev}")


def _id_of(disk: Disk) -> str:
    with suppress(CorruptData):  # a new id can only keep backups from being dropped
        if stored := disk.get(DISK_ID):
            return bytes(record.unseal(stored)).decode()
        if disk.get(CLUSTER):
            return ""
    new = secrets.token_hex(8)
    with suppress(ReadOnly):
        disk.commit([Write(DISK_ID, record.seal(new.encode()))], sync=True, use_reserve=True)
    return new
