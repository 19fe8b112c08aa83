"""Sends copies or hints that a node can't keep to the present replicas of their keys.

Each record travels like a put: to all owners, and to a fallback for each owner that is down or
refuses. The record is dropped when all have answered, provided that at least one has stored it.

An ephemeral record also waits for a first owner that is merely busy, unless a fallback stands in.
A get with `n=1` asks no other owner, and anti-entropy would never deliver the record.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from dynamo.disk import record
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import Envelope, StoreCopies, StoreCopiesReply
from dynamo.protocol.repair.repairs import LocalSide
from dynamo.protocol.repair.transfer import Transfer, read_record
from dynamo.protocol.requests.pending import is_read_only
from dynamo.protocol.requests.quorum import unasked
from dynamo.values.ring import Placement
from dynamo.values.versions import Siblings, is_ephemeral


@dataclass
class _Delivery:
    """The state of one record's requests."""

    disk_key: bytes
    stored: bytes
    """The record as it was on disk when it was sent."""
    copy: tuple[str, bytes]
    """The key and its encoded copy, for `StoreCopies`."""
    is_acknowledged: bool
    required_owner: str = ""
    """The owner whose refusal makes this node keep the record, or "" for none."""
    asked: list[Placement] = field(default_factory=list)
    refused_by: set[str] = field(default_factory=set)
    awaited: int = 0

    @property
    def has_succeeded(self) -> bool:
        """Whether the record may be dropped, once no request is awaited."""
        if self.required_owner in self.refused_by:
            return any(place.hint_for == self.required_owner for place in self.asked)
        return self.is_acknowledged


class Relay(Transfer):
    """A pass that relays records, and calls `drop` with the disk key of each delivered record."""

    def __init__(
        self,
        node: NodeContext,
        span: tuple[bytes, bytes],
        local: LocalSide,
        drop: Callable[[bytes], None],
    ) -> None:
        super().__init__(node, span)
        self._local = local
        self._drop = drop
        self._deliveries: dict[int, _Delivery] = {}
        """The delivery to which each unanswered request belongs."""

    @property
    def is_batch_full(self) -> bool:
        settings = self._node.settings
        sizes = [len(delivery.stored) for delivery in self._deliveries.values()]
        size_bytes = sum(sizes) + self._refused_bytes
        return len(sizes) >= settings.handoff_batch or size_bytes >= settings.handoff_bytes

    def send(self, disk_key: bytes, key: str) -> list[Envelope]:
        """Return the requests that relay a record. A corrupt record is dropped instead."""
        stored = read_record(self._node.staging, disk_key) or b""
        siblings = record.siblings_in(stored)
        if siblings is None:
            self._drop(disk_key)
            return []
        copy = key, record.of_siblings(siblings)
        delivery = _Delivery(disk_key, stored, copy, self._store_locally(key, siblings))
        if is_ephemeral(siblings):
            [delivery.required_owner] = self._node.view.ring.preference_list(key, 1)
        return self._continue(delivery)

    def on_reply(self, envelope: Envelope, now: float) -> list[Envelope]:
        """Handle an acknowledgement, a refusal or `RequestLost` for an unanswered request."""
        delivery = self._deliveries.pop(envelope.message.id)
        delivery.awaited -= 1
        if isinstance(envelope.message, StoreCopiesReply):
            delivery.is_acknowledged = True
        else:
            delivery.refused_by.add(envelope.sender)
            delivery.asked = [place for place in delivery.asked if place.node != envelope.sender]
            if envelope.sender == delivery.required_owner and is_read_only(envelope.message):
                delivery.required_owner = ""  # a full disk may never accept the record
        sent = self._continue(delivery)
        self.unanswered.update({request.message.id: request for request in sent})
        self.end_request(envelope.message.id, now)
        return sent

    def _store_locally(self, key: str, siblings: Siblings) -> bool:
        """Merge a hint into the local copy if this node is an owner, and return whether it did."""
        view = self._node.view
        is_owner = view.me in view.replicas(view.partition_of(key))
        if is_owner and self._local.replica.has_space_for(key, siblings):
            with suppress(CorruptData):
                self._local.replica.merge(key, siblings, durable=True)
                return True
        return False

    def _continue(self, delivery: _Delivery) -> list[Envelope]:
        """Ask the nodes that have not been asked yet, or end the delivery if none is awaited."""
        view = self._node.view
        writable = self._node.members.up - delivery.refused_by - {view.me}
        places = view.placements(delivery.copy[0], 0, writable)
        sent = []
        for place in unasked(places, delivery.asked, writable):
            id = self._local.next_id()
            self._deliveries[id] = delivery
            delivery.asked.append(place)
            delivery.awaited += 1
            request = StoreCopies(id, (delivery.copy,), hint_for=place.hint_for or "")
            sent.append(Envelope(view.me, place.node, request))
        if not delivery.awaited:
            self._end(delivery)
        return sent

    def _end(self, delivery: _Delivery) -> None:
        current = read_record(self._node.staging, delivery.disk_key)
        if delivery.has_succeeded and current == delivery.stored:
            self._drop(delivery.disk_key)
        elif current is not None:  # it was refused, or a newer write was merged into it
            self.count_refusal(len(delivery.stored))
