"""Checks that each complete hash tree of a node equals a tree rebuilt from its index on disk.

Trees are updated and saved with each write, so an error would persist until the next scrub, which
erases the evidence. Simulated machines therefore check during the run: the changed segments after
each commit, and all trees when a node starts or stops.
"""

from collections.abc import Iterable, Iterator

from dynamo.disk.contract import (
    INDEX,
    SAVED_TREES,
    TREES_MARKER,
    Disk,
    Write,
    index_range,
    leaf_key,
    partition_of,
    segment_and_key_of_index,
)
from dynamo.protocol.node import Node
from dynamo.protocol.replica.saved_trees import IN_USE, decode_list
from dynamo.simulation.writes import Violation
from dynamo.values.hashtree import NO_KEYS, SEGMENTS, HashTree, hash_of


def check_all(node: Node, disk: Disk) -> Iterator[Violation]:
    """Check all completely built hash trees of `node` against its disk."""
    for partition in node.trees.in_memory:
        tree = _checkable_tree(node, partition)
        if tree is not None and tree.root != fresh_tree(disk, partition).root:
            yield _violation(node, partition)


def check_commit(node: Node, disk: Disk, writes: Iterable[Write]) -> Iterator[Violation]:
    """Check the leaves, in memory and on disk, that the committed `writes` have changed."""
    for disk_key in (write.key for write in writes if write.key.startswith(INDEX[0])):
        partition = partition_of(disk_key)
        (segment, _) = segment_and_key_of_index(disk_key)
        leaf = hash_of(_entries(disk, partition, segment, segment + 1).get(segment, []))
        tree = _checkable_tree(node, partition)
        if tree and tree.get(segment) != leaf:
            yield _violation(node, partition)
        saved_leaf = disk.get(leaf_key(partition, segment)) or NO_KEYS
        if saved_leaf != leaf and partition in _saved_partitions(disk):
            text = f"{node.name} lists an outdated tree of partition {partition} as saved"
            yield Violation("wrong saved tree", "", text)


def _saved_partitions(disk: Disk) -> list[int]:
    """Return the partitions whose trees a node would load from `disk`."""
    return decode_list(disk.get(SAVED_TREES)) if disk.get(TREES_MARKER) == IN_USE else []


def _checkable_tree(node: Node, partition: int) -> HashTree | None:
    """Return a built tree, unless the node tells its peers that keys may be missing from it."""
    return None if node.trees.has_gaps(partition) else node.trees.known_tree(partition)


def fresh_tree(disk: Disk, partition: int) -> HashTree:
    """Build a partition's hash tree from scratch, using only the index on `disk`."""
    tree = HashTree()
    for segment, entries in _entries(disk, partition, 0, SEGMENTS).items():
        tree.put(segment, hash_of(entries))
    return tree


def _entries(
    disk: Disk, partition: int, first: int, stop: int
) -> dict[int, list[tuple[bytes, bytes]]]:
    by_segment: dict[int, list[tuple[bytes, bytes]]] = {}
    for disk_key, digest in disk.scan(*index_range(partition, first, stop)):
        segment, key = segment_and_key_of_index(disk_key)
        by_segment.setdefault(segment, []).append((key, digest))
    return by_segment


def _violation(node: Node, partition: int) -> Violation:
    text = f"{node.name} had a tree of partition {partition} that is not that of its index"
    return Violation("wrong tree", "", text)
