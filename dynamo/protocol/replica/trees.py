"""The index of this node's copies, and a hash tree over it for each partition.

The index is on disk. It has an entry for each copy, with a digest of its versions, written in the
same commit as the copy, so it is always up to date. Memory has only the hashes. A write adds an
entry and marks its segment as changed. Changed segments are hashed again when a peer wants to
compare the partition. This happens in slices, so that no step takes long and hashing takes a small
share of the time.

So under load a tree lags a little behind the index. The caller says how old it may be.

Purely ephemeral copies are not in the index: anti-entropy doesn't repair them.
"""

import math
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from hashlib import blake2b
from itertools import groupby
from operator import itemgetter

import msgspec

from dynamo.disk.contract import index_key, index_range, segment_and_key_of_index, until_corrupt
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import CorruptData
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.messages import Envelope
from dynamo.values import versions
from dynamo.values.hashtree import SEGMENTS, HashTree, hash_of, segment_of
from dynamo.values.versions import Siblings

DIGEST_BYTES = 8
"""Two different copies of a key have the same digest with a probability of 2**-64."""
SLICE = 2048
"""Index entries hashed in one step, approximately."""
LOOK_UP = 16
"""The cost of reading one segment on its own, in entries of a `SLICE`."""
PAUSE_S = 0.03
"""From one slice to the next. Each takes 3 to 20 ms, depending on the processor."""
SLOWDOWN = 4
"""While an application is late, slices are so many times shorter: its requests wait for each."""
TOO_MANY = SEGMENTS // 8
"""With more changed segments than this, the whole partition is hashed again."""

_encode = msgspec.msgpack.Encoder().encode


def digest_of(siblings: Siblings) -> bytes:
    """A hash of a copy's context and dots, which identify its versions; values are not read.

    It is the same on every node, and does not depend on the copy's actor there.

    >>> copy = versions.update(versions.EMPTY, None, "a", b"1", written_at=1.0)
    >>> digest_of(copy) == digest_of(versions.reconcile([copy, versions.EMPTY]))
    True
    """
    named = (sorted(siblings.context.items()), [version.dot for version in siblings.versions])
    return blake2b(_encode(named), digest_size=DIGEST_BYTES).digest()


