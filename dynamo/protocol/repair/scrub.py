"""The scrub: a slow walk over all copies that checks their checksums and corrects the index.

Each partition is read once in `scrub_interval_s`, and soon after an exchange has found a wrong
index entry in it. The scrub also builds the index of a disk from an older version without one.
Until then other nodes can't compare the partitions. It does not search for entries without a copy:
an exchange removes those that it finds. At the end the partition's tree is hashed anew.

If a scan meets a corrupt block, the scrub takes the block's keys from the index, and reads
their copies one by one. Those that can't be read are reported as corrupt.
"""

import math
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from dynamo.disk import record
from dynamo.disk.contract import (
    COPIES,
    INDEXED,
    SCRUBBED,
    Disk,
    copy_key,
    copy_range,
    key_of_copy,
    partition_of_scrubbed,
    scrubbed_key,
)
from dynamo.disk.readable import readable
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import Envelope
from dynamo.protocol.replica.trees import Trees
from dynamo.values.versions import droppable_at

SLICE_COPIES = 256
SLICE_BYTES = 1 << 20
"""A step ends when it has read this many copies or bytes."""
PAUSE_S = 0.25
"""Pause between two slices of the regular scrub, which limits it to 4 MiB/s."""
REQUESTED_PAUSE_S = 0.03
"""The pause between two slices when a partition has wrong or missing index entries."""
POLL_S = 3600.0
"""The maximum time between checks for due partitions, in case the clock has been corrected."""


class _Pass(NamedTuple):
    """How far the scrub of one partition has come."""

    partition: int
    requested: bool
    """True if an index entry was wrong or missing, False in the regular scrub."""
    after: str = ""
    """The key after which the scan continues. With `named`, "" means that no key follows."""
    copies: int = 0
    """Number of copies read."""
    named: tuple[str, ...] | None = None
    """The unread keys of the corrupt block that has stopped the scan, taken from the index."""


