"""Stops a node that has lost its disk from contradicting the Paxos votes it has forgotten.

The node abstains in a partition until it has copied the records of *all* other owners,
whatever W is. A quorum would suffice for finished rounds. But a round in progress may have
counted the lost vote and be known only to its proposer. The proposer is an owner and always
votes first, so its records include that round.
"""

from collections.abc import Iterable

from dynamo.disk.contract import ABSTENTIONS, abstention_key, partition_of
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.paxos.records import Records


class Abstentions:
    """The partitions in which this node must not vote. Markers on disk survive a restart."""

    def __init__(self, node: NodeContext, records: Records) -> None:
        self._view = node.view
        self._staging = node.staging
        self._records = records
        self._synced: dict[int, set[str]] = {partition: set() for partition in self._load()}
        """Partition -> the owners whose records this node has copied since it began to abstain."""

    def _load(self) -> list[int]:
        try:
            return [partition_of(marker) for marker, _ in self._staging.disk.scan(*ABSTENTIONS)]
        except CorruptData:
            return list(range(self._view.partitions))

    def begin(self, partitions: Iterable[int], *, keeps_records: bool = False) -> None:
        """Stop voting in `partitions`, and discard their Paxos records unless `keeps_records`.

        A disk with a torn log must keep its records, because the logs of all owners may be torn.
        """
        for partition in partitions:
            if not keeps_records:
                self._records.discard(partition)
            self._staging.put(abstention_key(partition), b"", durable=True)
            self._synced[partition] = set()

    def on_synced(self, partition: int, peer: str) -> None:
        """Record a full sync of `partition` with `peer`, and resume voting after the last owner."""
        if partition in self._synced:
            self._synced[partition].add(peer)
            if not self.awaited(partition):
                del self._synced[partition]
                self._staging.delete(abstention_key(partition))

    def awaited(self, partition: int) -> list[str]:
        """Return the owners that this node must sync with before it votes, except removed ones."""
        synced = self._synced.get(partition)
        view = self._view
        if synced is None:
            return []
        others = (
            owner
            for owner in view.replicas(partition)
            if owner != view.me and owner in view.members
        )
        return [owner for owner in others if owner not in synced]
