"""Ephemeral handoff: give ephemeral copies to the new owners of partitions that this node keeps.

Ephemeral copies are in no hash tree, so a bootstrap does not fetch them. A node that loses a
partition sends them to the new owners (`ownership_handoff`). But no node loses a partition if
its preference list only grows, or if it only has a new first owner, which serves the keys that
have a single replica. So when reads begin to use such a list, each previous owner scans its
expiry index for ephemeral copies to send.

These transfers use no hints. A pass in which copies were refused or lost is repeated, but a restart
abandons it. The sender keeps its own copies in any case.
"""

import math
from collections.abc import Iterable
from functools import partial
from typing import cast

from dynamo.disk import record
from dynamo.disk.contract import EXPIRIES, key_of_copy, partition_of, when_and_copy_of_expiry
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import Envelope, StoreCopies, StoreCopiesReply
from dynamo.protocol.repair.transfer import Transfer, read_record
from dynamo.values import versions
from dynamo.values.ring import Ring


class EphemeralHandoff(Requester):
    """Sends ephemeral copies to new owners (*takers*), in a separate pass for each taker."""

    def __init__(self, node: NodeContext) -> None:
        super().__init__(node)
        self._node = node
        self._ring = node.view.ring
        self._partitions: dict[str, set[int]] = {}
        """Taker -> the partitions whose copies it may lack."""
        self._transfers: dict[str, Transfer] = {}
        """Taker -> the current pass over the expiry index."""

    @property
    def idle_until(self) -> float:
        return -math.inf if self._transfers or self._ring is not self._view.ring else math.inf

    def next_wake(self) -> float:
        reachable = self._transfers.keys() & self._members.up
        return min((self._transfers[taker].due_at for taker in reachable), default=math.inf)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        id = envelope.message.id
        transfer = self._transfers.get(envelope.sender)
        if transfer is None or id not in transfer.unanswered:
            return []
        if not isinstance(envelope.message, StoreCopiesReply):
            request = cast(StoreCopies, transfer.unanswered[id].message)
            transfer.count_refusal(sum(len(stored) for _, stored in request.copies))
        transfer.end_request(id, now)
        return []

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return self.on_reply(envelope, now)

    def tick(self, now: float) -> Iterable[Envelope]:
        if self._ring is not self._view.ring:
            before = self._ring
            self._ring = self._view.ring
            self._begin(before)
        sent: list[Envelope] = []
        for taker, transfer in list(self._transfers.items()):
            is_done = transfer.has_ended and not transfer.has_refusals
            if is_done or not self._partitions[taker]:
                del self._transfers[taker], self._partitions[taker]
            elif taker in self._members.up and transfer.due_at <= now:
                if transfer.has_ended:
                    self._transfers[taker] = Transfer(self._node, EXPIRIES)
                sent += self._transfers[taker].advance(partial(self._next_slice, taker), now)
        return sent

    def _begin(self, before: Ring) -> None:
        """Start passes if the change from the ring `before` leaves owners without copies."""
        me = self._view.me
        ring = self._ring
        for taker, partitions in self._partitions.items():
            partitions.intersection_update(ring.held_by(taker, ring.n))
        for partition in ring.held_by(me, ring.n) if before.epoch else ():
            old = before.partition_owners(partition, before.n)
            new = ring.partition_owners(partition, ring.n)
            takers = [node for node in new if node not in old] if len(new) > len(old) else []
            if old[0] == me != new[0]:
                takers.append(new[0])
            for taker in takers if me in old else ():
                self._partitions.setdefault(taker, set()).add(partition)
                self._transfers[taker] = Transfer(self._node, EXPIRIES)

    def _next_slice(self, taker: str) -> list[Envelope]:
        """Return a request with the taker's copies in the next slice of the index, if any."""
        copies: list[tuple[str, bytes]] = []
        size_bytes = 0
        for number, (entry_key, _) in enumerate(self._transfers[taker].outlines()):
            if number == self._settings.expiry_batch or size_bytes >= self._settings.handoff_bytes:
                break
            disk_key = when_and_copy_of_expiry(entry_key)[1]
            is_wanted = partition_of(disk_key) in self._partitions[taker]
            if is_wanted and (stored := self._ephemeral_record(disk_key)):
                copies.append((key_of_copy(disk_key), stored))
                size_bytes += len(stored)
        if not copies:
            return []
        request = StoreCopies(self._next_id(), tuple(copies), durable=False)
        return [Envelope(self._view.me, taker, request)]

    def _ephemeral_record(self, disk_key: bytes) -> bytes | None:
        siblings = record.siblings_in(read_record(self._staging, disk_key) or b"")
        if siblings is None or not versions.is_ephemeral(siblings):
            return None
        return record.of_siblings(siblings)
