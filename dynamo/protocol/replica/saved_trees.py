"""The hash trees that a node saves when it stops, so that its next start need not scan the index.

    expiry_key(0.0, 0, "")            the list: msgpack array of the partitions that were saved
    expiry_key(1.0, partition, "")    a tree: the hashes of its segments, concatenated

Both have a checksum as in `dynamo.disk.record`, and are written in one commit.

The first write after a start outdates the trees, also if the node then runs an earlier release that
knows nothing of them. So their keys are expiries that are long due, which every release sweeps. The
list is the first of all expiries and goes with the first commit. Without it no tree is loaded.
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
    """The commit that saves `trees`, which are by partition. No write to the index may follow."""
    bodies = {tree_key(partition): tree.to_bytes() for partition, tree in trees.items()}
    bodies[LIST_KEY] = msgspec.msgpack.encode(list(trees))
    return [Write(key, record.seal(body)) for key, body in bodies.items()]


def take(staging: WriteBatch) -> dict[int, HashTree]:
    """The saved trees by partition; none if one is corrupt, or if the disk has lost data.

    Stages the deletion of the list, because the sweep depends on this machine's clock.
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
