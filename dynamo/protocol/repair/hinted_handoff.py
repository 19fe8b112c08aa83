"""Hinted handoff: store copies for owners that are down, and deliver them when they are back.

Hints are on disk, separate from this node's own copies, so they survive a restart. When the owner
is up again the hints are sent to it in batches. Each is deleted when the owner has acknowledged it,
unless another write was merged into it meanwhile. See `dynamo.protocol.repair.transfer` for late
acknowledgements and refusals.

Source: the Dynamo paper, section 4.6.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, cast

from dynamo.disk import record
from dynamo.disk.contract import HINTS, hint_key, owner_and_key_of_hint
from dynamo.disk.readable import readable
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
from dynamo.protocol.repair.transfer import Transfer, read_record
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
        for disk_key, stored in readable(node.staging.disk.outlines, *HINTS):
            self._count(owner_and_key_of_hint(disk_key)[0], record.siblings_in(stored))
        self._node = node
        self._transfers: dict[str, Transfer] = {}
        """Owner -> the current pass over its hints."""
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
        return read_record(self._staging, disk_key)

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
        """Delete a hint that its owner has stored, or leave a refused hint for the next pass."""
        message = envelope.message
        owner = envelope.sender
        transfer = self._transfers.get(owner)
        if transfer is None or message.id not in transfer.unanswered:
            return []
        key, sent = _hint_in(transfer.unanswered[message.id])
        if isinstance(message, ErrorReply):
            self.refusals[owner] = message.detail or message.reason
            transfer.count_refusal(len(sent))
        transfer.end_request(message.id, now)
        if isinstance(message, StoreCopiesReply):
            self._on_delivered(owner, hint_key(owner, key), sent)
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if transfer := self._transfers.get(envelope.sender):
            transfer.on_progress(envelope.message.id, now)
        return []

    def _on_delivered(self, owner: str, disk_key: bytes, sent: bytes) -> None:
        """Delete the hint, unless it has changed since it was sent."""
        self.delivered[owner] += 1
        self.refusals.pop(owner, None)
        if self._read(disk_key) in (sent, b""):
            self.drop(disk_key)

    def next_wake(self) -> float:
        return min(map(self._due_at, self.hint_counts), default=math.inf)

    def _due_at(self, owner: str) -> float:
        if owner not in self._members.up:
            return math.inf
        return self._transfers[owner].due_at if owner in self._transfers else -math.inf

    def tick(self, now: float) -> Iterable[Envelope]:
        """Send the next batch to each owner that is up and due, or resend unanswered hints."""
        sent: list[Envelope] = []
        for owner in [owner for owner in self.hint_counts if self._due_at(owner) <= now]:
            transfer = self._transfers.get(owner)
            if transfer:
                self._cancel_dropped(owner, transfer, now)
            if transfer is None or transfer.has_ended:
                transfer = self._transfers[owner] = Transfer(self._node, hint_range(owner))
            sent += transfer.advance(partial(self._next_batch, owner, transfer), now)
            if transfer.has_ended:
                self.forget_unreadable(owner)
        return sent

    def _cancel_dropped(self, owner: str, transfer: Transfer, now: float) -> None:
        """Stop resending hints that were dropped or rerouted, because the reaper can't see them."""
        for id, request in list(transfer.unanswered.items()):
            if self._read(hint_key(owner, _hint_in(request)[0])) is None:
                transfer.end_request(id, now)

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

    def _next_batch(self, owner: str, transfer: Transfer) -> Iterator[Envelope]:
        batch_bytes = 0
        for number, (disk_key, _) in enumerate(transfer.outlines()):
            stored = self._read(disk_key) or b""
            batch_bytes += len(stored)
            is_too_large = number > 0 and batch_bytes > self._settings.handoff_bytes
            if is_too_large or number == self._settings.handoff_batch:
                return
            if record.siblings_in(stored) is None:  # a corrupt hint; other replicas have the write
                self.drop(disk_key)
                continue
            key = owner_and_key_of_hint(disk_key)[1]
            yield Envelope(self._view.me, owner, StoreCopies(self._next_id(), ((key, stored),)))

    def _count(self, owner: str, siblings: Siblings | None) -> None:
        self.hint_counts[owner] += 1
        self.idle_until = -math.inf  # let `next_wake` decide, which checks whether the owner is up
        for version in siblings.versions if siblings else ():
            self.since[owner] = min(version.written_at, self.since.get(owner, math.inf))

    def drop(self, disk_key: bytes) -> None:
        owner = owner_and_key_of_hint(disk_key)[0]
        self._staging.delete(disk_key)
        self.hint_counts[owner] -= 1
        if self.hint_counts[owner] <= 0:
            self._forget(owner)

    def forget_unreadable(self, owner: str) -> None:
        """Give up the hints for `owner` if all that remain are in corrupt blocks."""
        hints = readable(self._staging.disk.outlines, *hint_range(owner))
        if self._staging.is_empty and not any(hints):
            self._forget(owner)

    def _forget(self, owner: str) -> None:
        del self.hint_counts[owner]
        self.since.pop(owner, None)
        self.refusals.pop(owner, None)
        self._transfers.pop(owner, None)
        if not self.hint_counts:
            self.idle_until = math.inf


def hint_range(owner: str) -> tuple[bytes, bytes]:
    """Return the scan range of all hints for `owner`."""
    start = hint_key(owner, "")
    return start, start + b"\xff"


def _hint_in(request: Envelope) -> tuple[str, bytes]:
    return cast(StoreCopies, request.message).copies[0]
