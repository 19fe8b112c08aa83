"""Drops the ephemeral copies and hints whose keys have a prefix, before they expire.

A delete is a quorum write for each key, and leaves a tombstone. A *drop* is one request to each
member, which sweeps its own disk and leaves nothing. So nothing stops a late put or a handoff from
bringing a copy back: the caller repeats the drop (`dynamo.net.client.dropping`).

Each step of the node sweeps one slice, and several sweeps take turns. A restart ends them all.
"""

import math
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from dynamo.disk import contract, record
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    DropEphemeral,
    DropEphemeralReply,
    Envelope,
    ErrorReason,
    Handlers,
    Progress,
)
from dynamo.protocol.repair.hinted_handoff import HintedHandoff
from dynamo.values import versions

SCAN_COST = 32
"""A scan counts as so many records of a slice. Even an empty one takes time: until the next
compaction, the engine steps over all that an earlier sweep has dropped."""
SLICE_S = 0.005
"""About how long a slice takes, with its commit."""

Ranges = deque[tuple[bytes, bytes]]
"""Start and stop of the scans that are left, in order."""


@dataclass
class _Sweep:
    request: Envelope
    ranges: Ranges
    dropped: int = 0


class Drops:
    """The sweeps of one node."""

    def __init__(self, node: NodeContext, hints: HintedHandoff) -> None:
        self._view = node.view
        self._staging = node.staging
        self._slice_records = node.settings.expiry_batch
        self._hints = hints
        self._admission = node.admission
        self._sweeps: deque[_Sweep] = deque()
        self.idle_until = math.inf
        self.handlers: Handlers = {DropEphemeral: self._on_drop}

    def _on_drop(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        request: DropEphemeral = envelope.message  # type: ignore[assignment]
        if not request.prefix:
            return envelope.refuse(ErrorReason.REQUEST, "a drop needs a prefix that is not empty")
        if self._staging.read_only:
            return envelope.refuse(ErrorReason.READ_ONLY, f"{self._view.me} can't write its disk")
        # Hints come first, before they are delivered. Any partition may still have copies here.
        starts = [contract.hint_key(owner, request.prefix) for owner in self._hints.hint_counts]
        partitions = range(self._view.partitions)
        starts += [contract.copy_key(partition, request.prefix) for partition in partitions]
        ranges = deque((start, start + b"\xff") for start in sorted(starts))
        self._sweeps.append(_Sweep(envelope, ranges))
        self.idle_until = now
        return []

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        """Sweep one slice, and tell the caller that the sweep goes on or has ended."""
        if now < self.idle_until:
            return []
        sweep = self._sweeps.popleft()
        self._sweep_slice(sweep)
        self.idle_until = now + self._admission.rest_s(SLICE_S)
        id = sweep.request.message.id
        if sweep.ranges:
            self._sweeps.append(sweep)
            return [sweep.request.reply(Progress(id))]
        if sweep.dropped:  # or a power failure would bring them back
            self._staging.put(contract.SYNC_MARKER, b"", durable=True)
        if not self._sweeps:
            self.idle_until = math.inf
        reply = DropEphemeralReply(id, sweep.dropped, tuple(self._view.members))
        return [sweep.request.reply(reply)]

    def _sweep_slice(self, sweep: _Sweep) -> None:
        room = self._slice_records
        while sweep.ranges and room > 0:
            for disk_key, outline in self._next_records(sweep.ranges, room):
                sweep.dropped += self._drop_if_ephemeral(disk_key, outline)
                room -= 1
            room -= SCAN_COST

    def _next_records(self, ranges: Ranges, limit: int) -> Iterator[tuple[bytes, bytes]]:
        """Up to `limit` outlines of the first range. Removes from `ranges` what is done.

        The engine looks for the next key even beyond the range. All ranges before that key are
        empty, and a scan of each would step over the same dropped records again.
        """
        end = ranges[-1][1]
        start, stop = ranges.popleft()
        with suppress(CorruptData):  # the rest of this range stays
            for number, (disk_key, outline) in enumerate(self._staging.disk.outlines(start, end)):
                if disk_key >= stop:
                    end = disk_key
                    break
                if number == limit:
                    ranges.appendleft((disk_key, stop))
                    return
                yield disk_key, outline
            while ranges and ranges[0][1] <= end:
                ranges.popleft()

    def _drop_if_ephemeral(self, disk_key: bytes, outline: bytes) -> bool:
        """A corrupt record stays for the scrub: it may be of a lasting value."""
        if self._staging.changes(disk_key):
            outline = self._staging.outline(disk_key) or b""
        expires_at = versions.droppable_at(record.siblings_in(outline) or versions.EMPTY)
        if expires_at == math.inf:
            return False
        if disk_key.startswith(contract.HINTS[0]):
            self._hints.drop(disk_key)
        else:
            partition = contract.partition_of(disk_key)
            key = contract.key_of_copy(disk_key)
            self._staging.delete(disk_key)
            self._staging.delete(contract.expiry_key(expires_at, partition, key))
        return True
