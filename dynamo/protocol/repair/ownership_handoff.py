"""Ownership handoff: give away the copies that a node no longer owns after a membership change.

The previous owners of a partition still have their copies when the change has ended. These may
include data that no new owner has fetched: a write that was never acknowledged, or an ephemeral
copy, which is in no hash tree. So a node compares each partition that it does not own with one of
the owners, pushes what that owner lacks, and only then drops the partition. Hints that can't be
delivered, because their owner has left or because this node is leaving, are sent to the present
replicas of their keys.

A leaving node departs, and may be stopped, when it has nothing left to give away. A node whose join
lost against a concurrently committed change simply drops what it has fetched. That is safe
because its acknowledgements never counted towards a quorum.
"""

import math
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from dynamo.disk import record
from dynamo.disk.contract import (
    HINTS,
    copies_range,
    copy_range,
    key_of_copy,
    owner_and_key_of_hint,
    partition_of,
    wrapping,
)
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import Envelope, StoreCopies, StoreCopiesReply
from dynamo.protocol.repair.exchange import Exchange
from dynamo.protocol.repair.hinted_handoff import HintedHandoff
from dynamo.protocol.repair.repairs import LocalSide
from dynamo.values import versions
from dynamo.values.cluster import Phase
from dynamo.values.versions import Siblings

DROP_BATCH = 500
"""Maximum number of copies that one step drops."""
PAUSE_S = 0.02
"""The pause between two steps that drop copies."""


