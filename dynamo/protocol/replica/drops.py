"""Drops the ephemeral copies and hints whose keys have a prefix, before they expire.

A delete is a quorum write for each key, and leaves a tombstone. A *drop* is one request to each
member, which sweeps its own disk and leaves nothing. So nothing stops a late put or a handoff from
bringing a copy back: the caller repeats the drop (`dynamo.net.client.dropping`).

Each step of the node sweeps one slice, and several sweeps take turns. A restart ends them all.
"""

import math
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from dynamo.disk import contract, record
from dynamo.disk.readable import readable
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
"""The cost of starting a scan, counted in records against a slice's budget.

Even an empty scan takes time, because until the next compaction the storage engine must skip
the records that earlier sweeps deleted.
"""
SLICE_S = 0.005
"""The approximate duration of one slice of a sweep, including its commit."""

Ranges = deque[tuple[bytes, bytes]]
"""The (start, stop) ranges of disk keys that remain to be scanned, in order."""


@dataclass
class _Sweep:
    request: Envelope
    ranges: Ranges
    dropped: int = 0


class Drops:
    """Serves `DropEphemeral` requests by sweeping the disk, one slice per step."""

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
        # Hints are swept first, before handoff delivers them. All partitions are swept, because
        # copies may remain in partitions that this node no longer owns.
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
        if sweep.dropped:  # force an fsync, or a power failure could bring the copies back
            self._staging.put(contract.SYNC_MARKER, b"", durable=True)
        if not self._sweeps:
            self.idle_until = math.inf
        reply = DropEphemeralReply(id, sweep.dropped, tuple(self._view.members))
        return [sweep.request.reply(reply)]

    def _sweep_slice(self, sweep: _Sweep) -> None:
        budget = self._slice_records
        while sweep.ranges and budget > 0:
            for disk_key, outline in self._next_records(sweep.ranges, budget):
                sweep.dropped += self._drop_if_ephemeral(disk_key, outline)
                budget -= 1
            budget -= SCAN_COST

    def _next_records(self, ranges: Ranges, limit: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield up to `limit` records of the first range, and remove finished work from `ranges`.

        Large values are not read. The storage engine finds the next key even if it lies beyond
        the range. All ranges before that key are empty, so they are removed too: scanning each
        would skip over the same deleted records again.
        """
        end = ranges[-1][1]
        start, stop = ranges.popleft()
        records = readable(self._staging.disk.outlines, start, end)
        for number, (disk_key, outline) in enumerate(records):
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
        """Drop a copy or hint if it is ephemeral, and return whether it was dropped.

        A corrupt record is left for the scrub, because it may hold a non-ephemeral value.
        """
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
