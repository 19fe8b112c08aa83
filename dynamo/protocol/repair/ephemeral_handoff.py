"""Ephemeral handoff: give ephemeral copies to the new owners of partitions that this node keeps.

Ephemeral copies are in no hash tree, so a bootstrap does not fetch them. A node that loses a
partition sends them to the new owners (`ownership_handoff`). But no node loses a partition if
its preference list only grows, or if it only has a new first owner, which serves the keys that
have a single replica. So when reads begin to use such a list, each previous owner scans its
expiry index for ephemeral copies to send.

These transfers use no hints, and a restart abandons the scan.
"""

import math
from collections.abc import Iterable
from itertools import islice

from dynamo.disk import record
from dynamo.disk.contract import EXPIRIES, key_of_copy, until_corrupt, when_and_copy_of_expiry
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import Envelope, StoreCopies
from dynamo.values import versions
from dynamo.values.ring import Ring

PAUSE_S = 0.02
"""Pause between two slices of the index."""


class EphemeralHandoff(Requester):
    """Sends ephemeral copies to new owners in slices, each after the last was acknowledged."""

    def __init__(self, node: NodeContext) -> None:
        super().__init__(node)
        self._ring = node.view.ring
        self._takers: dict[int, dict[str, None]] = {}
        """Partition -> the nodes that may lack its copies, as an ordered set."""
        self._position = EXPIRIES[0]
        self._sent: dict[int, Envelope] = {}
        self._work_at = math.inf

    @property
    def idle_until(self) -> float:
        return self._work_at if self._ring is self._view.ring else -math.inf

    def next_wake(self) -> float:
        return self._work_at

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if self._sent.pop(envelope.message.id, None) and not self._sent:
            self._work_at = now + self._admission.pause_s(PAUSE_S)
        return []

    def tick(self, now: float) -> Iterable[Envelope]:
        if self._ring is not self._view.ring:
            before = self._ring
            self._ring = self._view.ring
            self._begin(before, now)
        if now < self._work_at:
            return []
        up = self._members.up
        self._sent = {id: sent for id, sent in self._sent.items() if sent.receiver in up}
        if not self._sent and self._takers:
            self._next_slice()
        wait_s = self._settings.suspect_s if self._sent else PAUSE_S
        self._work_at = now + wait_s if self._sent or self._takers else math.inf
        return list(self._sent.values())

    def _begin(self, before: Ring, now: float) -> None:
        """Start a scan if the change from the ring `before` leaves owners without copies."""
        me = self._view.me
        ring = self._ring
        for partition in ring.held_by(me, ring.n) if before.epoch else ():
            old = before.partition_owners(partition, before.n)
            new = ring.partition_owners(partition, ring.n)
            takers = [node for node in new if node not in old] if len(new) > len(old) else []
            if old[0] == me != new[0]:
                takers.append(new[0])
            if takers and me in old:
                self._takers.setdefault(partition, {}).update(dict.fromkeys(takers))
                self._position = EXPIRIES[0]
                self._work_at = now

    def _next_slice(self) -> None:
        """Build the `StoreCopies` requests for the next slice of the expiry index."""
        entries = until_corrupt(self._staging.disk.scan(self._position, EXPIRIES[1]))
        entry_keys = [entry_key for entry_key, _ in islice(entries, self._settings.expiry_batch)]
        if not entry_keys:
            self._takers = {}
        copies: dict[str, list[tuple[str, bytes]]] = {}
        size_bytes = 0
        for entry_key in entry_keys:
            self._position = entry_key + b"\0"
            disk_key = when_and_copy_of_expiry(entry_key)[1]
            key = key_of_copy(disk_key)
            takers = self._takers.get(self._view.partition_of(key), ())
            if takers and (stored := self._ephemeral_record(disk_key)):
                size_bytes += len(stored)
                for taker in takers:
                    copies.setdefault(taker, []).append((key, stored))
            if size_bytes >= self._settings.handoff_bytes:
                break
        for taker, batch in copies.items():
            request = StoreCopies(self._next_id(), tuple(batch), durable=False)
            self._sent[request.id] = Envelope(self._view.me, taker, request)

    def _ephemeral_record(self, disk_key: bytes) -> bytes | None:
        try:
            stored = self._staging.get(disk_key)
        except CorruptData:
            return None
        siblings = record.siblings_in(stored) if stored else None
        if siblings is None or not versions.is_ephemeral(siblings):
            return None
        return record.of_siblings(siblings)