class OwnershipHandoff(Requester):
    """The partitions and hints that one node has to give away.

    `depart` is called when this node is leaving and has nothing left to give away.
    """

    def __init__(
        self,
        node: NodeContext,
        local: LocalSide,
        hints: HintedHandoff,
        depart: Callable[[float], None],
    ) -> None:
        super().__init__(node)
        self._local = local._replace(next_id=self._next_id)
        self._hints = hints
        self._depart = depart
        self.unowned: dict[int, None] = {}
        """Partitions that this node has copies of but does not own, as an ordered set."""
        self.dropped = 0
        """Number of copies dropped since this node started."""
        self.has_old_copies = False
        """True if this node was removed and its disk still has its copies from before."""
        self._not_owned: frozenset[int] = frozenset()
        """All partitions that this node does not own, with copies or without."""
        self._ring_state: object = None
        self._refresh_at = -math.inf
        """When to search the disk for unowned partitions next."""
        self._exchange: Exchange | None = None
        self._dropping: int | None = None
        """The unowned partition that is being dropped, because an owner has all of it."""
        self._slice_start = b""
        """The disk key of the first copy in the last slice that was dropped."""
        self._sent: dict[int, tuple[bytes, bytes]] = {}
        """Copies sent and not acknowledged: request id -> disk key and record."""
        self._refusals = 0
        """The number of incomplete handoffs so far, used to pick a different owner each time."""
        self._work_at = -math.inf
        """When to continue, or to repeat what was not acknowledged."""
        self._sent_at = 0.0

    def on_copy_stored(self, key: str) -> None:
        """Schedule another handoff of the key's partition if this node does not own it."""
        if not self._not_owned:
            return
        partition = self._view.partition_of(key)
        if partition in self._not_owned:
            self.unowned[partition] = None
        if partition == self._dropping:
            self._dropping = None

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        id = envelope.message.id
        self._on_ring_state(now)
        if self._exchange is not None and self._exchange.expects(id):
            self._exchange.on_reply(envelope, now)
            return self._advance(self._exchange, now)
        if isinstance(envelope.message, StoreCopiesReply) and id in self._sent:
            self._on_stored(id, now)
        return []

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Stop waiting for a reply. `tick` tries again later."""
        self._sent.pop(envelope.message.id, None)
        if self._exchange is not None and self._exchange.expects(envelope.message.id):
            self._exchange.fail(f"{envelope.sender} is down")
            return self._advance(self._exchange, now)
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if self._exchange is not None:
            self._exchange.on_progress(envelope.message.id, now)
        if envelope.message.id in self._sent:
            self._work_at = now + self._settings.silence_s
        return []

    @property
    def idle_until(self) -> float:
        table = self._view.table
        if table is not self._ring_state or table.leaving:
            return -math.inf
        work_at = self._work_at if self._exchange is None else self._exchange.wake_at
        return work_at if work_at < self._refresh_at else self._refresh_at

    def next_wake(self) -> float:
        if self._exchange is not None:
            return min(self._exchange.wake_at, self._refresh_at)
        has_work = self.unowned or self._sent or (self._hints.hint_counts and self._undeliverable())
        return min(self._work_at, self._refresh_at) if has_work else self._refresh_at

    def tick(self, now: float) -> Iterable[Envelope]:
        self._on_ring_state(now)
        if now >= self._refresh_at:
            self._refresh(now)
        if self._may_depart():
            self._refresh(now)  # read repair may have stored a copy here since the last search
            if self._may_depart():
                self._depart(now)
        if self._exchange is not None:
            return self._advance(self._exchange, now) if self._exchange.wake_at <= now else []
        if now < self._work_at:
            return []
        if not (
            self.unowned or self._sent or self._hints.hint_counts or self._dropping is not None
        ):
            self._work_at = now + PAUSE_S
            return []
        self._sent.clear()
        was_dropping = self._dropping is not None  # if so, don't wait long for the next partition
        sent = [*self._reroute_hints(), *self._work(now)]
        # The handoff is blocked if partitions remain but none of their owners is up.
        is_blocked = self.unowned and self._exchange is None and self._dropping is None
        must_wait = sent or (is_blocked and not was_dropping)
        self._work_at = now + (self._settings.suspect_s if must_wait else PAUSE_S)
        if was_dropping:
            self._work_at += self._admission.rest_s(PAUSE_S)
        self._sent_at = now
        return sent

    def status(self) -> dict[str, Any]:
        """Return what remains to be handed off, and how many copies were dropped."""
        return {
            "stray_partitions": len(self.unowned),
            "dropped": self.dropped,
            "hints_without_owner": sum(
                self._hints.hint_counts[owner] for owner in self._undeliverable()
            ),
            "leaving": self._view.me in self._view.table.leaving,
            "has_old_copies": self.has_old_copies,
        }

    # Unowned partitions --------------------------------------------------------------------------

    def _on_ring_state(self, now: float) -> None:
        """Start again if the ring state has changed: this node may own other partitions now."""
        if self._ring_state is not self._view.table:
            self._ring_state = self._view.table
            self._exchange = None
            self._sent.clear()
            self._refresh(now)

    def _refresh(self, now: float) -> None:
        """Search the disk for unowned partitions."""
        view = self._view
        unowned = dict.fromkeys(self._find_unowned())
        not_owned = (
            set(range(view.partitions)).difference(view.local_partitions) if self._is_member else ()
        )
        self._not_owned = frozenset(not_owned)
        wait_s = self._settings.anti_entropy_s if self._not_owned else 0.0
        self._refresh_at = now + (wait_s or math.inf)
        removed = view.me in view.table.removed
        self.unowned = {} if removed else unowned
        self.has_old_copies = removed and bool(unowned)
        if self._dropping not in self.unowned:
            self._dropping = None

    def _find_unowned(self) -> Iterator[int]:
        """Yield the partitions that have copies on this disk but are not owned by this node."""
        first = 0
        for owned in (*self._view.local_partitions, self._view.partitions):
            while (unowned := self._first_between(first, owned)) is not None:
                yield unowned
                first = unowned + 1
            first = owned + 1

    def _first_between(self, first: int, stop: int) -> int | None:
        """Return the lowest partition in `range(first, stop)` with copies on disk, or None."""
        if first == stop:
            return None
        try:
            copies = self._staging.disk.outlines(*copies_range(first, stop))
            return next((partition_of(disk_key) for disk_key, _ in copies), None)
        except CorruptData:  # scan each partition separately to get past the corrupt data
            return next((p for p in range(first, stop) if next(self._copies(p), None)), None)

    def _work(self, now: float) -> Iterable[Envelope]:
        """Continue with one unowned partition: compare it with an owner, then drop it."""
        if self._dropping is None and not self._is_member:
            self._dropping = next(iter(self.unowned), None)
        if self._dropping is not None:
            return self._drop_slice(self._dropping)
        for partition in self.unowned:
            owners = self._view.ring.partition_owners(partition, self._view.ring.n)
            up = [owner for owner in owners if owner in self._members.up]
            if up:
                owner = up[self._refusals % len(up)]
                exchange = Exchange(self._local, owner, [partition], now, push_only=True)
                self._exchange = exchange
                return self._advance(exchange, now)
        return []

    def _advance(self, exchange: Exchange, now: float) -> Iterable[Envelope]:
        sent = exchange.advance(now)
        for done in exchange.compared:
            if done.complete:
                self._dropping = done.partition
        exchange.compared = []
        if exchange.ended:
            self._exchange = None
            has_all = self._dropping is not None
            self._refusals += not has_all
            self._work_at = now + (0.0 if has_all else self._settings.suspect_s)
        return sent

    def _drop_slice(self, partition: int) -> Iterable[Envelope]:
        """Drop the next batch of an unowned partition's copies.

        Ephemeral copies are first sent to the owners, because the hash tree comparison did not
        cover them.
        """
        sent: list[Envelope] = []
        empty = True
        for disk_key, outline in islice(self._copies(partition), DROP_BATCH):
            if empty:
                self._slice_start = disk_key
                empty = False
            if self._staging.changes(disk_key):  # changed in this step; leave it to the next slice
                continue
            siblings = record.siblings_in(outline)
            is_sent = self._is_member and siblings is not None and versions.is_ephemeral(siblings)
            stored = (self._staging.get(disk_key) or b"") if is_sent else b""
            if is_sent and (siblings := record.siblings_in(stored)) is not None:
                sent += self._send_copy(disk_key, stored, key_of_copy(disk_key), siblings)
                if len(sent) >= self._settings.handoff_batch:
                    break
            else:
                self._drop_copy(disk_key)
        if empty:
            self._dropping = None
            self.unowned.pop(partition, None)
            self._local.trees.forget(partition)
        return sent

    @property
    def _is_member(self) -> bool:
        return self._view.me in self._view.members

    def _drop_copy(self, disk_key: bytes) -> None:
        self._local.replica.drop(key_of_copy(disk_key))
        self.dropped += 1

    def _copies(self, partition: int) -> Iterator[tuple[bytes, bytes]]:
        """Scan a partition's copies without large values, starting where the last slice did."""
        start, stop = copy_range(partition, "", "")
        middle = self._slice_start if start <= self._slice_start < stop else start
        return wrapping(self._staging.disk.outlines, start, middle, stop)

    # Undeliverable hints -------------------------------------------------------------------------

    def _undeliverable(self) -> list[str]:
        """Return the owners whose hints must be rerouted, as they left or this node is leaving."""
        view = self._view
        if not self._hints.hint_counts or view.me not in view.members:
            return []
        leaves = view.me in view.table.leaving and not self._is_owner()
        stay: Collection[str] = () if leaves else view.members
        up = self._members.up
        return [owner for owner in self._hints.hint_counts if owner not in stay and owner not in up]

    def _reroute_hints(self) -> Iterable[Envelope]:
        """Send one batch of undeliverable hints to the present replicas of their keys."""
        sent: list[Envelope] = []
        for owner in self._undeliverable():
            for disk_key, stored in self._hints.hints_for(owner):
                if len(sent) >= self._settings.handoff_batch:
                    return sent
                siblings = record.siblings_in(stored)
                if siblings is None:  # a corrupt hint; other replicas have the write
                    self._hints.drop(disk_key)
                else:
                    key = owner_and_key_of_hint(disk_key)[1]
                    sent += self._send_copy(disk_key, stored, key, siblings)
        return sent

    def _send_copy(
        self, disk_key: bytes, stored: bytes, key: str, siblings: Siblings
    ) -> list[Envelope]:
        """Send a copy to the nodes that would receive a write of `key` now.

        If this node is an owner, it also merges the copy into its own. The cluster's last member
        does only that.
        """
        view = self._view
        me = self._view.me
        places = view.placements(key, 0, self._members.up - {me})
        if not places and self._members.others:  # wait until another member is up
            return []
        if me in view.replicas(view.partition_of(key)):
            # If the local copy is corrupt, a fallback in `places` stores a hint for this node.
            with suppress(CorruptData):
                self._local.replica.merge(key, siblings, durable=True)
                if not places:
                    self._hints.drop(disk_key)
        sent: list[Envelope] = []
        sent_record = record.of_siblings(siblings)
        for place in places:
            id = self._next_id()
            self._sent[id] = disk_key, stored
            copies = StoreCopies(id, ((key, sent_record),), hint_for=place.hint_for or "")
            sent.append(Envelope(me, place.node, copies))
        return sent

    def _on_stored(self, id: int, now: float) -> None:
        """Handle an acknowledgement, and drop the copy or hint if no others are awaited for it."""
        disk_key, stored = self._sent.pop(id)
        if any(other == disk_key for other, _ in self._sent.values()):
            return
        if self._staging.get(disk_key) != stored:
            return  # a newer write was merged into it meanwhile
        if disk_key.startswith(HINTS[0]):
            self._hints.drop(disk_key)
        else:
            self._drop_copy(disk_key)
        if not self._sent:
            self._work_at = now + self._admission.rest_s(now - self._sent_at)

    # Leaving -------------------------------------------------------------------------------------

    def _is_owner(self) -> bool:
        return bool(self._view.local_partitions)

    def _may_depart(self) -> bool:
        """Return whether this node is leaving and has nothing left to hand off."""
        table = self._view.table
        if not table.leaving or table.phase is not Phase.STABLE:
            return False
        if self._view.me not in table.leaving:
            return False
        # Copies staged in this step are not on disk yet; the next step will find them.
        is_done = not self.unowned and not self._hints.hint_counts and self._staging.is_empty
        return is_done and not self._is_owner()
