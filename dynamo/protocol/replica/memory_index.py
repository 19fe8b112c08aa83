"""A substitute for the digest index of a partition, whose entries on disk are in a corrupt block.

Writing the entries again would not help, because a scan would still meet the block. So the digests
are computed from the copies, and kept in memory until the node stops or gives the partition away.

If the copies are unreadable too, the node reports the partition as incomplete, so that no bootstrap
relies on it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator

from dynamo.disk import record
from dynamo.disk.contract import (
    Disk,
    copy_range,
    index_range,
    key_of_copy,
    segment_and_key_of_index,
)
from dynamo.disk.readable import readable
from dynamo.errors import CorruptData
from dynamo.values.hashtree import SEGMENTS, segment_of
from dynamo.values.versions import Siblings, is_ephemeral

UNKNOWN_DIGEST = b"corrupt"
"""The digest of a corrupt copy, which differs from that of every intact copy."""


class MemoryIndex:
    """The digests of one partition's copies. They can be scanned once `is_built` is set."""

    def __init__(self, disk: Disk, partition: int, digest_of: Callable[[Siblings], bytes]) -> None:
        self._disk = disk
        self._partition = partition
        self._digest_of = digest_of
        self._position, self._stop = copy_range(partition, "", "")
        self._segments: defaultdict[int, dict[bytes, bytes]] = defaultdict(dict)
        self.is_built = False
        self.has_gaps = False
        """Whether keys may be missing, because the copies have a corrupt block too."""

    def build(self, limit: int) -> None:
        """Read the next `limit` copies."""
        copies = readable(self._outlines, self._position, self._stop)
        for number, (disk_key, outline) in enumerate(copies):
            if number == limit:
                self._position = disk_key
                return
            key = key_of_copy(disk_key)
            siblings = record.siblings_in(outline)
            if siblings is None:
                self.set(segment_of(key), key.encode(), UNKNOWN_DIGEST)
            elif not is_ephemeral(siblings):
                self.set(segment_of(key), key.encode(), self._digest_of(siblings))
        if self.has_gaps:
            self._add_readable_entries()
        self.is_built = True

    def get(self, segment: int, key: bytes) -> bytes | None:
        return self._segments[segment].get(key)

    def set(self, segment: int, key: bytes, digest: bytes | None) -> None:
        """Store an entry, or delete it if `digest` is None."""
        if digest is None:
            self._segments[segment].pop(key, None)
        else:
            self._segments[segment][key] = digest

    def scan(self, first: int, stop: int) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the segment, key and digest of each entry in the segments `range(first, stop)`."""
        if not self.is_built:
            raise CorruptData(f"the index of partition {self._partition} is being rebuilt")
        for segment in range(first, stop):
            for key, digest in self._segments.get(segment, {}).items():
                yield segment, key, digest

    def _outlines(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        try:
            yield from self._disk.outlines(start, stop)
        except CorruptData:
            self.has_gaps = True
            raise

    def _add_readable_entries(self) -> None:
        span = index_range(self._partition, 0, SEGMENTS)
        for disk_key, digest in readable(self._disk.scan, *span):
            self.set(*segment_and_key_of_index(disk_key), digest)
