"""The hash trees that a node saves when it stops, so that its next start need not scan the index.

    expiry_key(0.0, 0, "")            the list: msgpack array of the partitions that were saved
    expiry_key(1.0, partition, "")    a tree: the hashes of its segments, concatenated

Both have a checksum as in `dynamo.disk.record`, and are written in one commit.

The first write after a start makes the saved trees stale, even if the node then runs an
earlier release that doesn't know about them. So they are stored as long-overdue entries of the
expiry index, which every release deletes. The list sorts first in that index, so the first
commit deletes it, and without the list no tree is loaded.
"""

from collections.abc import Mapping

import msgspec

from dynamo.disk import record
from dynamo.disk.contract import Write, expiry_key
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import CorruptData
from dynamo.values.hashtree import HashTree

LIST_KEY = expiry_key(0.0, 0, "")


def tree_key(partition: int) -> bytes:
    return expiry_key(1.0, partition, "")


def writes(trees: Mapping[int, HashTree]) -> list[Write]:
    """Return the writes that save each partition's tree. The index must not change afterwards."""
    bodies = {tree_key(partition): tree.to_bytes() for partition, tree in trees.items()}
    bodies[LIST_KEY] = msgspec.msgpack.encode(list(trees))
    return [Write(key, record.seal(body)) for key, body in bodies.items()]


def take(staging: WriteBatch) -> dict[int, HashTree]:
    """Load the saved trees by partition, and invalidate them on disk.

    The result is empty if any tree is corrupt or the disk has lost data. The list of trees is
    deleted here because the expiry sweep, which would also delete it, depends on the wall clock.
    """
    try:
        listed = staging.get(LIST_KEY)
        if listed is None:
            return {}
        partitions = msgspec.msgpack.decode(record.unseal(listed), type=list[int])
        trees = {partition: _read(staging, partition) for partition in partitions}
    except CorruptData:
        trees = {}
    staging.delete(LIST_KEY)
    return {} if staging.disk.needs_rebuild else trees


def _read(staging: WriteBatch, partition: int) -> HashTree:
    sealed = staging.get(tree_key(partition))
    if not sealed:
        raise CorruptData(f"the saved hash tree of partition {partition} is missing")
    return HashTree.from_bytes(bytes(record.unseal(sealed)))