class Trees:
    """The index on a node's disk, and the trees of the partitions that were compared."""

    def __init__(self, staging: WriteBatch, admission: Controller) -> None:
        self._admission = admission
        self._staging = staging
        self._partitions: dict[int, _Partition] = {}
        self._written: set[tuple[int, int]] = set()
        """Partition and segment of entries staged in this step, which a scan doesn't find yet."""
        self._wanted: dict[int, None] = {}
        """Partitions to hash, in the order of the requests."""
        self._work_at = -math.inf
        self.idle_until = math.inf
        self.unindexed: set[int] = set()
        """Partitions with copies that have no entry yet. They can't be compared."""

    # The index -----------------------------------------------------------------------------------

    def add(self, partition: int, key: str, siblings: Siblings, *, durable: bool) -> None:
        """Stage the index entry of a copy, in the same step as the copy itself."""
        if versions.is_ephemeral(siblings):
            return
        segment = segment_of(key)
        place = index_key(partition, segment, key)
        self._staging.put(place, digest_of(siblings), durable=durable)
        self._note(partition, segment)

    def remove(self, partition: int, key: str) -> None:
        """Stage the deletion of an index entry, in the same step as that of the copy."""
        segment = segment_of(key)
        self._staging.delete(index_key(partition, segment, key))
        self._note(partition, segment)

    def _note(self, partition: int, segment: int) -> None:
        self._written.add((partition, segment))
        self.idle_until = -math.inf

    def fix_entry(self, partition: int, key: str, siblings: Siblings) -> bool:
        """Correct the entry of `key` for this copy; True if it was wrong."""
        indexed = siblings.context and not versions.is_ephemeral(siblings)
        digest = digest_of(siblings) if indexed else None
        with suppress(CorruptData):
            if self._staging.get(index_key(partition, segment_of(key), key)) == digest:
                return False
        if indexed:
            self.add(partition, key, siblings, durable=False)
        else:
            self.remove(partition, key)
        return True

    def keys(self, partition: int) -> Iterator[str]:
        """The keys in the index of a partition, in no useful order."""
        return (key.decode() for _, key, _ in self._scan(partition, 0, SEGMENTS))

    def entries(
        self, partition: int, segments: Iterable[int]
    ) -> Iterator[tuple[int, dict[str, bytes]]]:
        """Each segment with its keys and their digests, read from disk.

        Adjacent segments are read in one scan, lazily.
        """
        for _, run in groupby(enumerate(segments), key=lambda placed: placed[1] - placed[0]):
            adjacent = [segment for _, segment in run]
            yield from self._entries_between(partition, adjacent[0], adjacent[-1] + 1)

    def _entries_between(
        self, partition: int, first: int, stop: int
    ) -> Iterator[tuple[int, dict[str, bytes]]]:
        place = first
        for segment, group in groupby(self._scan(partition, first, stop), key=itemgetter(0)):
            yield from ((empty, {}) for empty in range(place, segment))
            yield segment, {key.decode(): digest for _, key, digest in group}
            place = segment + 1
        yield from ((empty, {}) for empty in range(place, stop))

    # The trees -----------------------------------------------------------------------------------

    def tree(self, partition: int, now: float, max_age_s: float) -> HashTree | None:
        """The tree of a partition, at most `max_age_s` old.

        None if it must be hashed first; this call requests that.
        """
        if partition in self.unindexed:
            return None
        in_memory = self._partitions.get(partition)
        if in_memory is None:
            in_memory = self._partitions[partition] = _Partition()
        if in_memory.is_current or in_memory.hashed_at >= now - max_age_s:
            return in_memory.tree
        self._wanted[partition] = None
        self.idle_until = min(self.idle_until, self._work_at)
        return None

    def known_tree(self, partition: int) -> HashTree | None:
        """The tree of a partition, whatever its age; None if it is not in memory."""
        in_memory = self._partitions.get(partition)
        return in_memory.tree if in_memory is not None else None

    @property
    def in_memory(self) -> Collection[int]:
        """The partitions whose trees are in memory."""
        return self._partitions.keys()

    @property
    def slowdown(self) -> int:
        """Hashing takes so many times as long as usual."""
        return SLOWDOWN if self._admission.is_late else 1

    def outdate(self, partition: int) -> None:
        """Answer no more with a tree that lacks the latest writes: the partition has become
        complete, and a peer that has the same root will count on having all of it."""
        if partition in self._partitions:
            self._partitions[partition].hashed_at = -math.inf

    def forget(self, partition: int) -> None:
        """Free the tree of a partition that is not compared any more."""
        self._partitions.pop(partition, None)
        self._wanted.pop(partition, None)

    def next_wake(self) -> float:
        return self._work_at if self._wanted else math.inf

    def tick(self, now: float) -> Iterable[Envelope]:
        """Hash one slice of the requested partitions."""
        if self._wanted and now >= self._work_at:
            self._work_at = now + PAUSE_S
            left = SLICE // self.slowdown
            for partition in list(self._wanted):
                left = self._hash(partition, left, now)
                if left <= 0:
                    break
        if self._written:
            for partition, segment in self._written:
                if partition in self._partitions:
                    self._partitions[partition].changed.add(segment)
            self._written.clear()
        self.idle_until = self.next_wake()
        return []

    def _hash(self, partition: int, left: int, now: float) -> int:
        """Hash about `left` entries of a partition. Returns how many of them are left over."""
        in_memory = self._partitions[partition]
        if not in_memory.is_hashing:
            in_memory.begin(now)
        while left > 0 and in_memory.hashed_to < SEGMENTS:
            in_memory.hashed_to, read = self._hash_from(
                in_memory.tree, partition, in_memory.hashed_to, left
            )
            left -= read + LOOK_UP
        while left > 0 and in_memory.again:
            segment = in_memory.again.pop()
            entries = [(key, digest) for _, key, digest in self._scan(partition, segment)]
            in_memory.tree.put(segment, hash_of(entries))
            left -= len(entries) + LOOK_UP
        if not in_memory.is_hashing:
            in_memory.hashed_at = in_memory.began_at
            del self._wanted[partition]
        return left

    def _hash_from(self, tree: HashTree, partition: int, first: int, limit: int) -> tuple[int, int]:
        """Hash segments from `first` on until `limit` entries have been read. Returns the next
        segment, and the number of entries."""
        read, place = 0, first
        scanned = self._scan(partition, first, SEGMENTS)
        for segment, group in groupby(scanned, key=itemgetter(0)):
            entries = [(key, digest) for _, key, digest in group]
            tree.empty(place, segment)
            tree.put(segment, hash_of(entries))
            place = segment + 1
            read += len(entries)
            if read >= limit:
                return place, read
        tree.empty(place, SEGMENTS)
        return SEGMENTS, read

    def _scan(
        self, partition: int, first: int, stop: int | None = None
    ) -> Iterator[tuple[int, bytes, bytes]]:
        """Segment, key and digest of the entries on disk, in order; `stop` is `first + 1`.

        The entries end where the disk can't be read. The trees then differ, so no peer assumes that
        this node has the copies behind that point.
        """
        start_and_stop = index_range(partition, first, stop or first + 1)
        for disk_key, digest in until_corrupt(self._staging.disk.scan(*start_and_stop)):
            yield *segment_and_key_of_index(disk_key), digest


class _Partition:
    """The hash tree of one partition in memory."""

    def __init__(self) -> None:
        self.tree = HashTree()
        self.hashed_at = -math.inf
        """The tree includes all entries that were on disk at this time."""
        self.hashed_to = 0
        """Segments from this one on are not hashed yet."""
        self.changed: set[int] = set()
        """Segments written since they were hashed."""
        self.again: list[int] = []
        """Changed segments that are now being hashed again."""
        self.began_at = -math.inf

    @property
    def is_hashing(self) -> bool:
        return bool(self.again) or (self.hashed_to < SEGMENTS and self.began_at > -math.inf)

    @property
    def is_current(self) -> bool:
        return self.hashed_to == SEGMENTS and not self.again and not self.changed

    def begin(self, now: float) -> None:
        """Begin to hash all segments that have changed."""
        self.began_at = now
        if len(self.changed) > TOO_MANY:
            self.hashed_to = 0
        if self.hashed_to == SEGMENTS:
            self.again = sorted(self.changed, reverse=True)
        self.changed = set()
