"""Lists the values of unfinished Paxos proposals, so that the collector keeps their chunks.

A proposal is *open* on a node that has accepted it but has not seen its commit. A later round
may finish it at any time, even if no other node stores it.
"""

from collections.abc import Callable, Iterable, Iterator

from dynamo.disk.contract import copy_range, key_of_copy
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    Handlers,
    ListProposals,
    ListProposalsReply,
)
from dynamo.protocol.paxos.records import Records, intact
from dynamo.protocol.replica.replica import Replica
from dynamo.values.ring import ACCEPTED
from dynamo.values.versions import reconcile

PAGE_KEYS = 256
PAGE_BYTES = 1 << 20
"""A page ends after reading this many keys or bytes, because building it blocks the node."""


def values_of(ask: Callable[[ListProposals], ListProposalsReply], prefix: str) -> Iterator[bytes]:
    """Yield the values of one node's open proposals, calling `ask` to fetch each page."""
    after: tuple[int, str] | None = (0, "")
    while after:
        page = ask(ListProposals(0, prefix, after))
        yield from page.values
        after = page.after


class OpenProposals:
    """Serves `ListProposals`. Any corrupt data causes an error, as the list must be complete."""

    def __init__(self, node: NodeContext, replica: Replica, records: Records) -> None:
        self._view = node.view
        self._staging = node.staging
        self._replica = replica
        self._records = records
        self.handlers: Handlers = {ListProposals: self._on_list}

    def _on_list(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        try:
            return [envelope.reply(self._page(envelope.message))]  # type: ignore[arg-type]
        except CorruptData:
            return envelope.refuse(ErrorReason.CORRUPT, f"{self._view.me} has a corrupt copy")

    def _page(self, request: ListProposals) -> ListProposalsReply:
        values: list[bytes] = []
        full_at = self._staging.read_bytes + PAGE_BYTES
        for count, (partition, key) in enumerate(self._keys(request.prefix, *request.after), 1):
            copy = intact(self._replica.read(key))
            finished = reconcile([copy, self._records.accepted(key).copy])
            values += (value for value in finished.values if value not in copy.values)
            if count == PAGE_KEYS or self._staging.read_bytes >= full_at:
                return ListProposalsReply(request.id, tuple(values), (partition, key))
        return ListProposalsReply(request.id, tuple(values))

    def _keys(self, prefix: str, first: int, after: str) -> Iterator[tuple[int, str]]:
        """Yield (partition, key) for each proposal, starting after `after` in partition `first`."""
        for partition in range(max(first, 0), self._view.partitions):
            behind = ACCEPTED + after if partition == first else ""
            span = copy_range(partition, ACCEPTED + prefix, behind)
            for disk_key, _ in self._staging.disk.outlines(*span):
                yield partition, key_of_copy(disk_key).removeprefix(ACCEPTED)
