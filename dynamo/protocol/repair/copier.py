"""Copies a partition in key order, for a node that lacks most of it.

A comparison finds keys in the order of their hashes, so both nodes look up each key on their disks.
Here the sender scans its copies instead, and sends them as they are stored. The receiver checks
each record and merges it with its own copy, because it already takes writes and deletes.

This is only a head start for the comparison that follows, which alone can end a bootstrap. So the
copying may leave out anything. The receiver stores no copies that are corrupt or ephemeral. Nor are
large values sent, because the comparison fetches those in smaller batches.

Riak, Garage and Cassandra also move whole partitions without listing differences.
"""

from collections.abc import Iterable, Mapping
from itertools import islice

from dynamo.disk import record
from dynamo.disk.contract import copy_range, is_ephemeral_copy, key_of_copy
from dynamo.disk.readable import readable
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Completeness,
    Envelope,
    GetTreeRootsReply,
    ReadCopies,
    ReadCopiesReply,
)
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.protocol.replica.replica import Replica
from dynamo.values.versions import is_ephemeral

BATCH_KEYS = 512
"""The maximum number of copies in a batch. Storing that many takes about 15 ms."""
BATCH_BYTES = 1 << 20
"""No more copies are added to a batch of this size."""
CHECKED_BYTES = 1024
"""The size from which the sender checks whether a record is ephemeral, and then leaves it out."""


class Copier:
    """Both sides of the copying. An `Exchange` sends the requests, and passes on their replies."""

    def __init__(self, node: NodeContext, replica: Replica, bootstrap: Bootstrap) -> None:
        self._view = node.view
        self._staging = node.staging
        self._admission = node.admission
        self._replica = replica
        self._bootstrap = bootstrap
        self._positions: dict[int, str] = {}
        """The last key received in each unfinished partition. Any peer can continue from there."""
        self._finished: set[int] = set()

    # The receiver --------------------------------------------------------------------------------

    def reset(self, partitions: Iterable[int]) -> None:
        """Forget the progress in these partitions, because their bootstrap begins anew."""
        for partition in partitions:
            self._positions.pop(partition, None)
            self._finished.discard(partition)

    def needs(self, partition: int) -> bool:
        """Return whether this node lacks a partition, can store it, and has yet to fetch it."""
        return (
            self._bootstrap.completeness(partition) is Completeness.LACKING
            and not self._bootstrap.has_fetched(partition)
            and not (self._staging.full or self._staging.read_only)
        )

    def postpones(self, partition: int, peer: str, reply: GetTreeRootsReply) -> bool:
        """Return whether to postpone a comparison, because it would duplicate a node's copying.

        A comparison is never postponed if this node's bootstrap may depend on it.
        """
        ring = self._view.ring
        if partition in self._bootstrap.pending and peer in ring.partition_owners(
            partition, ring.n
        ):
            return False
        both_lack = self.needs(partition) and reply.filling.get(partition) is Completeness.LACKING
        return both_lack or partition in reply.fetching

    def worth_copying(self, peer_sizes: Mapping[int, int]) -> set[int]:
        """Return the partitions to copy from a peer whose partitions have these sizes."""
        own_sizes = self.sizes(peer_sizes)
        return {
            partition
            for partition, size_bytes in peer_sizes.items()
            if self.needs(partition)
            and partition not in self._finished
            and (partition in self._positions or 2 * own_sizes[partition] < size_bytes)
        }

    def next_request(self, id: int, partition: int) -> ReadCopies:
        limit = self._admission.slice_size(BATCH_KEYS)
        return ReadCopies(id, partition, self._positions.get(partition, ""), limit)

    def store(self, partition: int, reply: ReadCopiesReply) -> int:
        """Merge a batch into the local copies, and return the number of copies merged."""
        if reply.is_last:
            self._positions.pop(partition, None)
            self._finished.add(partition)
        else:
            self._positions[partition] = reply.copies[-1][0]
        return sum([self._merge(key, stored) for key, stored in reply.copies])

    def _merge(self, key: str, stored: bytes) -> bool:
        if self._replica.replace_plain(key, stored, durable=True):
            return True
        try:
            copy = record.decode(stored)
            if is_ephemeral(copy.siblings) or record.may_be_outline(copy.siblings):
                return False
            # The sender's actor must not be stored here, because no two copies may share one.
            self._replica.merge(key, copy.siblings, True, None if copy.actor else stored)
        except CorruptData:
            return False
        return True

    # The sender ----------------------------------------------------------------------------------

    def sizes(self, partitions: Iterable[int]) -> dict[int, int]:
        """Return the size of this node's copies in each of `partitions`."""
        sizes = self._staging.disk.partition_bytes()
        return {partition: sizes.get(partition, 0) for partition in partitions}

    def on_read(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Answer a `ReadCopies` request."""
        request: ReadCopies = envelope.message  # type: ignore[assignment]
        limit = max(min(request.limit, self._admission.slice_size(BATCH_KEYS)), 1)
        span = copy_range(request.partition, "", request.after)
        copies = []
        size_bytes = 0
        for disk_key, outline in islice(readable(self._staging.disk.outlines, *span), limit):
            is_unwanted = len(outline) >= CHECKED_BYTES and is_ephemeral_copy(disk_key, outline)
            copies.append((key_of_copy(disk_key), b"" if is_unwanted else outline))
            size_bytes += len(outline)
            if size_bytes >= BATCH_BYTES:
                break
        is_last = len(copies) < limit and size_bytes < BATCH_BYTES
        return [envelope.reply(ReadCopiesReply(request.id, tuple(copies), is_last))]
