"""Hinted handoff: store copies for owners that are down, and deliver them when they are back.

Hints are on disk, separate from this node's own copies, so they survive a restart. When the owner
is up again the hints are sent to it in batches. Each is deleted when the owner has acknowledged it,
unless another write was merged into it meanwhile.

Source: the Dynamo paper, section 4.6.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any

from dynamo.disk import record
from dynamo.disk.contract import HINTS, hint_key, owner_and_key_of_hint, until_corrupt, wrapping
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchHints,
    FetchHintsReply,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.versions import Siblings, reconcile


class HintedHandoff(Requester):
    """Stores hints for owners that are down, and delivers them when the owners return."""

    def __init__(self, node: NodeContext) -> None:
        super().__init__(node)
        self.hint_counts: Counter[str] = Counter()
        """Owner -> number of hints for it."""
        self.idle_until = math.inf
        self.since: dict[str, float] = {}
        """Owner -> time of the oldest write in its hints, by the writer's clock."""
        self.delivered: Counter[str] = Counter()
        """Owner -> number of hints that it has acknowledged since this node started."""
        self.refusals: dict[str, str] = {}
        """Owner -> why it refused the last hint that was sent to it."""
        for disk_key, stored in until_corrupt(node.staging.disk.outlines(*HINTS)):
            self._count(owner_and_key_of_hint(disk_key)[0], record.siblings_in(stored))
        self._sent: dict[int, tuple[str, bytes, bytes]] = {}
        """Unacknowledged deliveries: request id -> owner, disk key and record of the hint."""
        self._retry_at: dict[str, float] = {}
        """Owner -> when to send its next batch; immediately if it has no entry."""
        self._sent_at: dict[str, float] = {}
        """Owner -> when its last batch was sent."""
        self._batch_starts: dict[str, bytes] = {}
        """Owner -> the disk key of the first hint in its last batch."""
        self.handlers = {FetchHints: self._on_fetch}

    def store_hint(self, envelope: Envelope) -> Iterable[Envelope]:
        """Handle `StoreCopies` for an owner that is down."""
        request: StoreCopies = envelope.message  # type: ignore[assignment]
        if self.hint_counts.total() >= self._settings.hints_limit:
            count = self.hint_counts.total()
            detail = f"{self._view.me} stores {count:,} hints, which is the limit"
            return envelope.refuse(ErrorReason.OVERLOADED, detail)
        try:
            copies = [(key, record.decode(stored).siblings) for key, stored in request.copies]
        except CorruptData:
            return envelope.refuse(ErrorReason.CORRUPT)
        for key, siblings in copies:
            self._store(request.hint_for, key, siblings, request.durable)
        return [envelope.reply(StoreCopiesReply(request.id, request.hint_for))]

    def _store(self, owner: str, key: str, siblings: Siblings, durable: bool) -> None:
        disk_key = hint_key(owner, key)
        stored = self._read(disk_key)
        if stored is None:
            self._count(owner, siblings)
        elif (before := record.siblings_in(stored)) is not None:
            siblings = reconcile([before, siblings])
        self._staging.put(disk_key, record.of_siblings(siblings), durable=durable)

    def _read(self, disk_key: bytes) -> bytes | None:
        """Return a hint's encoded copy, None if there is no hint, or b"" if it is unreadable."""
        try:
            return self._staging.get(disk_key)
        except CorruptData:
            return b""

    def _on_fetch(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        request: FetchHints = envelope.message  # type: ignore[assignment]
        hints = {}
        for owner in self.hint_counts:
            stored = self._read(hint_key(owner, request.key))
            siblings = None if stored is None else record.siblings_in(stored)
            if siblings is not None:
                hints[owner] = siblings
        return [envelope.reply(FetchHintsReply(request.id, hints))]

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Delete a hint that its owner has stored, or pause deliveries if the owner refused it."""
        message = envelope.message
        delivery = self._sent.pop(message.id, None)
        if delivery is not None and isinstance(message, StoreCopiesReply):
            self._on_delivered(*delivery, now)
        elif delivery is not None and isinstance(message, ErrorReply):
            self.refusals[delivery[0]] = message.detail or message.reason
            self._retry_at[delivery[0]] = now + self._settings.hint_retry_s
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if delivery := self._sent.get(envelope.message.id):
            self._retry_at[delivery[0]] = now + self._settings.silence_s
        return []

    def _on_delivered(self, owner: str, disk_key: bytes, sent: bytes, now: float) -> None:
        """Delete the hint, unless it has changed since it was sent."""
        self.delivered[owner] += 1
        self.refusals.pop(owner, None)
        if self._read(disk_key) in (sent, b""):
            self.drop(disk_key)
        if all(to != owner for to, _, _ in self._sent.values()):
            self._retry_at[owner] = now + self._admission.rest_s(now - self._sent_at[owner])

    def next_wake(self) -> float:
        reachable = (owner for owner in self.hint_counts if owner in self._members.up)
        return min((self._retry_at.get(owner, -math.inf) for owner in reachable), default=math.inf)

    def tick(self, now: float) -> Iterable[Envelope]:
        """Send the next batch to each owner that is up and due, resending unacknowledged hints."""
        sent: list[Envelope] = []
        for owner in list(self.hint_counts):
            if owner not in self._members.up:
                self._forget_deliveries(owner)
            elif self._retry_at.get(owner, now) <= now:
                self._forget_deliveries(owner)
                self._retry_at[owner] = now + self._settings.suspect_s
                self._sent_at[owner] = now
                sent += self._next_batch(owner)
        return sent

    def status(self, wall: float) -> dict[str, Any]:
        """Return, for each owner, the number and age of its hints and what delivery waits for."""
        return {
            owner: {
                "copies": copies,
                "age_s": max(wall - self.since.get(owner, wall), 0.0),
                "waits_for": self._waits_for(owner),
            }
            for owner, copies in self.hint_counts.items()
        }

    def _waits_for(self, owner: str) -> str:
        if owner not in self._members.up:
            return f"{owner} to answer"
        if self._staging.read_only:
            return f"room on the disk of {self._view.me}"
        refusal = self.refusals.get(owner)
        return f"another try: {refusal}" if refusal else "its acknowledgement"

    def has_hint(self, key: str) -> bool:
        """Return whether this node stores a hint for `key`, even a corrupt one."""
        return any(self._read(hint_key(owner, key)) is not None for owner in self.hint_counts)

    def hints_for(self, owner: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield the disk key and encoded copy of each hint for `owner`.

        The scan starts where the previous batch started, and wraps around.
        """
        disk = self._staging.disk
        start = hint_key(owner, "")
        middle = self._batch_starts.get(owner, start)
        hints = (
            (disk_key, stored)
            for disk_key, stored in wrapping(disk.scan, start, middle, start + b"\xff")
            if self._staging.get(disk_key) == stored  # skip hints that this step has changed
        )
        if first := next(hints, None):
            self._batch_starts[owner] = first[0]
            yield first
            yield from hints

    def _next_batch(self, owner: str) -> Iterable[Envelope]:
        batch_bytes = 0
        for disk_key, stored in islice(self.hints_for(owner), self._settings.handoff_batch):
            batch_bytes += len(stored)
            is_first = batch_bytes == len(stored)
            if not is_first and batch_bytes > self._settings.handoff_bytes:
                return
            if record.siblings_in(stored) is None:  # a corrupt hint; other replicas have the write
                self.drop(disk_key)
                continue
            id = self._next_id()
            self._sent[id] = owner, disk_key, stored
            key = owner_and_key_of_hint(disk_key)[1]
            yield Envelope(self._view.me, owner, StoreCopies(id, ((key, stored),)))

    def _count(self, owner: str, siblings: Siblings | None) -> None:
        self.hint_counts[owner] += 1
        self.idle_until = -math.inf  # let `next_wake` decide, which checks whether the owner is up
        for version in siblings.versions if siblings else ():
            self.since[owner] = min(version.written_at, self.since.get(owner, math.inf))

    def drop(self, disk_key: bytes) -> None:
        owner = owner_and_key_of_hint(disk_key)[0]
        self._staging.delete(disk_key)
        self.hint_counts[owner] -= 1
        if not self.hint_counts[owner]:
            del self.hint_counts[owner]
            self.since.pop(owner, None)
            self._batch_starts.pop(owner, None)
            self.refusals.pop(owner, None)
        if not self.hint_counts:
            self.idle_until = math.inf

    def _forget_deliveries(self, owner: str) -> None:
        """Forget the unacknowledged deliveries to `owner`, so that those hints are sent again."""
        self._sent = {id: entry for id, entry in self._sent.items() if entry[0] != owner}
