"""Checks a node's answers to reads against the node's disk.

Clients seldom see the effect of a wrong answer, because a second owner must give the same one.
"""

from collections.abc import Iterable, Iterator

from dynamo.disk import record
from dynamo.disk.contract import Disk, Write, bootstrap_key, copy_key
from dynamo.protocol.messages import FetchCopies, FetchCopiesReply, Get, GetReply, Message
from dynamo.protocol.node import Node
from dynamo.simulation.writes import Violation
from dynamo.values.versions import EMPTY


def check(
    node: Node, disk: Disk, committing: Iterable[Write], request: Message, reply: Message
) -> Iterator[Violation]:
    """Check a reply that was made without a step, while the `committing` writes are under way.

    It must contain the stored copy, whether or not those writes reach the disk. A direct read must
    come from a complete partition.
    """
    assert isinstance(request, Get | FetchCopies) and isinstance(reply, GetReply | FetchCopiesReply)
    [key] = request.keys
    partition = node.view.partition_of(key)
    disk_key = copy_key(partition, key)
    pending = [write.value for write in committing if write.key == disk_key]
    for stored in disk.get(disk_key), *pending:
        copy = record.siblings_in(stored) if stored else EMPTY
        if copy is None or reply.siblings[0].context != copy.context:
            yield Violation("uncommitted read", key, f"{node.name} sent a copy that is changing")
    if isinstance(request, Get) and disk.get(bootstrap_key(partition)) is not None:
        yield Violation("incomplete read", key, f"{node.name} answered during its bootstrap")


def check_fetch(node: Node, disk: Disk, request: FetchCopies) -> Iterator[Violation]:
    """Check that the partition of `request`, which the latest step has answered, is complete."""
    partition = node.view.partition_of(request.keys[0])
    was_incomplete = disk.get(bootstrap_key(partition)) is not None
    if was_incomplete and not node.bootstrap.is_complete(partition):
        text = f"{node.name} answered a coordinator during its bootstrap"
        yield Violation("incomplete fetch", request.keys[0], text)