class Scrub:
    """Verifies a node's copies in the background.

    The schedule uses the wall clock, because the interval is longer than most processes run.
    """

    def __init__(self, node: NodeContext, trees: Trees) -> None:
        self._staging = node.staging
        self._trees = trees
        self._partitions = node.view.partitions
        self._interval_s = node.settings.scrub_interval_s or math.inf
        self._wall = node.wall
        self._clock_slack_s = node.settings.clock_slack_s
        self._admission = node.admission
        self.when_damaged: list[Callable[[str], None]] = []
        """Called with the key of each copy that fails its checksum."""
        self.must_wait: Callable[[], bool] = lambda: False
        """Returns whether to pause, because the queue of corrupt copies to repair is filling up."""
        self.fixed_entries = 0
        """Number of index entries corrected since this node started."""
        self._ended: dict[int, float] = {}
        """Partition -> when its last scrub ended."""
        self._indexed_since: float | None = None
        """When this disk's index was built, or None if that time has not been read yet.

        A partition that has never been scrubbed is due one interval after this time.
        """
        self._is_marked = False
        try:
            self._is_marked = self._read_markers(node.staging.disk)
        except CorruptData:  # there may be copies without an index entry
            trees.unindexed.update(range(self._partitions))
        self._requested: dict[int, None] = dict.fromkeys(sorted(trees.unindexed))
        """Partitions to scrub soon, as an ordered set."""
        self._pass: _Pass | None = None
        self.idle_until = -math.inf

    def _read_markers(self, disk: Disk) -> bool:
        """Load the times of the last scrubs, and return whether the disk is marked as indexed.

        If the disk contains copies but no such marker, all partitions are flagged as unindexed.
        """
        self._ended = {partition_of_scrubbed(k): float(v) for k, v in disk.scan(*SCRUBBED)}
        marked = disk.get(INDEXED) is not None
        if not marked and next(iter(disk.scan(*COPIES)), None) is not None:
            self._trees.unindexed.update(range(self._partitions))
        return marked

    def request(self, partition: int) -> None:
        """Scrub a partition soon, because one of its index entries was wrong."""
        if self._pass is None or self._pass.partition != partition:
            self._requested[partition] = None
            self.idle_until = -math.inf

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        if now < self.idle_until:
            return []
        if not self._is_marked and not self._trees.unindexed:
            self._is_marked = True
            self._staging.put(INDEXED, str(self._wall()).encode(), durable=False)
        if self._pass is None:
            self._pass = self._next_pass()
        if self._pass is None:
            self.idle_until = now + self._until_due_s() if self._interval_s < math.inf else math.inf
        elif self.must_wait():
            self.idle_until = now + PAUSE_S
        else:
            self._pass = self._read_slice(self._pass)
            is_requested = self._pass.requested if self._pass else bool(self._requested)
            pause_s = REQUESTED_PAUSE_S if is_requested else PAUSE_S
            self.idle_until = now + self._admission.pause_s(pause_s)
        return []

    def _next_pass(self) -> _Pass | None:
        if self._requested:
            partition = next(iter(self._requested))
            del self._requested[partition]
            return _Pass(partition, requested=True)
        partition = min(range(self._partitions), key=self._due_in_s)
        return _Pass(partition, requested=False) if self._due_in_s(partition) <= 0.0 else None

    def _due_in_s(self, partition: int) -> float:
        """Return the seconds until a partition's next scrub, or 0 if the clock was set back."""
        age_s = self._wall() - self._ended_at(partition)
        return self._interval_s - age_s if age_s >= 0.0 else 0.0

    def _ended_at(self, partition: int) -> float:
        """Return when a partition's last scrub ended, or else when the disk's index was built."""
        if self._indexed_since is None:
            since = self._staging.get(INDEXED)
            self._indexed_since = float(since) if since else self._wall()
        return self._ended.get(partition, self._indexed_since)

    def _until_due_s(self) -> float:
        due_in_s = min(map(self._due_in_s, range(self._partitions)))
        return min(max(due_in_s, 0.0), self._interval_s, POLL_S)

    def _read_slice(self, current: _Pass) -> _Pass | None:
        """Check a partition's next slice, and return the new position, or None at the end."""
        if current.named is not None:
            return self._read_named(current, current.named)
        copies = 0
        size_bytes = 0
        key = current.after
        try:
            for disk_key, stored in self._staging.disk.scan(
                *copy_range(current.partition, "", current.after)
            ):
                key = key_of_copy(disk_key)
                self._check(current.partition, key, disk_key, stored)
                copies += 1
                size_bytes += len(stored)
                if copies >= SLICE_COPIES or size_bytes >= SLICE_BYTES:
                    return current._replace(after=key, copies=current.copies + copies)
        except CorruptData:
            return self._around_block(current._replace(after=key, copies=current.copies + copies))
        self._end(current.partition)
        return None

    def _around_block(self, current: _Pass) -> _Pass:
        """Plan to look up the keys of a corrupt block, and then to resume the scan behind it."""
        span = copy_range(current.partition, "", current.after)
        behind = (key_of_copy(key) for key, _ in readable(self._staging.disk.outlines, *span))
        end = next(behind, "")
        indexed = self._trees.compared_keys(current.partition)
        named = sorted(key for key in indexed if key > current.after)
        if end:
            named = [key for key in named if key < end] + [end]
        return current._replace(after=end, named=tuple(named))

    def _read_named(self, current: _Pass, named: tuple[str, ...]) -> _Pass | None:
        """Check the next slice by looking up each key, because corrupt data stopped the scan."""
        looked_up = size_bytes = 0
        for key in named[:SLICE_COPIES]:
            looked_up += 1
            disk_key = copy_key(current.partition, key)
            try:
                stored = self._staging.get(disk_key)
            except CorruptData:
                self._report_corrupt(key)
                continue
            if stored is not None:
                self._check(current.partition, key, disk_key, stored)
                size_bytes += len(stored)
            if size_bytes >= SLICE_BYTES:
                break
        if looked_up:
            return current._replace(copies=current.copies + looked_up, named=named[looked_up:])
        if current.after:
            return current._replace(named=None)
        self._end(current.partition)
        return None

    def _check(self, partition: int, key: str, disk_key: bytes, stored: bytes) -> None:
        if self._staging.changes(disk_key):  # this step has changed the copy, and its entry too
            return
        try:
            siblings = record.decode(stored).siblings
        except CorruptData:
            self._report_corrupt(key)
            return
        self.fixed_entries += self._trees.fix_entry(partition, key, siblings)
        if droppable_at(siblings) + self._clock_slack_s <= self._wall():
            self._staging.delete(disk_key)  # its entry in the expiry index may be unreadable

    def _report_corrupt(self, key: str) -> None:
        for callback in self.when_damaged:
            callback(key)

    def _end(self, partition: int) -> None:
        self._ended[partition] = self._wall()
        self._staging.put(scrubbed_key(partition), str(self._wall()).encode(), durable=False)
        self._trees.unindexed.discard(partition)
        self._trees.hash_anew(partition)

    def status(self) -> dict[str, Any]:
        """Return the scrub's progress, using only JSON-compatible types."""
        current = self._pass
        return {
            "partition": current.partition if current else None,
            "copies": current.copies if current else 0,
            "in_doubt": len(self._requested) + bool(current and current.requested),
            "mended": self.fixed_entries,
        }
